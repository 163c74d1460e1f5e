"""Verifies the API server's certificate as kubectl does, whichever defaults this version of Python has."""

from __future__ import annotations

import ssl


def verify_like_kubectl(context: ssl.SSLContext) -> ssl.SSLContext:
    """Accept a CA without key identifiers, as old clusters have, and an intermediate CA as the trust anchor.

    Signatures, validity periods and the host name are still verified.
    """
    context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
