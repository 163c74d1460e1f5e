"""Keeps requests waiting until a sleeping service has a pod again, and chooses the pod for each request. No I/O.

This is part of the *standby*, a gate without an agent that receives the requests of a service that has been scaled to
zero. The standby *holds* a request: it keeps the connection open and does not respond. The operator polls the standby's
*report*, learns of the request, and starts a pod. That is the *wake*.

The standby learns the addresses of ready pods from a list that the operator writes. DNS is the fallback, for example
while the operator is down.

Example: 20 runs arrive during sleep, and the operator requests 3 pods with 8 workers each. The first ready pod gets 8
runs. The other 12 stay here, because in that pod's own queue they could not use the two pods that are still starting.
Once all 3 pods are ready, the operator lifts the limit, and each remaining run goes to the pod with the fewest runs.
"""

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
"""The time without a poll of the report after which the standby assumes that the operator is down.

A running operator polls more than twice in this time, and a new leader among its replicas takes over sooner.
"""


class HoldError(Exception):
    """A request cannot wait any longer. It was not sent."""


class Hold:
    """The waiting requests of one standby, and what it knows about the agent's pods.

    Runs leave in the order of `FairQueue`, in which other clients can overtake a client with many waiting runs. Unlike
    a pod's gate, the standby keeps no worker free for those other clients.

    Attributes:
        backends: The operator's list of the agent's pods, or None until the standby has read one.
        found: The pods that DNS lists as ready, and that the standby has reached.
        is_cut_off: Whether the standby has repeatedly failed to reach any ready pod since it started.
        is_dismissed: Whether the operator has reported that this terminating standby occupies the quota or the node
            capacity that the agent's first pod needs.
        polled_at: The monotonic time at which the operator last asked for the report.
    """

    def __init__(self, max_requests: int) -> None:
        self.backends: Backends | None = None
        self.found: tuple[Address, ...] = ()
        self.is_cut_off = self.is_dismissed = False
        self.polled_at = time.monotonic()
        self._max_requests = max_requests
        self._requests = self._runs = 0
        """The number of waiting requests, and the number of runs among them."""
        self._first = ""
        """The description of the request that began the wake. While it is not empty, the report asks for a pod."""
        self._sent_runs: Counter[Address] = Counter()
        """The runs that the standby has forwarded and that have not ended, by pod."""
        self._skipped_until: dict[Address, float] = {}
        self._is_closed = self._has_expired = False
        self._changed = asyncio.Event()
        self._queue = FairQueue()
        self._next: Waiter | None = None
        """The request that may leave the queue next. It is a cached result, which every change resets to None."""

    @property
    def report(self) -> Report:
        """The response to the operator's poll: whether a pod is needed, and for how many runs."""
        followed = "" if self.backends is None else replace(self.backends, has_failed=False).encode()
        return Report(self._first, self._runs, self.is_cut_off, followed)

    @property
    def failure(self) -> str:
        """The message for health checks if the service cannot wake. Empty if it has a pod, or can still get one."""
        if self._usable():
            return ""
        if self.is_unattended:
            return "The service does not wake, because no operator attends to it. Scale its Deployment to 1."
        return "The service does not wake, because no pod has started." if self.is_in_vain else ""

    @property
    def is_in_vain(self) -> bool:
        """Whether further waiting for a pod is probably useless.

        That is so if the operator has reported a failed wake. It is also so if there is no usable pod, and either a
        request has waited for the maximum time or the operator has dismissed this standby.
        """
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
        # The report keeps asking for a pod until one is usable, even if the request's client has disconnected. A client
        # whose timeout is shorter than a wake then finds a pod when it retries.
        if not self._requests and self._usable():
            self._first, self._has_expired = "", False
        self._notify()

    def skip(self, pod: Address) -> None:
        """Record that a pod has not accepted a connection."""
        now = time.monotonic()
        self._skipped_until = {each: until for each, until in self._skipped_until.items() if until > now}
        self._skipped_until[pod] = now + _SKIP_SECONDS

    def follow(self, backends: Backends) -> None:
        """Use the operator's list of pods. If it has changed, forget the pods from DNS, which may have terminated."""
        if backends != self.backends:
            self.backends, self.found = backends, ()

    def needs_lookup(self) -> bool:
        """Return whether to ask DNS for pods: a request waits, the known pods are only from DNS, or a wake fails."""
        relies_on_dns = self.found and not (self.backends and self.backends.ready)
        return bool(self._requests or relies_on_dns or self.failure)

    def expired(self) -> HoldError:
        """Record that a request has waited for the maximum time, and return the error for its client."""
        self._has_expired = True
        return HoldError(_UNATTENDED if self.is_unattended else "no pod of the service has started in time")

    def close(self) -> None:
        """End the wait of every request, now and in the future, because the standby is shutting down."""
        self._is_closed = True
        self.refresh()

    def free_pod(self, *, is_run: bool) -> Address | None:
        """Return the usable pod with the fewest forwarded runs, or None if the request has to wait.

        A run also has to wait if that pod already has `Backends.workers` runs. Other requests have no such limit.
        """
        pod = min(self._usable(), key=self._sent_runs.__getitem__, default=None)
        workers = self.backends.workers if is_run and self.backends is not None else None
        return None if pod is None or (workers is not None and self._sent_runs[pod] >= workers) else pod

    async def wait(self, description: str, *, is_run: bool, until: float, client: str = "") -> None:
        """Wait until `free_pod` has a pod for this request, or until the monotonic time `until`.

        The method returns normally in both cases. Meanwhile, the report asks the operator for a pod.

        Args:
            description: A short text that names the request in the report.
            is_run: Whether the request needs a worker. Only runs wait for their place in the queue.
            until: The end of the wait.
            client: The ID of the request's client, or an empty string if it is unknown.

        Raises:
            HoldError: The queue is full, or a request of another client has displaced this one.
        """
        # A full queue makes room by rejecting the newest run of a client with many waiting runs, if there is one.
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
                        if waiter.turn.cancelled():  # a newer request has displaced this one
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
        """Count a request as in flight at a pod during the context. At its end, a waiting run can take its place."""
        self._sent_runs[pod] += is_run
        self._queue.count(client, 1)
        try:
            yield
        finally:
            self._queue.count(client, -1)
            self._sent_runs -= Counter({pod: int(is_run)})
            self.refresh()

    def _may_go(self, waiter: Waiter, *, is_run: bool) -> bool:
        """Return whether a pod can take the request. A run must also be the next one in the queue."""
        if self.free_pod(is_run=is_run) is None:
            return False
        # Every waiting request calls this after each change, and `FairQueue.next` examines every client. The cached
        # result limits that work to one search per change.
        self._next = self._next or self._queue.next(lambda _: False, is_last=False)
        return not is_run or self._next is waiter

    def _notify(self) -> None:
        self._next = None
        self._changed.set()
        self._changed.clear()

    def _usable(self) -> list[Address]:
        """Return the ready pods that have not just refused a connection. Use DNS only if the operator lists none."""
        now, listed = time.monotonic(), () if self.backends is None else self.backends.ready
        # The operator's list is usually newer than DNS, and comes with the limit for each pod.
        usable = ([x for x in pods if self._skipped_until.get(x, now) <= now] for pods in (listed, self.found))
        return next(filter(None, usable), [])
