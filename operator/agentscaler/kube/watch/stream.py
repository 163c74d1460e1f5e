"""Sends one watch request and passes on its events.

Watches use aiohttp, because the official client would need a thread for each one.
"""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any, Final

import aiohttp

from agentscaler.kube.client.api import MAX_LIST_BYTES, KubeApi
from agentscaler.kube.client.connection import Body
from agentscaler.kube.client.errors import KubeError, Unavailable, from_response
from agentscaler.kube.client.paths import Access, access
from agentscaler.kube.watch.login import Login, login

WATCH_SECONDS = 20
"""The API server ends each watch after this long, which proves that an idle connection still works."""
GRACE_SECONDS = 10.0
"""A watch that is silent for this much longer has stalled."""

_CONNECT_SECONDS: Final = 5.0
_HEADERS: Final = {"Accept": "application/json", "User-Agent": "agentscaler"}


class _Connector(aiohttp.TCPConnector):
    """Remembers the transport of its last request."""

    transport: asyncio.Transport | None = None

    async def connect(self, *args: Any, **options: Any) -> aiohttp.connector.Connection:
        connection = await super().connect(*args, **options)
        self.transport = connection.transport
        return connection


@asynccontextmanager
async def watch_session() -> AsyncIterator[aiohttp.ClientSession]:
    """Open a session for consecutive watches. Its end aborts the connection, which may be too stalled to shut down."""
    connector = _Connector()
    async with aiohttp.ClientSession(connector=connector) as session:
        try:
            yield session
        finally:
            if connector.transport is not None:
                connector.transport.abort()
                await asyncio.sleep(0)  # The socket is closed in the next iteration of the event loop.


class Watcher:
    """Watches collections with the address and credentials of an API client, and counts the requests there."""

    def __init__(self, api: KubeApi) -> None:
        self.api = api
        self._tls: tuple[Login, ssl.SSLContext] | None = None

    async def watch(
        self,
        session: aiohttp.ClientSession,
        path: str,
        params: Mapping[str, str],
        *,
        opened: Callable[[], None],
        event: Callable[[str, Body], None],
    ) -> None:
        """Watch a collection until the API server ends the watch.

        Args:
            session: From `watch_session`.
            path: Path of the collection.
            params: The selectors and the resourceVersion after which events start.
            opened: Called when the API server has accepted the watch.
            event: Called with the type and the object of each event, including bookmarks.

        Raises:
            KubeError: The watch was refused, broke or stalled. `Gone` if the resourceVersion has expired.
        """
        asked = replace(access("GET", path), verb="watch")
        self.api.requests[asked.verb, asked.kind] += 1
        try:
            async with await self._request(session, path, params) as response:
                if response.status != 200:
                    raise from_response(asked, response.status, await response.read(), response.headers)
                opened()
                await _read_events(response.content, asked, event)
        except KubeError as error:
            self.api.count_failure(error)
            raise
        except (aiohttp.ClientError, OSError) as error:
            cause = "the API server did not respond" if isinstance(error, TimeoutError) else str(error)[:300]
            failure = Unavailable(f"cannot {asked}: {cause or type(error).__name__}", access=asked)
            self.api.count_failure(failure)
            raise failure from error

    async def _request(
        self, session: aiohttp.ClientSession, path: str, params: Mapping[str, str]
    ) -> aiohttp.ClientResponse:
        # Renewing a token may run a credential plugin.
        credentials, tls = await asyncio.to_thread(self._credentials)
        return await session.get(
            f"{credentials.server}{path}",
            params={**params, "watch": "true", "allowWatchBookmarks": "true", "timeoutSeconds": str(WATCH_SECONDS)},
            headers={**_HEADERS, **credentials.as_http_headers()},
            ssl=tls,
            proxy=credentials.proxy_url,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(connect=_CONNECT_SECONDS, sock_read=WATCH_SECONDS + GRACE_SECONDS),
        )

    def _credentials(self) -> tuple[Login, ssl.SSLContext]:
        credentials = login(self.api.configuration)
        if self._tls is None or self._tls[0] != credentials:
            self._tls = credentials, credentials.as_ssl_context()
        return self._tls


async def _read_events(content: aiohttp.StreamReader, asked: Access, event: Callable[[str, Body], None]) -> None:
    """Decode one event per line."""
    rest = b""
    async for chunk in content.iter_any():
        *lines, rest = (rest + chunk).split(b"\n")
        for line in filter(None, lines):
            try:
                decoded = json.loads(line)
                kind, body = decoded["type"], decoded["object"]
            except (ValueError, KeyError, TypeError) as error:
                raise Unavailable(f"cannot {asked}: the response is not a watch event", access=asked) from error
            if kind == "ERROR":
                raise from_response(asked, int(body.get("code") or 500), json.dumps(body).encode(), {})
            event(kind, body)
        if len(rest) > MAX_LIST_BYTES:
            break
        await asyncio.sleep(0)  # A backlog of events must not delay the renewal of the Lease.
    if rest:
        raise Unavailable(f"cannot {asked}: the response is not a watch event", access=asked)
