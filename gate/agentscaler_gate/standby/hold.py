"""The requests that wait for a pod, and the choice of that pod. No I/O."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

from agentscaler_gate.fair_queue import FairQueue
from agentscaler_gate.standby_messages import Backends, Report
from agentscaler_gate.transport.address import Address
from agentscaler_runtime.run_queue import Admission, Waiter

_FULL: Final = "too many requests are waiting for the service to start"
_UNATTENDED: Final = (
    "the service sleeps and the Agentscaler operator does not contact it. An administrator can start a pod with "
    "`kubectl scale deployment --selector agentscaler.dev/asleep --replicas 1`"
)
_SKIP_SECONDS: Final = 0.25
"""How long a pod gets no requests after it has not accepted a connection."""
UNATTENDED_SECONDS: Final = 120.0
"""The operator asks for the report more than twice in this time, and a new leader takes over sooner."""


class HoldError(Exception):
    """A request cannot wait any longer. It was not sent."""


class Hold:
    """Assigns requests to pods in the order of the gate's fair queue, without a spare worker.

    Attributes:
        backends: The agent's pods, or None until the operator has named them.
        found: The ready pods that DNS has named.
        is_cut_off: Whether no ready pod could be reached.
        is_dismissed: Whether the operator has reported that this terminating standby blocks the first pod.
        polled_at: The monotonic time at which the operator last asked for the report.
    """

    def __init__(self, max_requests: int) -> None:
        self.backends: Backends | None = None
        self.found: tuple[Address, ...] = ()
        self.is_cut_off = self.is_dismissed = False
        self.polled_at = time.monotonic()
        self._max_requests = max_requests
        self._requests = self._runs = 0
        self._first = ""
        self._sent_runs: Counter[Address] = Counter()
        self._skipped_until: dict[Address, float] = {}
        self._is_closed = self._has_expired = False
        self._changed = asyncio.Event()
        self._queue = FairQueue()
        self._next: Waiter | None = None
        """The request whose turn it is, if that has been determined since the last change."""

    @property
    def report(self) -> Report:
        """What the operator needs to know."""
        followed = "" if self.backends is None else replace(self.backends, has_failed=False).encode()
        return Report(self._first, self._runs, self.is_cut_off, followed)

    @property
    def failure(self) -> str:
        """Why a request would not be served now; empty if it would."""
        if self._usable():
            return ""
        if self.is_unattended:
            return "The service does not wake, because no operator attends to it. Scale its Deployment to 1."
        return "The service does not wake, because no pod has started." if self.is_in_vain else ""

    @property
    def is_in_vain(self) -> bool:
        """Whether the operator has reported a failed wake, or a request has waited for a whole hold without a pod."""
        is_told = self.backends is not None and self.backends.has_failed
        return is_told or ((self._has_expired or self.is_dismissed) and not self._usable())

    @property
    def is_unattended(self) -> bool:
        """Whether the operator is down or uninstalled."""
        return time.monotonic() - self.polled_at > UNATTENDED_SECONDS

    @property
    def is_asleep(self) -> bool:
        """Whether the service has no pod, and no request has asked for one."""
        return not self._first and not self._usable()

    @property
    def is_empty(self) -> bool:
        """Whether no request waits."""
        return not self._requests

    async def changed(self) -> None:
        """Wait until the report or the choice of a pod may have changed."""
        await self._changed.wait()

    def refresh(self) -> None:
        """Let the waiting requests look for a pod again. Call this regularly, and after changing an attribute."""
        # The request outlives its client, so that one with a short timeout finds a pod when it tries again.
        if not self._requests and self._usable():
            self._first, self._has_expired = "", False
        self._notify()

    def skip(self, pod: Address) -> None:
        """Record that a pod has not accepted a connection."""
        now = time.monotonic()
        self._skipped_until = {each: until for each, until in self._skipped_until.items() if until > now}
        self._skipped_until[pod] = now + _SKIP_SECONDS

    def follow(self, backends: Backends) -> None:
        """Take the operator's list. A new one replaces what DNS has named, which may be terminating by now."""
        if backends != self.backends:
            self.backends, self.found = backends, ()

    def needs_lookup(self) -> bool:
        """Return whether the operator's list is not enough."""
        relies_on_dns = self.found and not (self.backends and self.backends.ready)
        return bool(self._requests or relies_on_dns or self.failure)

    def expired(self) -> HoldError:
        """Record that a request has waited in vain, and return the error for its client."""
        self._has_expired = True
        return HoldError(_UNATTENDED if self.is_unattended else "no pod of the service has started in time")

    def close(self) -> None:
        """End all holds."""
        self._is_closed = True
        self.refresh()

    def free_pod(self, *, is_run: bool) -> Address | None:
        """Return the pod with the fewest runs, if it may get this request now."""
        pod = min(self._usable(), key=self._sent_runs.__getitem__, default=None)
        workers = self.backends.workers if is_run and self.backends is not None else None
        return None if pod is None or (workers is not None and self._sent_runs[pod] >= workers) else pod

    async def wait(self, description: str, *, is_run: bool, until: float, client: str = "") -> None:
        """Wait until `free_pod` has a pod, or at the latest until a monotonic time. Meanwhile, ask for a wake.

        Raises:
            HoldError: Too many requests wait already.
        """
        if len(self._queue) >= self._max_requests:
            if (displaced := self._queue.displaced_by(client)) is None:
                raise HoldError(_FULL)
            self._queue.remove(displaced)
            displaced.turn.cancel()
        waiter = Waiter(time.monotonic(), asyncio.get_running_loop().create_future(), Admission(client=client))
        self._queue.add(waiter)
        self._first = self._first or description
        self._requests, self._runs = self._requests + 1, self._runs + is_run
        self.refresh()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(until - time.monotonic()):
                    while not self._is_closed and not self._may_go(waiter, is_run=is_run):
                        await self.changed()
                        if waiter.turn.cancelled():
                            raise HoldError(_FULL)
        finally:
            self._requests, self._runs = self._requests - 1, self._runs - is_run
            self._queue.remove(waiter)
            self._notify()  # another request is next

    def has_ended(self, until: float) -> bool:
        """Return whether a request that may be held until this monotonic time cannot be held any longer."""
        return self._is_closed or time.monotonic() >= until

    @contextmanager
    def sending(self, pod: Address, *, is_run: bool, client: str = "") -> Iterator[None]:
        """Count a request that is sent to a pod."""
        self._sent_runs[pod] += is_run
        self._queue.count(client, 1)
        try:
            yield
        finally:
            self._queue.count(client, -1)
            self._sent_runs -= Counter({pod: int(is_run)})
            self.refresh()

    def _may_go(self, waiter: Waiter, *, is_run: bool) -> bool:
        if self.free_pod(is_run=is_run) is None:
            return False
        # Every change wakes all requests, and each search visits all clients.
        self._next = self._next or self._queue.next(lambda _: False, is_last=False)
        return not is_run or self._next is waiter

    def _notify(self) -> None:
        self._next = None
        self._changed.set()
        self._changed.clear()

    def _usable(self) -> list[Address]:
        now, listed = time.monotonic(), () if self.backends is None else self.backends.ready
        # The operator's list is usually newer than DNS, and comes with the limit for each pod.
        usable = ([x for x in pods if self._skipped_until.get(x, now) <= now] for pods in (listed, self.found))
        return next(filter(None, usable), [])
