"""The inbound proxy. It limits concurrent runs and forwards all other requests immediately."""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from typing import Final

from aiohttp import ClientError, ClientResponse, web

from agentscaler.gate.agent import Agent, AgentAwayError
from agentscaler.gate.http import Answer, Written, end_to_end, pass_on, reason, refusal
from agentscaler.gate.progress import Progress
from agentscaler.gate.queued import watched_in_queue
from agentscaler.gate.request_body import RequestBody
from agentscaler.gate.socket_activity import SocketActivity
from agentscaler.gate.sse_sessions import SseSession
from agentscaler.gate.tunnel import tunnel
from agentscaler.gate.work import Work
from agentscaler_runtime import RejectedError, Run, Runs, Runtime, json_rpc

WAITED: Final = "X-Queue-Wait-Seconds"
"""Response header with the time that a run waited for a worker."""
_SERVICE_RESTART: Final = b"\x88\x02\x03\xf4"
"""A WebSocket close frame with code 1012, which tells the client to reconnect."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Exchange:
    """One request and its response."""

    request: web.BaseRequest
    body: RequestBody
    socket: bool
    progress: Progress = field(init=False)
    activity: SocketActivity | None = None
    answer: Answer = field(default_factory=Answer)
    run: Run | None = None
    worker: AsyncExitStack = field(default_factory=AsyncExitStack)
    """Holds the run. Closing it releases the worker."""

    def close(self) -> None:
        """Close the client's connection. Buffered data is still sent."""
        if (transport := self.request.transport) is None or transport.is_closing():
            return
        if self.activity is not None and self.activity.from_agent.between_frames:
            transport.write(_SERVICE_RESTART)
        transport.close()


class Door:
    """Handles client requests. Paths are never logged, because they can contain tokens or names."""

    def __init__(self, runtime: Runtime, agent: Agent, runs: Runs, work: Work) -> None:
        self._runtime = runtime
        self._agent = agent
        self._runs = runs
        self._work = work
        self._sessions: dict[str, SseSession] = {}

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Forward a request to the agent, or reject it."""
        # Only WebSocket upgrades are honored. Clients that offer HTTP/2 accept an ordinary response too.
        socket = request.headers.get("Upgrade", "").lower() == "websocket"
        exchange = _Exchange(request, RequestBody(request), socket)
        progress = exchange.progress = Progress(self._work, self._sessions, request.raw_path, exchange.close)
        with self._work.tracking(progress):
            try:
                selected = self._runs.include(request.method, request.path, socket=socket)
                messages = await exchange.body.messages() if selected else ()
                is_run = selected and not json_rpc.only_control(messages)
                progress.classified(messages, is_run=is_run)
                return await self._run(exchange) if is_run else self._last(await self._pass(exchange))
            finally:
                progress.ended()

    async def _run(self, exchange: _Exchange) -> web.StreamResponse:
        answer = exchange.answer
        try:
            async with exchange.worker:
                async with watched_in_queue(exchange.request):
                    run = exchange.run = await exchange.worker.enter_async_context(self._runtime.run())
                answer.headers[WAITED] = f"{run.queue_wait_seconds:.3f}"
                try:
                    given = await self._pass(exchange)
                except asyncio.CancelledError:
                    if answer.prepared and answer.status < 500:
                        # Not a failure: many clients close a stream at its last event, before the agent does.
                        return Written(status=answer.status)
                    raise
                if given.status >= 500:
                    run.fail()
                return self._last(given)
        except RejectedError as refused:
            rejection = refusal(503, refused.message, refused.retry_after_seconds)
            rejection.force_close()  # so that the retry can reach another pod
            return rejection

    def _last(self, answer: web.StreamResponse) -> web.StreamResponse:
        """Close the connection after the response during a drain, so that the next request goes to another pod."""
        if not self._runtime.ready:
            answer.force_close()
        return answer

    async def _pass(self, exchange: _Exchange) -> web.StreamResponse:
        request, answer, socket, run = exchange.request, exchange.answer, exchange.socket, exchange.run
        progress = exchange.progress
        progress.sending()
        try:
            async with self._agent.answer(request, exchange.body, upgrade="websocket" if socket else "") as theirs:
                if socket and theirs.status == 101:
                    with suppress(asyncio.CancelledError):  # a disconnect is a normal end of a WebSocket
                        await self._tunnel(exchange, theirs)
                    return Written(status=101)
                progress.responded(theirs.status, theirs.headers)
                answer.set_status(theirs.status, theirs.reason)
                answer.headers.extend(end_to_end(theirs.headers))
                self._last(answer)
                # Decided only here, before the headers are sent. A close that they did not announce would race with
                # the client's next request.
                if run is not None and self._runtime.should_close_connection(run):
                    answer.force_close()
                try:
                    await pass_on(request, theirs, answer, progress.read)
                except ConnectionError:  # the client disconnected; an agent's disconnect raises ClientError
                    progress.client_left()
                    return Written(status=answer.status)
                except ClientError as error:
                    log.warning(
                        "The agent closed the connection in the middle of its response to a %s request: %s",
                        request.method,
                        reason(error),
                    )
                    if request.transport is not None:
                        request.transport.abort()  # otherwise the client would take the response for complete
                    return Written(status=502)
                progress.completed()
                return answer
        except asyncio.CancelledError:
            if self._agent.listens and exchange.body.forwarded:  # otherwise the agent never got the whole request
                progress.client_left()
            raise
        except AgentAwayError:
            return refusal(
                503, "The request was not forwarded because the agent is not accepting connections. Retry later.", 5
            )
        except (ClientError, OSError) as error:
            log.warning("The agent did not respond to a %s request: %s", request.method, reason(error))
            return refusal(502, "The agent closed the connection without a response.", 1)

    async def _tunnel(self, exchange: _Exchange, theirs: ClientResponse) -> None:
        activity = exchange.activity = SocketActivity()
        exchange.progress.upgraded(activity)
        counting = None if exchange.run is None else asyncio.create_task(self._count_runs(activity, exchange.worker))
        try:
            await tunnel(exchange.request, theirs, activity.from_client.feed, activity.from_agent.feed)
        finally:
            if counting is not None:
                counting.cancel()

    async def _count_runs(self, activity: SocketActivity, first_run: AsyncExitStack) -> None:
        """Count each active period of a WebSocket as one run.

        Messages are never queued, because heartbeats and cancellations would wait behind them on the same connection.
        """
        await activity.wait_idle()
        await first_run.aclose()
        while True:
            await activity.wait_active()
            with self._runtime.unqueued_run():
                try:
                    await activity.wait_idle()
                except asyncio.CancelledError:  # the connection has closed, which is a normal end of the run
                    return
