"""The inbound proxy. It limits concurrent runs and forwards all other requests immediately."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final

from aiohttp import ClientError, web

from agentscaler.gate.agent import Agent, AgentAwayError
from agentscaler.gate.http import Answer, Written, end_to_end, pass_on, reason, refusal
from agentscaler.gate.tunnel import tunnel
from agentscaler_runtime import RejectedError, Run, Runs, Runtime

WAITED: Final = "X-Queue-Wait-Seconds"
"""Response header with the time that a run waited for a worker."""

log = logging.getLogger(__name__)


class Door:
    """Handles client requests. Paths are never logged, because they can contain tokens or names."""

    def __init__(self, runtime: Runtime, agent: Agent, runs: Runs) -> None:
        self._runtime = runtime
        self._agent = agent
        self._runs = runs

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Forward a request to the agent, or reject it."""
        # Only WebSocket upgrades are honored. Clients that offer HTTP/2 accept an ordinary response too.
        socket = request.headers.get("Upgrade", "").lower() == "websocket"
        if not self._runs.include(request.method, request.path, socket=socket):
            return self._last(await self._pass(request, Answer(), socket=socket))
        try:
            async with self._runtime.run() as run:
                answer = Answer()
                answer.headers[WAITED] = f"{run.queue_wait_seconds:.3f}"
                try:
                    given = await self._pass(request, answer, socket=socket, run=run)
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

    async def _pass(
        self, request: web.BaseRequest, answer: Answer, *, socket: bool = False, run: Run | None = None
    ) -> web.StreamResponse:
        try:
            async with self._agent.answer(request, upgrade="websocket" if socket else "") as theirs:
                if socket and theirs.status == 101:
                    with suppress(asyncio.CancelledError):  # a disconnect is a normal end of a WebSocket
                        await tunnel(request, theirs)
                    return Written(status=101)
                answer.set_status(theirs.status, theirs.reason)
                answer.headers.extend(end_to_end(theirs.headers))
                self._last(answer)
                # Decided only here, before the headers are sent. A close that they did not announce would race with
                # the client's next request.
                if run is not None and self._runtime.should_close_connection(run):
                    answer.force_close()
                try:
                    await pass_on(request, theirs, answer)
                except ConnectionError:  # the client disconnected; an agent's disconnect raises ClientError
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
                return answer
        except AgentAwayError:
            return refusal(
                503, "The request was not forwarded because the agent is not accepting connections. Retry later.", 5
            )
        except (ClientError, OSError) as error:
            log.warning("The agent did not respond to a %s request: %s", request.method, reason(error))
            return refusal(502, "The agent closed the connection without a response.", 1)
