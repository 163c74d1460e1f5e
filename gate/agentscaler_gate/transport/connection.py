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
from contextlib import suppress
from typing import Final

from aiohttp import StreamReader, web
from aiohttp.http import RawRequestMessage
from aiohttp.http_exceptions import LineTooLong
from aiohttp.streams import EMPTY_PAYLOAD

from agentscaler_gate.transport.budget import Budget
from agentscaler_gate.transport.http import BUFFER_BYTES, LONGEST_HEADER, MOST_HEADERS
from agentscaler_gate.transport.limits import Limits
from agentscaler_gate.transport.memory_estimates import (
    BLOCKED_DOWNLOAD_BYTES,
    BLOCKED_UPLOAD_BYTES,
    CONNECTION_BYTES,
    head_length,
    head_memory_bytes,
    upload_memory_bytes,
)
from agentscaler_gate.transport.sockets import fix_receive_buffer, unread_bytes
from agentscaler_gate.transport.violations import Limit, rejection, serialized_rejection

KEEPALIVE_SECONDS: Final = 620.0
"""How long an idle connection stays open.

Load balancers close theirs after ten minutes at most, so the gate never closes one just as they send a request.
"""
_HALF_CLOSE_SECONDS: Final = 5.0
"""How long a GET or HEAD request is served after its client has closed the sending side, as some probes do."""
_LINGER_SECONDS: Final = 2.0
"""How long input is discarded after an error response. Closing at once would reset the connection and could lose it."""
_BULK_BYTES: Final = 262_144
"""After this much input, the kernel's receive buffer gets a fixed size. Otherwise it could grow to several MiB."""
_SMALL_REQUEST_BYTES: Final = 4_096
"""A request below this size, with few headers, uses so little memory that its charge can wait until `begin`."""
_FEW_HEADERS: Final = 24
"""The number of headers from which a request is not small, because each parsed header takes memory of its own."""


class Connection(web.RequestHandler):
    """Serves the requests of one connection.

    The listener calls `begin` and `end` for each request. The budget calls `check`, `waiting_since` and `evict`.
    asyncio and aiohttp call the methods from `connection_made` to `pause_reading`. Private attributes that `__init__`
    does not set are aiohttp's. The most used one is `_messages`, the parsed requests whose handlers have not started.
    """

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
        # A client can send requests without waiting for responses. aiohttp would buffer 32 such *pipelined* requests.
        self._max_msg_queue_size = 2
        self._msg_queue_resume_size = 1
        self._limits = limits
        self._budget = budget
        self._wire: asyncio.Transport | None = None
        """The transport. aiohttp drops its own reference at a close, while unsent data can keep the socket open."""
        self._request: web.BaseRequest | None = None
        """The request between `begin` and `end`."""
        self._head_memory_bytes = 0
        """The memory of the current or last request's head. aiohttp keeps it until the next request."""
        self._body: StreamReader = EMPTY_PAYLOAD
        """The body of the most recently parsed request."""
        self._received_bytes = 0
        self.accepted_at = time.monotonic()
        """When the client connected."""
        self._input_at = self.accepted_at
        """When input last arrived, or the gate last had no reason to wait for any."""
        self._partial_head_length = 0
        """The bytes received of a head that is still incomplete, or 0 if there is none. Trailers count like a head."""
        self._partial_head_lines = 0
        self._partial_head_at = self._input_at
        """When the timeout of that incomplete head began."""
        self._unsent_bytes = 0
        """The output that `check` last found waiting for a client that was not reading."""
        self._blocked_at = self._input_at
        """When the response to such a client last advanced."""
        self._half_closable = False
        """Whether the latest request is a plain GET or HEAD, whose client may close its sending side and still read."""
        self._is_given_up = False
        """Whether the gate has sent a final error or aborted the connection. It ignores further input."""
        self._close_at: float | None = None
        """The time after which `check` aborts a connection that is half closed or has got an error response."""

    @property
    def busy(self) -> bool:
        """Whether a request is in progress."""
        return self._request is not None

    def begin(self, request: web.BaseRequest) -> web.Response | None:
        """Admit a request, or return the response that rejects it. Call `end` after an admitted request."""
        if self._measure_head(request) > self._limits.head_bytes:
            return self._rejection(Limit.HEADER_SIZE)
        # A rejected readiness probe would move this pod's load to the other pods, and overload them too.
        is_probe = request.headers.get("User-Agent", "").startswith("kube-probe/")
        share = 1.0 if is_probe else self._limits.admission_share
        if not self._budget.has_room(self._limits.request_bytes + upload_memory_bytes(request), share):
            return self._rejection(Limit.MEMORY)
        self._request = request
        self._charge()
        return None

    def defer(self, request: web.BaseRequest) -> None:
        """Charge the head of a request that has to wait for memory before `begin` can admit it."""
        self._measure_head(request)
        self._charge()

    def end(self) -> None:
        """Record that the request's handler has returned."""
        self._request = None
        # The idle time begins now. So does the timeout of a pipelined head, which was not enforced during the request.
        self._input_at = time.monotonic()
        self._partial_head_at = self._input_at
        self._charge()

    def waiting_since(self) -> float | None:
        """Return since when the connection has made no progress, or None if it is healthy and must not be closed.

        The budget evicts the connection with the earliest time first.
        """
        if self._is_given_up:
            return 0.0  # it is about to close anyway
        if self.writing_paused:
            return self._blocked_at  # the client is not reading the response
        if self._partial_head_length:
            return self._partial_head_at  # the client has not finished a head
        if self._request is None:
            # The connection is idle, unless a request waits for `begin`, or aiohttp sends its response after `end`.
            return None if self._request_in_progress else self._input_at
        if self._awaits_upload:
            return self._input_at  # the client has not finished a body
        # If reading is paused, the upload fills buffers because the run is queued or the agent reads slowly. That is
        # not the client's fault, so the current time makes this connection the last to be evicted.
        return time.monotonic() if self._reading_paused else None

    def check(self) -> None:
        """Enforce the timeouts, and update the memory estimate."""
        if self._wire is None:
            return
        now = time.monotonic()
        limits = self._limits
        # A client that has accepted some data since the last check is slow but not stalled, so its timeout restarts.
        if self.writing_paused and (unsent := self._wire.get_write_buffer_size()) != self._unsent_bytes:
            self._unsent_bytes = unsent
            self._blocked_at = now
        # The upload timeout counts only the time during which the gate waits for the body.
        if self._request is not None and not self._awaits_upload:
            self._input_at = now
        if self._close_at is not None and now > self._close_at:
            self._abort()
        elif self.writing_paused and now - self._blocked_at > limits.reader_seconds:
            self._budget.violations.record(Limit.READER_TIMEOUT)
            self._abort()  # the client would not read an error response either
        elif self._request is None and self._partial_head_length and now - self._partial_head_at > limits.head_seconds:
            self._close_with_error(Limit.HEADER_TIMEOUT)
        elif self._awaits_upload and now - self._input_at > limits.upload_seconds:
            self._close_with_error(Limit.UPLOAD_TIMEOUT)
        elif self._request is not None:
            self._charge()  # an upload may have advanced since the last charge

    def evict(self) -> None:
        """Close the connection to free its memory."""
        # Respond with 503 if a request has begun to arrive, or if the connection is new and its first request may be on
        # its way. An idle keep-alive connection needs no response, because clients expect that it can close.
        has_request = self._request is not None or self._partial_head_length or self._messages
        is_new = not self._request_count
        if has_request or is_new:
            self._close_with_error(Limit.MEMORY)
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
        if self._is_given_up:
            return
        self._input_at = time.monotonic()
        becomes_bulk = self._received_bytes < _BULK_BYTES <= self._received_bytes + len(data)
        if becomes_bulk and self._wire is not None:
            fix_receive_buffer(self._wire)
        self._received_bytes += len(data)
        # The data of a WebSocket has no heads to limit.
        if self._upgraded or self._payload_parser is not None:
            super().data_received(data)
            return
        # aiohttp does not say what the data was, so compare the parser's state before and after. The data has either
        # completed a head, or advanced a body, or else belongs to a head that is still incomplete.
        heads_before = self._request_count
        body_bytes_before = self._body.total_bytes
        was_body_complete = self._body.is_eof()
        super().data_received(data)
        if self._wire is None:  # evicted while parsing
            return
        if self._request_count != heads_before:
            self._on_head_parsed(self._partial_head_length + len(data))
        elif self._body.total_bytes != body_bytes_before or self._body.is_eof() != was_body_complete:
            self._partial_head_length = 0
        elif self._partial_head_length or data.strip(b"\r\n"):  # some clients send an empty line after a body
            self._on_partial_head(data)

    def eof_received(self) -> bool:  # type: ignore[override]  # asyncio reads the result, which aiohttp does not use
        """Handle the end of the client's input, and return whether to keep the connection open.

        Some probes close their sending side after the request, and then read the response. TCP does not distinguish
        that from a disconnect. The gate therefore serves a GET or HEAD request for a few more seconds. For any other
        request it assumes a disconnect, so that the agent does not work for a client that has left.
        """
        # aiohttp has a `_waiter` only while it waits for the next request.
        owes_response = bool(self._messages) or self._waiter is None
        may_be_probe = owes_response and self._half_closable and self._body.is_eof()
        # A client that closes in the middle of a response, such as a stream, has most likely left.
        if self._is_given_up or not may_be_probe or self._responding:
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
        if self._wire is not None:  # after `_abort`, the parser that aiohttp would pause is gone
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

    def _on_head_parsed(self, input_bytes: int) -> None:
        """Account for a head that has just been parsed, or reject it if it has exceeded a limit of aiohttp's parser."""
        message, self._body = self._messages[-1]
        self._partial_head_length = 0
        if isinstance(message, RawRequestMessage):  # otherwise it describes an error of the parser
            self._half_closable = message.method in ("GET", "HEAD") and not message.upgrade
            is_small = input_bytes < _SMALL_REQUEST_BYTES and len(message.raw_headers) < _FEW_HEADERS
            if is_small and len(self._messages) == 1 and not self.busy:
                return  # no other request is ahead of it, so `begin` charges it at once
        elif isinstance(message.exc, LineTooLong) or message.message.startswith("Too many headers"):
            self._close_with_error(Limit.HEADER_SIZE)  # aiohttp would respond with 400
        self._charge()

    def _measure_head(self, request: web.BaseRequest) -> int:
        """Record the memory of a request's head, and return the head's length."""
        length = head_length(request.raw_path, request.raw_headers)
        self._head_memory_bytes = head_memory_bytes(length, len(request.raw_headers))
        return length

    def _on_partial_head(self, data: bytes) -> None:
        """Count more bytes of an incomplete head, and reject the request if the head becomes too large."""
        if not self._partial_head_length:
            self._partial_head_at = time.monotonic()
            self._partial_head_lines = 0
        self._partial_head_length += len(data)
        self._partial_head_lines += data.count(b"\n")
        if self._partial_head_length > self._limits.head_bytes:
            self._close_with_error(Limit.HEADER_SIZE)
        self._charge()

    def _charge(self) -> None:
        """Estimate the memory that this connection uses, and report it to the budget.

        Example: an idle new connection counts 10,240 bytes. A GET request in progress adds 16,384 by default. Its head
        of 500 bytes with 10 headers adds 3 * 500 + 640 * 10 = 7,900, so the charge is 34,524 bytes. If the client stops
        reading the response, the full buffers add another 262,144.
        """
        if self._wire is None:
            return
        size = CONNECTION_BYTES + self._head_memory_bytes
        if self._request is not None:
            size += self._limits.request_bytes
        if self._partial_head_length:
            size += head_memory_bytes(self._partial_head_length, self._partial_head_lines)
        for message, body in self._messages:  # parsed requests whose handlers have not started
            if isinstance(message, RawRequestMessage):
                size += head_memory_bytes(head_length(message.path, message.raw_headers), len(message.raw_headers))
                size += body.total_bytes
        if self.writing_paused:
            size += BLOCKED_DOWNLOAD_BYTES
        if self._reading_paused or self._buffer_paused:  # by a full body buffer, or by too many pipelined requests
            size += BLOCKED_UPLOAD_BYTES + unread_bytes(self._wire)
        elif self._request is not None:
            size += upload_memory_bytes(self._request)
        self._budget.charge(self, size)

    def _rejection(self, limit: Limit) -> web.Response:
        self._budget.violations.record(limit)
        return rejection(limit)

    def _close_with_error(self, limit: Limit) -> None:
        """Cancel the request in progress, respond with an error if that is still possible, and close."""
        if self._is_given_up or self.transport is None or self.transport.is_closing():
            return
        self._budget.violations.record(limit)
        self._is_given_up = True
        # If the oversized head follows a request that is still in progress, the client would take the 431 for the
        # response to that earlier request.
        is_pipelined = limit is Limit.HEADER_SIZE and self._request is not None and self._request.content.is_eof()
        if self._responding or self.writing_paused or is_pipelined:
            self._abort()  # no error response can reach the client as such
            return
        self.transport.write(serialized_rejection(limit))
        with suppress(OSError):
            self.transport.write_eof()
        self._close_at = time.monotonic() + _LINGER_SECONDS
        self.transport = None  # so that aiohttp neither writes to the socket nor closes it
        if self._task_handler is not None:
            self._task_handler.cancel()

    def _abort(self) -> None:
        """Close the connection at once, without a response, and release its charge."""
        wire = self._wire
        self._wire = None
        self._budget.release(self)
        if wire is not None:
            wire.abort()
        self._is_given_up = True
        # Free the parsed input now. The event loop may read a thousand other connections before it reports the close.
        self._parser = None
        self._messages.clear()
        if self._task_handler is not None:
            self._task_handler.cancel()
