"""How the egress proxy reaches one model provider: its URL, the forward proxy and the trusted certificates.

The gate makes the agent's calls on its behalf. If the agent needs a corporate proxy (a *forward proxy*) or a private CA
for them, so does the gate. It therefore reads the same environment variables as the agent's HTTP client would.
"""

from __future__ import annotations

import logging
import os
import re
import ssl
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.request import getproxies

from yarl import URL

_CA_BUNDLE_VARIABLES: Final = ("NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""Variables that other HTTP clients read. OpenSSL reads SSL_CERT_FILE and SSL_CERT_DIR itself."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Upstream:
    """How the egress proxy reaches one provider.

    Attributes:
        name: The name under which the egress proxy serves the provider.
        base: The provider's base URL.
        proxy: The forward proxy, if any.
        tls: The context for the provider and the forward proxy.
    """

    name: str
    base: URL
    proxy: str | None
    tls: ssl.SSLContext

    def url(self, path: str) -> URL:
        """Return the provider's URL for a path under the provider's name.

        Anthropic's SDKs append `/v1` to ANTHROPIC_BASE_URL, while other clients expect the variable to include it. The
        prefix can therefore arrive once, twice or not at all.
        """
        path = re.sub(r"^(v1/)+", "v1/", path)  # at most once
        if self.name == "anthropic" and not path.startswith("v1/"):
            path = f"v1/{path}"
        base = str(self.base).rstrip("/")
        if base.endswith("/v1"):  # the configured URL has the prefix already
            path = path.removeprefix("v1/")
        return URL(f"{base}/{path}", encoded=True)

    def path_of(self, url: URL) -> str | None:
        """Return the path under the provider's name that leads to a URL, or None if there is none."""
        path = str(url).removeprefix(str(self.base).rstrip("/") + "/")
        # For a URL outside of the base, or one whose `/v1` would be changed, the path would lead somewhere else.
        return path if str(self.url(path)) == str(url) else None


def forward_proxy(name: str, url: URL) -> str | None:
    """Return the proxy that HTTPS_PROXY, HTTP_PROXY, ALL_PROXY and NO_PROXY select for a provider.

    Raises:
        ValueError: The proxy is not an HTTP proxy. Ignoring it would send prompts on a path that the user ruled out.
    """
    proxies = getproxies()  # the keys are the variables' prefixes: "https", "http", "all" and "no"
    kind = url.scheme if url.scheme in proxies else "all"
    if kind not in proxies or _bypasses_proxy(url, proxies.get("no", "")):
        return None
    proxy = proxies[kind] if "://" in proxies[kind] else f"http://{proxies[kind]}"
    if not proxy.lower().startswith(("http://", "https://")):
        raise ValueError(
            f"{kind.upper()}_PROXY selects a proxy for {name} that is not an HTTP proxy. The gate does not support "
            f"SOCKS. Set {url.scheme.upper()}_PROXY to an HTTP proxy, or add the provider's host to NO_PROXY."
        )
    return proxy


def _bypasses_proxy(url: URL, no_proxy: str) -> bool:
    """Return whether the list exempts a URL. It accepts the forms that clients for Python, Go and Node.js do."""
    for entry in no_proxy.lower().replace(",", " ").split():
        domain = "." + entry.removeprefix("*.").lstrip(".")
        if entry == "*" or f".{url.host}".endswith(domain) or f".{url.host}:{url.port}".endswith(domain):
            return True
        with suppress(ValueError):  # the host is no IP address, or the entry is no CIDR range
            if ip_address(url.host or "") in ip_network(entry, strict=False):
                return True
    return False


def trusted_certificates() -> ssl.SSLContext:
    """Return a TLS context that trusts the system's CA certificates and the agent's CA bundles."""
    files = {name: os.environ[name] for name in _CA_BUNDLE_VARIABLES if os.environ.get(name)}
    context = ssl.create_default_context()
    context.set_alpn_protocols(["http/1.1"])
    for name, file in files.items():
        try:
            context.load_verify_locations(file)
        except OSError as error:
            log.warning(
                "Cannot load the CA certificates in %s=%s: %s. In a pod, put the file in a volume, because the gate "
                "cannot read the agent's image.",
                name,
                file,
                error,
            )
    return context
