"""URLs in response headers at which a call continues: redirects and resumable uploads."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from cachetools import FIFOCache
from multidict import CIMultiDict
from yarl import URL

from agentscaler_gate.egress.upstream import Upstream

_UPLOAD_HEADER: Final = "X-Goog-Upload-URL"
_MAX_UPLOADS: Final = 1_024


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
            with suppress(KeyError, ValueError):
                url = called.join(URL(headers[name], encoded=True))
                path = upstream.path_of(url)
                headers[name] = str(url) if path is None else f"http://{proxy_host}/{upstream.name}/{path}"
                if path is None and name == _UPLOAD_HEADER:
                    self._uploads[hash(url.raw_path_qs)] = upstream

    def upload(self, path_and_query: str) -> tuple[Upstream, URL] | None:
        """Return the provider and URL of an upload that arrives without a provider's name, if it is known.

        @google/genai replaces the host of an upload URL with that of its base URL. Behind a company gateway, it thus
        sends the file to the gateway's host, although the upload URL names Google.
        """
        upstream = self._uploads.get(hash(path_and_query))
        return None if upstream is None else (upstream, URL(f"{upstream.base.origin()}{path_and_query}", encoded=True))
