"""The door: runs come in here, a limited number at a time, and everything else passes."""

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
"""Header of the answer to a run: how long it waited for a worker."""

log = logging.getLogger(__name__)


class Door:
    """Handles the requests of the agent's callers. Their paths are told to nobody: some hold tokens, or names."""

    def __init__(self, runtime: Runtime, agent: Agent, runs: Runs) -> None:
        self._runtime = runtime
        self._agent = agent
        self._runs = runs

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer a request: by the agent, or by a refusal."""
        # Others offer an upgrade to HTTP/2 with each call, and take an ordinary answer as well.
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
                        # Its caller has read enough: many close a stream at its last event, before the agent does.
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
        """While the gate drains, each answer is the last one on its connection: the caller's next goes elsewhere."""
        if not self._runtime.ready:
            answer.force_close()
        return answer

    async def _pass(
        self, request: web.BaseRequest, answer: Answer, *, socket: bool = False, run: Run | None = None
    ) -> web.StreamResponse:
        try:
            async with self._agent.answer(request, upgrade="websocket" if socket else "") as theirs:
                if socket and theirs.status == 101:
                    with suppress(asyncio.CancelledError):  # its caller has hung up, as callers of WebSockets do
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
                except ConnectionError:  # of the caller, who hangs up; what the agent cuts is no such error
                    return Written(status=answer.status)
                except ClientError as error:
                    log.warning(
                        "The agent closed the connection in the middle of its response to a %s request: %s",
                        request.method,
                        reason(error),
                    )
                    if request.transport is not None:
                        request.transport.abort()  # else its caller would take the piece for the whole
                    return Written(status=502)
                return answer
        except AgentAwayError:
            return refusal(
                503, "The request was not forwarded because the agent is not accepting connections. Retry later.", 5
            )
        except (ClientError, OSError) as error:
            log.warning("The agent did not respond to a %s request: %s", request.method, reason(error))
            return refusal(502, "The agent closed the connection without a response.", 1)
