"""The credentials with which kopf and the watch cache connect to the API server."""

from __future__ import annotations

import ssl
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import kopf
from kubernetes import client

from agentscaler.tls import verify_like_kubectl

LOGIN_SECONDS: Final = 300
"""How often credentials are reloaded. Token files are rotated long before they expire."""


@dataclass(frozen=True, kw_only=True)
class Login(kopf.ConnectionInfo):
    """Kopf's connection info plus the kubeconfig's `tls-server-name`, for which kopf has no field."""

    tls_server_name: str | None = None

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return a context that requests and verifies `tls_server_name`, whichever host it connects to."""
        context = verify_like_kubectl(super().as_ssl_context())
        if self.tls_server_name:
            wrap = context.wrap_bio
            name = self.tls_server_name

            def wrap_bio(*buffers: Any, **options: Any) -> ssl.SSLObject:
                return wrap(*buffers, **{**options, "server_hostname": name})

            context.wrap_bio = wrap_bio  # type: ignore[method-assign]  # asyncio calls nothing else of it
        return context


def login(configuration: client.Configuration) -> Login:
    """Return connection info for kopf from the configuration that the rest of the operator uses.

    Args:
        configuration: From `load_configuration`. The token is read again on each call.
    """
    scheme, _space, token = (configuration.get_api_key_with_prefix("BearerToken") or "").partition(" ")
    # Expire at fixed multiples: kopf gives up on rejected credentials, which it identifies by all their fields.
    until = (time.time() // LOGIN_SECONDS + 1) * LOGIN_SECONDS
    return Login(
        server=configuration.host,
        ca_path=configuration.ssl_ca_cert,
        insecure=not configuration.verify_ssl,
        username=configuration.username or None,
        password=configuration.password or None,
        scheme=scheme or None,
        token=token or None,
        certificate_path=configuration.cert_file,
        private_key_path=configuration.key_file,
        proxy_url=configuration.proxy,
        tls_server_name=configuration.tls_server_name,
        expiration=datetime.fromtimestamp(until, UTC),
    )
