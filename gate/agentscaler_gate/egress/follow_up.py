"""Keeps redirects and resumable uploads working behind the gate's egress proxy.

The agent calls `http://PROXY/NAME/...`, and the proxy forwards the call to the provider with that name. A response can
name a URL at which the call continues. If that URL is the provider's, the proxy rewrites it, so that the next request
passes through the proxy too.

Example: the provider `openai` has the base URL `https://api.openai.com`. The header `Location: /v1/files/1` reaches the
agent as `http://127.0.0.1:15081/openai/v1/files/1`. A URL on another host still names that host.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from cachetools import FIFOCache
from multidict import CIMultiDict
from yarl import URL

from agentscaler_gate.egress.upstream import Upstream

_UPLOAD_HEADER: Final = "X-Goog-Upload-URL"
"""The response header in which Google's API names the URL for the content of a resumable upload."""
_MAX_UPLOADS: Final = 1_024
"""The most upload URLs that are remembered, which bounds the memory."""


class FollowUps:
    """Makes the next step of a call reach the server that it would reach without the egress proxy."""

    def __init__(self) -> None:
        self._uploads: FIFOCache[int, Upstream] = FIFOCache(_MAX_UPLOADS)  # by the hash of the path and query

    def rewrite(self, headers: CIMultiDict[str], upstream: Upstream, called: URL, proxy_host: str) -> None:
        """Point the URLs under the provider's base URL at the egress proxy, in place.

        Args:
            headers: Headers of the provider's response.
            upstream: The provider.
            called: The URL that gave the response.
            proxy_host: The egress proxy's host and port, as the client knows them.
        """
        for name in ("Location", _UPLOAD_HEADER):
            with suppress(KeyError, ValueError):  # the header is absent, or is no URL
                url = called.join(URL(headers[name], encoded=True))
                path = upstream.path_of(url)
                if path is not None:
                    headers[name] = f"http://{proxy_host}/{upstream.name}/{path}"
                    continue
                # The proxy does not serve this URL. It must be absolute, or the client would resolve it at the proxy.
                headers[name] = str(url)
                if name == _UPLOAD_HEADER:  # see `upload`
                    self._uploads[hash(url.raw_path_qs)] = upstream

    def upload(self, path_and_query: str) -> tuple[Upstream, URL] | None:
        """Return the provider and URL of an upload that arrives without a provider's name, if it is known.

        The SDK @google/genai replaces the host of an upload URL with the host of its base URL, which here is the egress
        proxy. If `rewrite` has left the URL unchanged, as it does when the provider is a company's gateway, the request
        therefore arrives without the prefix `/NAME`. Without the proxy, the SDK would have sent it to the gateway's
        host, so the proxy sends it there too.
        """
        upstream = self._uploads.get(hash(path_and_query))
        return None if upstream is None else (upstream, URL(f"{upstream.base.origin()}{path_and_query}", encoded=True))
