"""Verifies a server's certificate as kubectl does, whichever defaults this version of Python has."""

from __future__ import annotations

import ssl

from urllib3.connection import HTTPSConnection
from urllib3.util import create_urllib3_context, resolve_cert_reqs


def verify_like_kubectl(context: ssl.SSLContext) -> ssl.SSLContext:
    """Accept a CA without key identifiers, as old clusters have, and an intermediate CA as the trust anchor.

    Signatures, validity periods and the host name are still verified.
    """
    context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


class SecureConnection(HTTPSConnection):
    """A connection of urllib3 that verifies its server with `verify_like_kubectl`."""

    def connect(self) -> None:
        """Open the connection."""
        # urllib3 loads the certificate files into the context, so threads cannot share one.
        self.ssl_context = verify_like_kubectl(create_urllib3_context(cert_reqs=resolve_cert_reqs(self.cert_reqs)))
        if not (self.ca_certs or self.ca_cert_dir or self.ca_cert_data):
            self.ssl_context.load_default_certs()
        super().connect()
