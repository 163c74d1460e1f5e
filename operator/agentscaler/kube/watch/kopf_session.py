"""The HTTP session that kopf uses. It makes kopf's LIST quick, and bounds the memory that the LIST takes.

kopf lists before it watches: at startup, and whenever its watch has expired. No edit is seen until the LIST ends.

- A whole page is decoded at once, and one object can take 36 MiB. Large pages could exhaust the memory, and small pages
  take long. So the session sizes the pages in bytes.
- kopf needs an iteration of the event loop for each object, which adds up to minutes in a busy operator. So the
  session passes on the objects itself, and kopf gets empty pages.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from math import inf
from typing import ClassVar, Final

import aiohttp
import kopf

from agentscaler.kube.client.connection import Body

MIN_PAGE_OBJECTS: Final = 4
"""The size of the first page, and of one that follows a failure. Such a page is accepted whatever its length."""
PAGE_BYTES: Final = 2**20
"""The length that a page should have. One that is twice as long is discarded."""
_MAX_PAGE_OBJECTS: Final = 256
"""Bounds the time for which one page blocks the event loop."""
_MAX_GROWTH: Final = 4


class _Pages:
    """A middleware that consumes the pages of a LIST, and sizes each by the length of the previous one."""

    def __init__(self, listed: Callable[[Body], None]) -> None:
        self._listed = listed
        self._next_limits: dict[str, int] = {}
        """By the path of the collection."""

    async def __call__(self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        if "limit" not in request.url.query:
            return await send(request)
        planned = self._next_limits.pop(request.url.path, MIN_PAGE_OBJECTS)
        limit = planned if "continue" in request.url.query else MIN_PAGE_OBJECTS
        request.url = request.url.update_query(limit=limit)
        response = await send(request)
        if response.status == HTTPStatus.GONE:
            response.close()
            # kopf starts again after this error, whereas the status would end the process.
            raise aiohttp.ClientPayloadError("the LIST has expired")
        if not response.ok:
            return response
        body = await _read(response, inf if limit == MIN_PAGE_OBJECTS else 2 * PAGE_BYTES)
        if body is None:
            return await self(request, send)
        page = json.loads(body)
        for item in page.pop("items", None) or ():
            self._listed(item)
        response._body = json.dumps(page).encode()  # noqa: SLF001 (a middleware has no other way to replace a body)
        fitting = min(limit * PAGE_BYTES // len(body), _MAX_GROWTH * limit, _MAX_PAGE_OBJECTS)
        self._next_limits[request.url.path] = max(fitting, MIN_PAGE_OBJECTS)
        return response


async def _read(response: aiohttp.ClientResponse, max_bytes: float) -> bytearray | None:
    """Return the body, or None if it is too long. The connection is closed unless the whole body was read."""
    body = bytearray()
    async with response:
        async for chunk in response.content.iter_any():
            body += chunk
            if len(body) > max_bytes:
                return None
    return body


def _open(session: Session) -> aiohttp.ClientSession:
    credentials = session.credentials
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, ssl=credentials.as_ssl_context()),
        headers=credentials.as_http_headers(),
        proxy=credentials.proxy_url,
        middlewares=(_Pages(session.listed),),
    )


@dataclass(frozen=True, kw_only=True)
class Session(kopf.AiohttpSession):
    """Credentials for which kopf opens one session. It closes the session when they expire.

    The session is not a field, because kopf recognizes rejected credentials by their fields, and drops them unused.
    """

    credentials: kopf.ConnectionInfo = field(repr=False)
    listed: Callable[[Body], None] = field(compare=False)
    aiohttp_session: ClassVar[property] = property(_open)  # type: ignore[misc]  # replaces the inherited field

    @classmethod
    def of(cls, credentials: kopf.ConnectionInfo, listed: Callable[[Body], None]) -> Session:
        """Wrap credentials. `listed` receives each object of a LIST."""
        return cls(  # type: ignore[call-arg]  # mypy still expects the inherited field
            server=credentials.server, expiration=credentials.expiration, credentials=credentials, listed=listed
        )
