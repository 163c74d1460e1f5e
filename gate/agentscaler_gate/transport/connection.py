"""Serves one client connection of the gate, and keeps a slow or oversized request from exhausting the gate's memory.

`Connection` extends aiohttp's server protocol with size limits, timeouts and an estimate of the connection's memory. It
reports that estimate, its *charge*, to the `Budget` that all connections share. If memory is short, the budget *evicts*
(closes) connections that make no progress. The *head* of a request is its request line and its headers.

Invariant: timeouts apply only while the gate is waiting for the client. A queued run, a long run, an idle stream and an
idle WebSocket do not wait for the client, so they have no timeout here.

Example, with the default `Limits`: a client that sends half of a head gets status 408 after 60 s. A client that stops
reading its response is disconnected after 120 s. A client that waits an hour for the agent stays connected.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

from aiohttp import StreamReader, web
from aiohttp.http import RawRequestMessage
from aiohttp.http_exceptions import LineTooLong
from aiohttp.streams import EMPTY_PAYLOAD

from agentscaler_gate.transport.budget import ADMISSION_SHARE, Budget, Limit
from agentscaler_gate.transport.http import BUFFER_BYTES, LONGEST_HEADER, MOST_HEADERS, error_body, head, refusal
from agentscaler_gate.transport.sockets import fix_receive_buffer, unread_bytes

KEEPALIVE_SECONDS: Final = 620.0
"""Longer than the idle timeout of load balancers (ten minutes at most), so that the gate never closes a connection just
as a request arrives."""
_HALF_CLOSE_SECONDS: Final = 5.0
"""How long a request with a safe method is served after its client has closed the sending side, as some probes do."""
_LINGER_SECONDS: Final = 2.0
"""How long input is discarded after an error response. Closing at once would reset the connection and could lose it."""
_BULK_BYTES: Final = 262_144
"""After this much input, the kernel's receive buffer gets a fixed size. Otherwise it could grow to several MiB."""
_SMALL_REQUEST_BYTES: Final = 4_096
_FEW_HEADERS: Final = 24
"""A request below both of these bounds uses so little memory that `_parsed` need not charge it before `begin`."""

# Estimates of memory, measured with CPython 3.11. The last two are for an upload or a download whose receiver has
# stopped accepting data, and include the kernel's buffers.
_CONNECTION_BYTES: Final = 10_240
_BYTES_PER_HEAD_BYTE: Final = 3
_BYTES_PER_HEADER: Final = 640
_UPLOAD_BYTES: Final = 196_608
_DOWNLOAD_BYTES: Final = 262_144

_ERRORS: Final = {
    Limit.HEADER_SIZE: (431, "The request headers are too large."),
    Limit.HEADER_TIMEOUT: (408, "The request headers did not arrive in time."),
    Limit.UPLOAD_TIMEOUT: (408, "The rest of the request body did not arrive in time."),
    Limit.MEMORY: (503, "The gate is low on memory. Retry later."),
}


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one listener."""

    head_bytes: int = 131_072
    """Maximum size of the request line and all headers. It also applies to trailers."""
    head_seconds: float = 60.0
    """How long a client may take from the first byte of a head to the last."""
    upload_seconds: float = 60.0
    """How long the gate waits for the next byte of a request body, unless the response has started."""
    reader_seconds: float = 120.0
    """How long a client may accept no data while the gate has some to send."""
    request_bytes: int = 16_384
    """Estimated memory of a request in progress, including the connection on which it is forwarded."""
    admission_share: float = ADMISSION_SHARE
    """New requests are rejected if they would take the memory in use above this share of the budget."""
    memory_wait_seconds: float = 0.0
    """How long a request may wait for the listener's other requests to free memory. With 0, it does not wait."""


class Connection(web.RequestHandler):
    """Serves the requests of one connection."""

    def __init__(self, server: web.Server, limits: Limits, budget: Budget) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,  # type: ignore[arg-type]  # documented, but missing from the annotation
            auto_decompress=False,
            keepalive_timeout=KEEPALIVE_SECONDS,
            tcp_keepalive=False,  # inherited from the listening socket
            max_line_size=LONGEST_HEADER,
            max_field_size=LONGEST_HEADER,
            max_headers=MOST_HEADERS,
            read_bufsize=BUFFER_BYTES,
        )
        self._max_msg_queue_size, self._msg_queue_resume_size = 2, 1  # otherwise 32 pipelined requests are buffered
        self._limits = limits
        self._budget = budget
        self._wire: asyncio.Transport | None = None
        """The transport. aiohttp drops its own reference at a close, while unsent data can keep the socket open."""
        self._request: web.BaseRequest | None = None
        self._kept_bytes = 0
        """The memory of the current or last request's head. aiohttp keeps it until the next request."""
        self._body: StreamReader = EMPTY_PAYLOAD
        """The body of the most recently parsed request."""
        self._head_size = 0
        """The bytes received of a head that is still incomplete, or 0 if there is none. Trailers count like a head."""
        self._head_lines = self._received_bytes = 0
        self._half_closable = False
        """Whether the latest request is a plain GET or HEAD, whose client may close its sending side and still read."""
        self._rejected = False
        self._input_at = self._head_at = self._blocked_at = time.monotonic()
        """When input last arrived, when the incomplete head began, and when the blocked response last advanced."""
        self._close_at: float | None = None
        """The time after which `check` aborts a connection that is half closed or has got an error response."""
        self._unsent_bytes = 0

    @property
    def busy(self) -> bool:
        """Whether a request is in progress."""
        return self._request is not None

    def begin(self, request: web.BaseRequest) -> web.Response | None:
        """Admit a request, or return the response that rejects it. Call `end` after an admitted request."""
        if self._keep_head(request) > self._limits.head_bytes:
            return self._rejection(Limit.HEADER_SIZE)
        # A rejected readiness probe would move this pod's load to the other pods, and overload them too.
        is_probe = request.headers.get("User-Agent", "").startswith("kube-probe/")
        share = 1.0 if is_probe else self._limits.admission_share
        if not self._budget.has_room(self._limits.request_bytes + _upload_bytes(request), share):
            return self._rejection(Limit.MEMORY)
        self._request = request
        self._charge()
        return None

    def defer(self, request: web.BaseRequest) -> None:
        """Charge the head of a request that has to wait for memory before `begin` can admit it."""
        self._keep_head(request)
        self._charge()

    def end(self) -> None:
        """Record that the request's handler has returned."""
        self._request = None
        self._input_at = self._head_at = time.monotonic()
        self._charge()

    def waiting_since(self) -> float | None:
        """Return since when the connection has made no progress, or None if it is healthy and must not be closed.

        The budget evicts the connection with the earliest time first.
        """
        if self._rejected:
            return 0.0  # it is about to close anyway
        if self.writing_paused:
            return self._blocked_at  # the client is not reading the response
        if self._head_size:
            return self._head_at  # the client has not finished a head
        if self._request is None:
            # The connection is idle between two requests, unless aiohttp is still handling one.
            return None if self._request_in_progress else self._input_at
        if self._awaits_upload:
            return self._input_at
        # If reading is paused, the upload fills buffers because the run is queued or the agent reads slowly. That is
        # not the client's fault, so the current time makes this connection the last to be evicted.
        return time.monotonic() if self._reading_paused else None

    def check(self) -> None:
        """Enforce the timeouts, and update the memory estimate."""
        if self._wire is None:
            return
        now, limits = time.monotonic(), self._limits
        # A client that has accepted some data since the last check is slow but not stalled, so its timeout restarts.
        if self.writing_paused and (unsent := self._wire.get_write_buffer_size()) != self._unsent_bytes:
            self._unsent_bytes, self._blocked_at = unsent, now
        # The upload timeout counts only the time during which the gate waits for the body.
        if self._request is not None and not self._awaits_upload:
            self._input_at = now
        if self._close_at is not None and now > self._close_at:
            self._abort()
        elif self.writing_paused and now - self._blocked_at > limits.reader_seconds:
            self._budget.violations.record(Limit.READER_TIMEOUT)
            self._abort()
        elif self._request is None and self._head_size and now - self._head_at > limits.head_seconds:
            self._reject(Limit.HEADER_TIMEOUT)
        elif self._awaits_upload and now - self._input_at > limits.upload_seconds:
            self._reject(Limit.UPLOAD_TIMEOUT)
        elif self._request is not None:
            self._charge()

    def evict(self) -> None:
        """Close the connection to free its memory."""
        # Respond with 503 if a request has begun to arrive, or if the connection is new and its first request may be on
        # its way. An idle keep-alive connection needs no response, because clients expect that it can close.
        if self._request is not None or self._head_size or self._messages or not self._request_count:
            self._reject(Limit.MEMORY)
        self._abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start serving."""
        super().connection_made(transport)
        self._wire = self.transport
        assert self._wire is not None
        self._wire.set_write_buffer_limits(0)  # pause the sender as soon as the kernel stops accepting data
        self._charge()

    def connection_lost(self, exc: BaseException | None) -> None:
        """Release the connection's memory."""
        self._wire = None
        self._budget.release(self)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Parse input, and limit the input that is not part of a body."""
        if self._rejected:
            return
        self._input_at = time.monotonic()
        if self._received_bytes < _BULK_BYTES <= self._received_bytes + len(data) and self._wire is not None:
            fix_receive_buffer(self._wire)
        self._received_bytes += len(data)
        # The data of a WebSocket has no heads to limit.
        if self._upgraded or self._payload_parser is not None:
            super().data_received(data)
            return
        parsed, body_bytes, between_requests = self._request_count, self._body.total_bytes, self._body.is_eof()
        super().data_received(data)
        if self._wire is None:  # evicted while parsing
            return
        # aiohttp does not say what the data was, so compare the parser's state before and after. The data has either
        # completed a head, or advanced a body, or else belongs to a head that is still incomplete.
        if self._request_count != parsed:
            self._parsed(self._head_size + len(data))
        elif self._body.total_bytes != body_bytes or self._body.is_eof() != between_requests:
            self._head_size = 0
        elif self._head_size or data.strip(b"\r\n"):  # some clients send an empty line after a body
            self._grow_head(data)

    def eof_received(self) -> bool:  # type: ignore[override]  # asyncio reads the result, which aiohttp does not use
        """Handle the end of the client's input, and return whether to keep the connection open.

        Some probes close their sending side after the request, and then read the response. TCP does not distinguish
        that from a disconnect. The gate therefore serves a GET or HEAD request for a few more seconds. For any other
        request it assumes a disconnect, so that the agent does not work for a client that has left.
        """
        pending = bool(self._messages) or self._waiter is None
        if self._rejected or not (pending and self._half_closable and self._body.is_eof()) or self._responding:
            return False
        self._close_at = time.monotonic() + _HALF_CLOSE_SECONDS
        self._close = True  # close after the response
        return True

    def pause_writing(self) -> None:
        """Start the reader timeout."""
        super().pause_writing()
        self._blocked_at = time.monotonic()
        self._charge()

    def resume_writing(self) -> None:
        """Stop the reader timeout."""
        super().resume_writing()
        self._charge()

    def pause_reading(self) -> None:
        """Account for the buffers of an upload that the receiver does not accept yet."""
        if self._wire is not None:
            super().pause_reading()
            self._charge()

    @property
    def _responding(self) -> bool:
        """Whether the client has got part of a response, or the connection has become a WebSocket."""
        return self._request is not None and (self._request.writer.output_size > 0 or self._payload_parser is not None)

    @property
    def _awaits_upload(self) -> bool:
        """Whether the gate is waiting for more of the body. After the response has started, silence can be normal."""
        request = self._request
        if request is None or request.content.is_eof() or self._responding:
            return False
        return request.content._waiter is not None  # noqa: SLF001 (nothing else shows that a reader is waiting)

    def _parsed(self, input_bytes: int) -> None:
        """Account for a head that has just been parsed, or reject it if it has exceeded a limit of aiohttp's parser."""
        message, self._body = self._messages[-1]
        self._head_size = 0
        if isinstance(message, RawRequestMessage):
            self._half_closable = message.method in ("GET", "HEAD") and not message.upgrade
            small = input_bytes < _SMALL_REQUEST_BYTES and len(message.raw_headers) < _FEW_HEADERS
            if small and len(self._messages) == 1 and not self.busy:
                return  # `begin` follows at once
        elif isinstance(message.exc, LineTooLong) or message.message.startswith("Too many headers"):
            self._reject(Limit.HEADER_SIZE)  # aiohttp would respond with 400
        self._charge()

    def _keep_head(self, request: web.BaseRequest) -> int:
        """Record the memory of a request's head, and return the head's size."""
        size = _head_size(request.raw_path, request.raw_headers)
        self._kept_bytes = _head_bytes(size, len(request.raw_headers))
        return size

    def _grow_head(self, data: bytes) -> None:
        """Count more bytes of an incomplete head, and reject the request if the head becomes too large."""
        if not self._head_size:
            self._head_at, self._head_lines = time.monotonic(), 0
        self._head_size += len(data)
        self._head_lines += data.count(b"\n")
        if self._head_size > self._limits.head_bytes:
            self._reject(Limit.HEADER_SIZE)
        self._charge()

    def _charge(self) -> None:
        """Estimate the memory that this connection holds, and report it to the budget.

        Example: an idle new connection counts 10,240 bytes. A GET request in progress adds 16,384 by default. Its head
        of 500 bytes with 10 headers adds 3 * 500 + 640 * 10 = 7,900, so the charge is 34,524 bytes. If the client stops
        reading the response, the full buffers add another 262,144.
        """
        if self._wire is None:
            return
        size = _CONNECTION_BYTES + self._kept_bytes + (0 if self._request is None else self._limits.request_bytes)
        if self._head_size:
            size += _head_bytes(self._head_size, self._head_lines)
        for message, body in self._messages:  # parsed requests whose handlers have not started
            if isinstance(message, RawRequestMessage):
                size += _head_bytes(_head_size(message.path, message.raw_headers), len(message.raw_headers))
                size += body.total_bytes
        if self.writing_paused:
            size += _DOWNLOAD_BYTES
        if self._reading_paused or self._buffer_paused:
            size += _UPLOAD_BYTES + unread_bytes(self._wire)
        elif self._request is not None:
            size += _upload_bytes(self._request)
        self._budget.charge(self, size)

    def _rejection(self, limit: Limit) -> web.Response:
        self._budget.violations.record(limit)
        status, message = _ERRORS[limit]
        response = refusal(status, message, 1 if status == 503 else None)
        response.force_close()
        return response

    def _reject(self, limit: Limit) -> None:
        """Cancel the request in progress, respond with an error if that is still possible, and close."""
        if self._rejected or self.transport is None or self.transport.is_closing():
            return
        self._budget.violations.record(limit)
        self._rejected = True
        # If the oversized head follows a request that is still in progress, the client would take the 431 for the
        # response to that earlier request.
        pipelined = limit is Limit.HEADER_SIZE and self._request is not None and self._request.content.is_eof()
        if self._responding or self.writing_paused or pipelined:
            self._abort()
            return
        status, message = _ERRORS[limit]
        body = error_body(message).encode()
        headers = {"Content-Type": "application/json", "Content-Length": str(len(body)), "Connection": "close"}
        headers |= {"Retry-After": "1"} if status == 503 else {}
        self.transport.write(head(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", headers) + body)
        with suppress(OSError):
            self.transport.write_eof()
        self._close_at = time.monotonic() + _LINGER_SECONDS
        self.transport = None  # so that aiohttp neither writes to the socket nor closes it
        if self._task_handler is not None:
            self._task_handler.cancel()

    def _abort(self) -> None:
        """Close the connection at once, without a response, and release its charge."""
        wire, self._wire = self._wire, None
        self._budget.release(self)
        if wire is not None:
            wire.abort()
        # Free the parsed input now. The event loop may read a thousand other connections before it reports the close.
        self._rejected, self._parser = True, None
        self._messages.clear()
        if self._task_handler is not None:
            self._task_handler.cancel()


def _head_size(target: str, headers: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the approximate size of a head on the wire. The separator and line end add 4 bytes to each header."""
    return len(target) + sum([len(name) + len(value) + 4 for name, value in headers])


def _head_bytes(size: int, lines: int) -> int:
    """Return the estimated memory of a parsed head that had this size and this number of lines."""
    return _BYTES_PER_HEAD_BYTE * size + _BYTES_PER_HEADER * lines


def _upload_bytes(request: web.BaseRequest) -> int:
    """Return the memory to reserve for the part of a body that has not been forwarded."""
    if request.content.at_eof():
        return 0
    return min(request.content_length or _UPLOAD_BYTES, _UPLOAD_BYTES)
