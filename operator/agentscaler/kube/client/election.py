"""Leader election: alternates between following and leading, so that at most one holder of a Lease writes."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Coroutine
from typing import Any, Final

from agentscaler.kube.client.leadership import Leadership
from agentscaler.kube.client.lease import Lease, Result

_SENDING_POLL_SECONDS: Final = 0.02

logger = logging.getLogger(__name__)

Work = Callable[[], Coroutine[Any, Any, None]]


class Election:
    """Acquires a Lease, leads while holding it, and follows again when it is lost.

    Args:
        lease: The Lease.
        leadership: Its terms are begun and ended only here. It uses the clock of the Lease's candidate.
        wanted: Returns whether this process should hold the Lease now. If not, it hands the Lease over.
    """

    def __init__(self, lease: Lease, leadership: Leadership, wanted: Callable[[], bool] = lambda: True) -> None:
        self._lease = lease
        self._leadership = leadership
        self._wanted = wanted
        self._timings = lease.candidate.timings

    async def run(self, stop: asyncio.Event, lead: Work) -> None:
        """Alternate between following and leading until `stop` is set, then release the Lease.

        Args:
            stop: Ends the election. `lead` must watch it too, and keeps the Lease until it returns.
            lead: The leader's work. It is cancelled when the Lease is lost, and called again for each term.
        """
        try:
            while not stop.is_set():
                if not self._wanted():
                    await self._release()
                    await self._lease.observe()
                elif await self._lease.attempt() is Result.HELD:
                    await self._term(lead)
                    continue
                await _wait(stop, self._timings.retry_seconds * random.uniform(1.0, 1.2))  # noqa: S311 (jitter)
        finally:
            await self._release()

    async def _term(self, lead: Work) -> None:
        self._leadership.begin(self._lease.renewed_at + self._timings.lease_seconds)
        logger.info("leading", extra={"lease": self._lease.path, "identity": self._lease.candidate.identity})
        leading = asyncio.create_task(lead())
        try:
            lost = await self._keep(leading)
            # From here on all writes are refused, even from tasks that still run.
            self._leadership.end()
            if lost:
                self._lease.candidate.failures["deadline"] += 1
                logger.warning("lost the leader Lease; standing by", extra={"lease": self._lease.path, "why": lost})
        finally:
            self._leadership.end()
            leading.cancel()
            # Wait for this term's work to end before the next term, and do not hide its exception.
            (ended,) = await asyncio.gather(leading, return_exceptions=True)
        if isinstance(ended, Exception):
            raise ended

    async def _keep(self, leading: asyncio.Task[None]) -> str:
        """Renew the Lease until `leading` ends or the Lease is no longer wanted. Return why it was lost, or ""."""
        overdue = f"no renewal within {self._timings.renew_deadline_seconds:g} s"
        while True:
            await asyncio.wait({leading}, timeout=self._timings.retry_seconds)
            if leading.done() or not self._wanted():
                return ""
            left = self._lease.renewed_at + self._timings.renew_deadline_seconds - self._lease.candidate.clock()
            if left <= 0:
                return overdue
            if not self._leadership.is_held:
                return "its term has expired"
            try:
                result = await asyncio.wait_for(self._lease.attempt(), left)
            except TimeoutError:
                return overdue
            if result is Result.TAKEN:
                return "another replica holds it"
            if result is Result.HELD:
                self._leadership.extend(self._lease.renewed_at + self._timings.lease_seconds)

    async def _release(self) -> None:
        """Release the Lease once no write of the last term can be applied any more. Otherwise let it expire."""
        # A cancelled task does not recall the request that its thread has already sent.
        while self._leadership.is_sending:  # noqa: ASYNC110 (other threads change it)
            await asyncio.sleep(_SENDING_POLL_SECONDS)
        if not self._leadership.is_in_doubt:
            await self._lease.release()


async def _wait(stop: asyncio.Event, seconds: float) -> None:
    try:
        await asyncio.wait_for(stop.wait(), seconds)
    except TimeoutError:
        return
