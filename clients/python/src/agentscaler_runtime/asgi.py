"""ASGI middleware that adds the concurrency limit, the queue, metrics and readiness to a web application."""

import asyncio
import json
import math
from collections import deque
from collections.abc import Awaitable, Callable, MutableMapping
from contextlib import AsyncExitStack, nullcontext, suppress
from typing import Any, Final

from agentscaler_runtime import json_rpc, signature
from agentscaler_runtime.errors import RejectedError
from agentscaler_runtime.metrics import CONTENT_TYPE
from agentscaler_runtime.outcome import Outcome
from agentscaler_runtime.queued_request import QueuedRequest
from agentscaler_runtime.quick_lane import Timed
from agentscaler_runtime.run_queue import Admission
from agentscaler_runtime.runs import Runs
from agentscaler_runtime.runtime import Run, Runtime
from agentscaler_runtime.socket_activity import HandlerActivity

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Message, Receive, Send], Awaitable[None]]

TRY_AGAIN_LATER: Final = 1013
"""WebSocket close code from the IANA registry for RFC 6455."""
_CLIENT_CLOSED_REQUEST: Final = 499


class Middleware:
    """Limits and measures the requests that are runs, and serves `GET /metrics` and `GET /readyz`.

    It enters the runtime when the application starts and exits it when the application stops. A WebSocket on a path in
    `runs` counts as one run for each active period, and uses no worker while it is idle. Control messages of MCP and
    A2A are not runs, and requests of a kind that is measured to be quick pass the runs.

    Args:
        app: The ASGI application.
        runtime: A runtime that has not been entered. By default, the middleware creates one.
        runs: Selects the requests that are runs.
    """

    def __init__(self, app: Application, runtime: Runtime | None = None, runs: Runs | None = None) -> None:
        self._app = app
        self._runtime = runtime or Runtime()
        self._runs = runs or Runs()
        self._tool_errors = self._runtime.metrics.tool_errors

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Serve one request, connection or lifespan."""
        await self._enter()
        method = scope.get("method", "")  # a WebSocket has none
        if scope["type"] == "lifespan":
            # An application without lifespan support raises here. The server still serves it.
            await self._app(scope, receive, send)
            await self._runtime.__aexit__(None, None, None)
        elif self._runs.include(method, scope["path"], socket=scope["type"] == "websocket"):
            kind, receive = await _examine(scope, receive)
            await (self._app(scope, receive, send) if kind is None else self._run(scope, receive, send, kind))
        elif (method, scope["path"]) == ("GET", "/metrics"):
            await _answer(send, 200, self._runtime.render_metrics(), {"content-type": CONTENT_TYPE})
        elif (method, scope["path"]) == ("GET", "/readyz"):
            await _answer(send, 200 if self._runtime.ready else 503, b"")
        else:
            await self._app(scope, receive, send)

    async def _enter(self) -> None:
        """Enter the runtime at the start of the lifespan, or at the first request if the server has no lifespan."""
        if not self._runtime.serves:
            await self._runtime.__aenter__()

    async def _run(self, scope: Message, receive: Receive, send: Send, kind: signature.Signature) -> None:
        socket, request = scope["type"] == "websocket", QueuedRequest(receive)
        timed = self._runtime.limiter.lane.request(kind) if self._runs.measures(scope["path"], kind) else None
        async with AsyncExitStack() as stack:
            stack.callback(request.close)
            try:
                async with nullcontext() if socket else request.watched():
                    run = await stack.enter_async_context(self._runtime.run(Admission(timed=timed)))
            except RejectedError as refusal:
                await _refuse(scope, send, refusal)
                return
            except TimeoutError:
                with suppress(OSError):  # the client is gone, but outer middleware expects a response
                    await _answer(send, _CLIENT_CLOSED_REQUEST, b"")
                return
            if socket:
                await self._socket(scope, receive, send, stack, timed)
            else:
                status = await self._http(scope, request.receive, self._wrap_send(scope, run, send), run)
                if timed is not None and not run.abandoned and not kind.can_idle:
                    timed.status = status

    async def _http(self, scope: Message, receive: Receive, send: Send, run: Run) -> int | None:
        """Serve a request, and return its outcome as a status."""
        outcome: Outcome | None = None
        has_client_left = False

        async def watched_receive() -> Message:
            nonlocal has_client_left
            message = await receive()
            if message["type"] == "http.disconnect":
                has_client_left = True
                # A later disconnect proves nothing, because many clients close a stream at its last event.
                if outcome is None:
                    run.abandon()
            return message

        async def watched_send(message: Message) -> None:
            nonlocal outcome
            if message["type"] == "http.response.start":
                message = {**message, "headers": list(message.get("headers", ()))}  # they can be an iterator
                outcome = Outcome(message["status"], _headers(message).get)
            elif outcome is not None:
                outcome.feed(message.get("body", b""))
                if message["type"] == "http.response.body" and not (message.get("more_body") or has_client_left):
                    outcome.completed()
            await send(message)

        await self._app(scope, watched_receive, watched_send)
        status = None if outcome is None else outcome.conclude()
        if status is not None and status >= 500:
            run.fail()
        elif outcome is not None and outcome.is_tool_error:
            self._tool_errors.inc()
        return status

    async def _socket(
        self, scope: Message, receive: Receive, send: Send, worker: AsyncExitStack, timed: Timed | None
    ) -> None:
        activity = HandlerActivity()

        async def watched_receive() -> Message:
            activity.handled()
            message = await receive()
            activity.handling()
            if message["type"] == "websocket.receive":
                activity.client_sent(_size(message))
            return message

        async def watched_send(message: Message) -> None:
            if message["type"] == "websocket.send":
                activity.agent_sent(_size(message))
            await send(message)

        async def count_runs() -> None:
            """Never queue a message, because heartbeats and cancellations would wait behind it."""
            while True:
                await activity.wait_idle()
                if timed is not None:
                    timed.status = 101
                await worker.aclose()
                await activity.wait_active()
                worker.enter_context(self._runtime.unqueued_run())

        counting = asyncio.create_task(count_runs())
        try:
            await self._app(scope, watched_receive, watched_send)
        finally:
            counting.cancel()

    def _wrap_send(self, scope: Message, run: Run, send: Send) -> Send:
        async def forward(message: Message) -> None:
            if message["type"] == "http.response.start":
                waited = (b"x-queue-wait-seconds", f"{run.queue_wait_seconds:.3f}".encode())
                headers = [*message.get("headers", ()), waited]
                if _is_http1(scope) and self._runtime.should_close_connection(run):
                    headers = [each for each in headers if each[0].lower() != b"connection"]
                    headers.append((b"connection", b"close"))
                message = {**message, "headers": headers}
            await send(message)

        return forward


async def _examine(scope: Message, receive: Receive) -> tuple[signature.Signature | None, Receive]:
    """Return a request's signature, or None for a control message, and a `receive` that starts at the beginning."""
    route = signature.route_of(scope["path"])
    if scope["type"] != "http":
        return signature.of_socket(route), receive
    headers = _headers(scope)
    received: deque[Message] = deque()
    prefix, more = b"", json_rpc.is_examined(headers.get)
    while more and json_rpc.needs_more(prefix):
        received.append(await receive())
        prefix += received[-1].get("body", b"")[: json_rpc.PREFIX_BYTES]
        more = received[-1].get("more_body", False)

    async def replay() -> Message:
        return received.popleft() if received else await receive()

    if json_rpc.only_control(json_rpc.read_messages(prefix, mcp=json_rpc.is_mcp(headers.get))):
        return None, replay
    query = scope.get("query_string", b"").decode("latin-1")
    return signature.of_request(scope["method"], route, query, headers.get, prefix), replay


def _headers(message: Message) -> dict[str, str]:
    return {name.decode("latin-1").lower(): value.decode("latin-1") for name, value in message.get("headers", ())}


def _size(message: Message) -> int:
    return len(message.get("text") or message.get("bytes") or "")


def _is_http1(scope: Message) -> bool:
    """Return whether the response may have a Connection header. HTTP/2 and HTTP/3 forbid it."""
    return scope.get("http_version", "1.1") in {"1.0", "1.1"}


async def _refuse(scope: Message, send: Send, refusal: RejectedError) -> None:
    if scope["type"] == "websocket":
        await send({"type": "websocket.close", "code": TRY_AGAIN_LATER, "reason": refusal.message})
        return
    body = json.dumps({"error": {"message": refusal.message, "type": "agentscaler"}}).encode()
    retry_after = str(max(1, math.ceil(refusal.retry_after_seconds)))
    headers = {"content-type": "application/json", "retry-after": retry_after}
    if _is_http1(scope):
        headers["connection"] = "close"  # so that the retry can reach another pod
    await _answer(send, 503, body, headers)


async def _answer(send: Send, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
    wire = {"content-length": str(len(body)), **(headers or {})}
    encoded = [(name.encode(), value.encode()) for name, value in wire.items()]
    await send({"type": "http.response.start", "status": status, "headers": encoded})
    await send({"type": "http.response.body", "body": body})
