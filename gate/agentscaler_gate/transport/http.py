"""The HTTP helpers that all proxies of the gate share: a client session, header filters, errors and streaming.

aiohttp is made for applications. It adds default headers, decompresses bodies, keeps cookies and retries requests. A
proxy must do none of that, so these helpers turn it off. *Upstream* is the server to which the gate forwards a request:
the agent, the gate of another pod, or a model provider.

Invariant: apart from hop-by-hop headers, headers and bodies pass unchanged. If upstream breaks off a response,
`pass_on` raises an error instead of ending the response normally, so that the client cannot take a part for the whole.
"""

from __future__ import annotations

import asyncio
import json
import logging
import math
import socket
import traceback
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial
from types import MappingProxyType
from typing import Final

from aiohttp import (
    AddrInfoType,
    ClientConnectorError,
    ClientResponse,
    ClientSession,
    ClientTimeout,
    DummyCookieJar,
    HttpVersion11,
    TCPConnector,
    http_writer,
    web,
)
from aiohttp.abc import AbstractStreamWriter
from multidict import CIMultiDict

from agentscaler_gate.transport.sockets import configure
from agentscaler_gate.transport.upstream_protocol import SingleUseProtocol, UpstreamProtocol, UpstreamResponse

LONGEST_HEADER: Final = 65_536
"""Maximum header size in bytes. It is generous, so that the gate rejects no request that the agent would accept."""
MOST_HEADERS: Final = 2_000
"""Maximum number of headers. It is generous for the same reason."""
PIECE_BYTES: Final = 32_768
"""Maximum size of one read from a socket. It bounds the memory that one connection can add at a time."""
BUFFER_BYTES: Final = 16_384
"""Reading from a connection pauses when more than twice this much has not been forwarded."""
REFUSAL_STATUSES: Final = (429, 503)
"""The statuses with which a server says that it has no room for a request."""

SERVICE_HEADER: Final = "Agentscaler-Service"
"""Names the service for which a request is meant, so that the gate of another service can refuse the request.

It is set by the standby, the gate that receives requests while a service has no pods. No proxy passes it on.
"""
_HOP_BY_HOP: Final = frozenset(
    {
        SERVICE_HEADER.lower(),
        "connection",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "proxy-connection",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    }
)
"""The hop-by-hop headers. They describe a single connection, so a proxy must not forward them."""


def session(*, kept_seconds: float | None, connect_seconds: float, local: bool = False) -> ClientSession:
    """Return a client session that adds nothing to requests and changes nothing in responses.

    Args:
        kept_seconds: How long an idle connection may be reused, or None to use each connection once.
        connect_seconds: Timeout for opening a connection.
        local: Whether the server is on the same host.
    """

    def new_socket(address: AddrInfoType) -> socket.socket:
        sock = socket.socket(*address[:3])  # family, type and protocol
        configure(sock, local=local)
        return sock

    # A limit of 0 allows any number of connections. aiohttp would otherwise make requests wait above 100.
    connector = TCPConnector(limit=0, keepalive_timeout=kept_seconds, socket_factory=new_socket)
    factory = partial(SingleUseProtocol if kept_seconds is None else UpstreamProtocol, loop=asyncio.get_running_loop())
    connector._factory = factory  # type: ignore[assignment]  # noqa: SLF001 (there is no public hook)
    client = ClientSession(
        connector=connector,
        response_class=UpstreamResponse,
        # A response may take hours and be silent for as long. Only the client knows when to give up.
        timeout=ClientTimeout(total=None, sock_connect=connect_seconds),
        cookie_jar=DummyCookieJar(),
        skip_auto_headers=("User-Agent", "Accept", "Accept-Encoding", "Content-Type"),
        auto_decompress=False,
        max_line_size=LONGEST_HEADER,
        max_field_size=LONGEST_HEADER,
        max_headers=MOST_HEADERS,
        read_bufsize=BUFFER_BYTES,
    )
    # aiohttp retries GET, PUT and DELETE after a closed connection, which could make the agent do the work twice.
    client._retry_connection = False  # noqa: SLF001 (there is no other way)
    return client


def head(status_line: str, headers: Mapping[str, str]) -> bytes:
    """Serialize a start line and headers. Keep bytes that are not UTF-8, such as the `ä` that Node and WSGI send."""
    return "\r\n".join([status_line, *map(": ".join, headers.items()), "\r\n"]).encode("utf-8", "surrogateescape")


def keep_header_bytes() -> None:
    """Make aiohttp serialize all headers of this process with `head`. It would drop bytes that are not UTF-8."""
    http_writer._serialize_headers = head  # noqa: SLF001 (there is no public hook)


def keep_requests_out_of_logs() -> None:
    """Make aiohttp log an exception's traceback and type, but not its message, which quotes requests with API keys."""

    def without_message(record: logging.LogRecord) -> bool:
        if record.exc_info and record.exc_info[1] is not None:
            error = record.exc_info[1]
            record.exc_text = "".join([*traceback.format_tb(error.__traceback__), type(error).__name__])
            record.exc_info = None
        return True

    logging.getLogger("aiohttp.server").addFilter(without_message)


def reason(error: Exception) -> str:
    """Describe an error for the log. Most aiohttp messages are omitted, because they can quote API keys."""
    return str(error) if isinstance(error, ClientConnectorError) else type(error).__name__


def end_to_end(headers: Mapping[str, str]) -> CIMultiDict[str]:
    """Return the headers without hop-by-hop headers (RFC 9110, section 7.6.1)."""
    result = CIMultiDict(headers)
    names = set(map(str.lower, result))
    # In the usual case, no header is repeated and `Connection` names no other header. A few deletions are then enough.
    if len(names) == len(result) and result.get("Connection", "keep-alive").lower() == "keep-alive":
        for name in names & _HOP_BY_HOP:
            del result[name]
        return result
    # The `Connection` header can name further headers that are hop-by-hop.
    named = {name.strip().lower() for value in result.getall("Connection", ()) for name in value.split(",")}
    dropped = _HOP_BY_HOP | named
    # Repeated headers get one spelling, because aiohttp's client keeps only the last of `X-A` and `x-a`.
    spellings: dict[str, str] = {}
    return CIMultiDict(
        (spellings.setdefault(lower, name), value)
        for name, value in result.items()
        if (lower := name.lower()) not in dropped
    )


def ask_for_body(request: web.BaseRequest) -> None:
    """Tell a client that sent `Expect: 100-continue` to send the body."""
    if request.headers.get("Expect", "").lower() == "100-continue" and request.transport is not None:
        request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")


async def body_of(request: web.BaseRequest) -> AsyncIterator[bytes]:
    """Stream a request body. A client that sent `Expect: 100-continue` is asked for the body only now."""
    ask_for_body(request)
    async for chunk in request.content.iter_any():
        yield chunk


def error_body(message: str) -> str:
    """Return the JSON body of an error that the gate generates itself."""
    return json.dumps({"error": {"message": message, "type": "agentscaler_gate"}})


def refusal(
    status: int, what: str, retry_after_seconds: float | None, headers: Mapping[str, str] = MappingProxyType({})
) -> web.Response:
    """Return an error response that the gate generates itself. It is retryable unless the delay is None."""
    # The header takes whole seconds, and 0 would make clients retry without a pause.
    retry = {} if retry_after_seconds is None else {"Retry-After": str(max(1, math.ceil(retry_after_seconds)))}
    return web.Response(
        status=status, text=error_body(what), content_type="application/json", headers={**retry, **headers}
    )


class ProxiedResponse(web.StreamResponse):
    """A response that is streamed to the client."""

    def delay_headers(self) -> None:
        """Send the headers together with the first piece of the body. Call this only if that piece has arrived."""
        self._send_headers_immediately = False

    async def prepare(self, request: web.BaseRequest) -> AbstractStreamWriter | None:
        """Send the status and headers, unless that has happened."""
        if not self.prepared:
            if request.version < HttpVersion11 and self.content_length is None:
                self.force_close()  # an HTTP/1.0 client has no other way to detect the end of the body
            if self.status >= 400 and not request.content.is_eof():
                self.force_close()  # tells the client to stop sending a body that was rejected
        return await super().prepare(request)

    async def _prepare_headers(self) -> None:
        # aiohttp adds default headers to every response. A proxied response needs only the framing headers.
        added = [name for name in ("Server", "Date", "Content-Type") if name not in self.headers]
        await super()._prepare_headers()
        for name in added:
            self.headers.popall(name, None)


class Written(web.StreamResponse):
    """A placeholder for a response that the handler has already sent or aborted. aiohttp requires a response object."""

    async def prepare(self, request: web.BaseRequest) -> None:
        """Do nothing, because the headers have been sent."""

    async def write_eof(self, data: bytes = b"") -> None:
        """Do nothing, because the body has ended."""


def delimiting_close(upstream_response: ClientResponse) -> asyncio.Future[None] | None:
    """Return a future for the close of the upstream connection, if nothing but that close marks the end of the body.

    Such a response has neither `Content-Length` nor `Transfer-Encoding`. A reset of the connection is then the only
    sign that the body is incomplete, and the future raises it. For every other response, return None: aiohttp itself
    detects a missing part.
    """
    has_length = "Content-Length" in upstream_response.headers or "Transfer-Encoding" in upstream_response.headers
    if has_length or upstream_response.connection is None or upstream_response.connection.protocol is None:
        return None
    return upstream_response.connection.protocol.closed


async def pass_on(
    request: web.BaseRequest,
    upstream_response: ClientResponse,
    proxied: ProxiedResponse,
    read: Callable[[bytes], None] = lambda _: None,
) -> None:
    """Stream a response to the client, and pass each chunk to `read`.

    Raises:
        aiohttp.ClientError: The server closed the connection before the end of the response.
    """
    closed = delimiting_close(upstream_response)
    content = upstream_response.content
    has_whole_body = closed is None and content.is_eof() and content.exception() is None
    if has_whole_body:
        proxied.delay_headers()  # so that one packet can carry the whole response
    await proxied.prepare(request)
    writer = request.writer
    while chunk := await upstream_response.content.readany():
        read(chunk)
        await writer.write(chunk, drain=False)  # type: ignore[call-arg]  # the abstract writer lacks the option
        del chunk  # otherwise every open stream keeps its last chunk while it waits
        if request.protocol.writing_paused:  # the client reads more slowly than upstream sends
            await writer.drain()
    if closed is not None and closed.done():
        closed.result()  # raises if the connection was reset
    await proxied.write_eof()
