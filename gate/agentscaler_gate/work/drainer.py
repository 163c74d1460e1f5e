"""Carries out a drain: sheds the clients that can move to another pod, and waits for the work that cannot.

A drain has three steps:

1. For `--drain-seconds`, the gate serves everything, because new connections still arrive.
2. It then takes no new work, and closes each connection as soon as it awaits no answer and can deliver no result of a
   job. Its client reconnects to another pod. The gate waits for the rest of the work, as `outlook.py` describes.
3. It closes its port and the remaining idle connections. The agent may stop.

Three sorts of connection stay open in step 2 although they await no answer. One on which the client only listens stays
while the pod has jobs or sessions. A chat stays while the pod has jobs. A call, which has carried binary messages in
both directions, stays until it has been silent for 10 minutes. In the last minute before the drain's limit, a chat or a
call is closed as soon as it awaits no answer.

Example: a pod has 30 chat connections, of which 4 receive an answer. The gate closes 26 after 3 s, and each of the
others when the end of its answer is certain (see `protocols/pauses.py`).
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from prometheus_client import Gauge

from agentscaler_gate.grace_messages import OFFER_SECONDS
from agentscaler_gate.transport.port import Port
from agentscaler_gate.work.outlook import FLOWING, OPEN, DrainLimits, Outlook
from agentscaler_gate.work.tracker import Role, Work
from agentscaler_runtime import Runtime

_POLL_SECONDS: Final = 0.1
"""How often a drain examines the work."""
_REQUEST_FOLLOWS_SECONDS: Final = 1.0
"""How long a client that has connected just in time gets to send its request."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Entrance:
    """What a drain closes at its end."""

    listener: Port
    leave: Callable[[], Awaitable[None]] | None
    """Tells the gates with which this one shares its queue that the agent is about to stop. None without them."""


class Drainer:
    """The drain of one pod.

    Args:
        runtime: Has the runs, and whether the pod drains.
        work: All other work.
        limits: How long the drain waits for work that is not visibly open.
        accepting_seconds: How long the pod still takes new work.
    """

    def __init__(self, runtime: Runtime, work: Work, limits: DrainLimits, accepting_seconds: float) -> None:
        self._runtime = runtime
        self._work = work
        self._stated_limits = limits
        self._accepting_seconds = accepting_seconds
        self._shedding: asyncio.Task[None] | None = None
        self._finishing = asyncio.Lock()
        self._offer = (0, -math.inf)
        """The longest grace period that the operator has recently offered, and when the offer expires."""
        Gauge(
            "agent_draining", "1 while the pod drains, and otherwise 0.", registry=runtime.metrics.registry
        ).set_function(lambda: runtime.draining_since is not None)

    @property
    def _limits(self) -> DrainLimits:
        """The limits with the operator's hint, which follows changes that restart no pod, such as a scale-out."""
        hint = self._runtime.settings.workers.wait_is_outage
        limits = self._stated_limits.extended_to(self._valid_offer[0])
        return limits if hint is None else replace(limits, is_outage=bool(hint))

    @property
    def _valid_offer(self) -> tuple[int, float]:
        """The offer, unless it has expired before the drain began."""
        began_at = self._runtime.draining_since or self._work.clock()
        return self._offer if began_at <= self._offer[1] else (0, -math.inf)

    def offer_grace(self, seconds: int) -> None:
        """Rely on this grace period if a drain begins soon. No offer shortens a period, so none can cut any work."""
        self._offer = max(self._valid_offer, (seconds, self._work.clock() + OFFER_SECONDS))

    def grace_report(self) -> dict[str, float | None]:
        """Return the fields of a `GraceReport`."""
        oldest_seconds = max(self._work.oldest_run_seconds(), self._work.oldest_call_seconds())
        return {"graceSeconds": self._limits.grace_seconds, "oldestRunSeconds": oldest_seconds}

    def is_late(self, connected_at: float) -> bool:
        """Return whether a client has connected after the time in which new connections were to be expected."""
        began_at = self._runtime.draining_since
        seconds = self._accepting_seconds + _REQUEST_FOLLOWS_SECONDS
        return began_at is not None and connected_at >= began_at + seconds

    def begin(self) -> None:
        """Start the drain, unless it has started."""
        self._runtime.drain()
        if self._shedding is None:
            self._shedding = asyncio.create_task(self._shed())

    def cancel(self) -> None:
        """Cancel the drain. Closed connections stay closed."""
        self._runtime.resume()
        self.stop()

    def stop(self) -> None:
        """Stop closing connections."""
        if self._shedding is not None:
            self._shedding.cancel()
            self._shedding = None

    async def finish(self, entrance: Entrance | None) -> None:
        """Wait for a drain to begin and for its work, and close the port for clients.

        With the port closed, no run can arrive after the agent has stopped. A client whose connection is refused can
        try another pod.
        """
        # Each container of the pod can wait. None may take the port that another is closing for the end of the drain.
        async with self._finishing:
            await self._runtime.wait_drained()
            # First wait only for the requests that are open now. Clients that poll in overlapping requests would
            # otherwise keep the listener open for ever. The loop waits for newer requests, after it has closed it.
            await self._wait_for_work(opened_before=self._work.clock())
            while entrance and entrance.listener.is_open:  # repeat if the drain was canceled in the meantime
                if entrance.leave is not None:
                    await entrance.leave()
                await entrance.listener.shut()
                await self._wait_for_work()
            for request in self._work.requests():
                request.close()

    async def _wait_for_work(self, opened_before: float = math.inf) -> None:
        logged = False
        while True:
            await self._runtime.wait_drained()
            if not self._waits_for_any(self._work.outlooks(opened_before)):
                return
            if not logged:
                log.info(
                    "All runs have finished. The drain is waiting for an answer, a job or a session. It waits for "
                    "silent work until %g s after its start.",
                    self._limits.silent_seconds,
                )
                logged = True
            await asyncio.sleep(_POLL_SECONDS)

    def _waits_for_any(self, outlooks: Iterable[Outlook]) -> bool:
        now = self._work.clock()
        began_at = self._runtime.draining_since
        limits = self._limits
        return began_at is None or any(limits.waits_for(each, began_at, now) for each in outlooks)

    async def _shed(self) -> None:
        began_at = self._work.clock()
        while True:
            if self._limits.has_own_hook:
                self._forward_queued_runs()
            if (seconds := self._work.clock() - began_at) >= self._accepting_seconds:
                self._close_idle_connections(is_closing=seconds >= self._limits.closing_seconds)
            await asyncio.sleep(_POLL_SECONDS)

    def _forward_queued_runs(self) -> None:
        """Give the agent the runs that it would have without a gate. Its hook waits only for work that it knows of."""
        limiter = self._runtime.limiter
        for waiter in list(limiter.queue):
            if not waiter.turn.done():
                limiter.start_early(waiter, in_turn=False)

    def _close_idle_connections(self, *, is_closing: bool) -> None:
        """Close the connections that await no answer, unless the result of other work may arrive on them."""
        work = self._work
        outlooks = {request: request.outlook() for request in work.requests()}
        has_jobs = self._waits_for_any(work.background_outlooks())
        has_open_work = self._runtime.running > 0 or self._waits_for_any({OPEN, FLOWING} & {*outlooks.values()})
        is_needed = {
            Role.CHAT: not is_closing and self._waits_for_any(work.jobs.outlooks()),
            Role.LISTENING_SOCKET: has_jobs,
            Role.STREAM: has_jobs or has_open_work,
            Role.KEPT: True,
        }
        for request, outlook in outlooks.items():
            if not is_needed[request.role] and not self._waits_for_any([outlook]):
                request.close()
