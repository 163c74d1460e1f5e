"""Keeps requests waiting until a service that has been scaled to zero has a pod again. No I/O.

This is part of the *standby*, a gate without an agent that receives the requests of such a service. The standby *parks*
a request: it keeps the connection open and does not respond. The operator polls the standby's *report*, learns of the
request, and starts a pod. That is the *wake*.

Example: a run arrives at 0 s and finds no pod, so the report names the run and asks for one. At 8 s, the operator lists
a ready pod, and `wait` returns. No request waits any longer, so the report stops asking.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

from agentscaler_gate.fair_queue import FairQueue
from agentscaler_gate.standby.pods import Pods
from agentscaler_gate.standby_messages import Report
from agentscaler_gate.transport.address import Address
from agentscaler_runtime.run_queue import Admission, Waiter

_FULL_MESSAGE: Final = "too many requests are waiting for the service to start"
_UNATTENDED_MESSAGE: Final = (
    "the service sleeps and the Agentscaler operator does not contact it. An administrator can start a pod with "
    "`kubectl scale deployment --selector agentscaler.dev/asleep --replicas 1`"
)
UNATTENDED_SECONDS: Final = 120.0
"""The time without a poll of the report after which the standby assumes that the operator is down.

A running operator polls more than twice in this time, and a new leader among its replicas takes over sooner.
"""


class ParkingError(Exception):
    """A request cannot wait any longer. It was not sent."""


class Parking:
    """The waiting requests of one standby, and the state of the wake.

    Runs leave in the order of `FairQueue`, in which other clients can overtake a client with many waiting runs.

    Attributes:
        pods: The agent's pods.
        is_cut_off: Whether the standby has repeatedly failed to reach any ready pod since it started.
        is_dismissed: Whether the operator has reported that this terminating standby occupies the quota or the node
            capacity that the agent's first pod needs.
        polled_at: The monotonic time at which the operator last asked for the report.
    """

    def __init__(self, max_requests: int) -> None:
        self.pods = Pods()
        self.is_cut_off = False
        self.is_dismissed = False
        self.polled_at = time.monotonic()
        self._max_requests = max_requests
        self._waiting_requests = 0
        self._waiting_runs = 0
        """The number of runs among the waiting requests."""
        self._waking_request = ""
        """The description of the request that began the wake. While it is not empty, the report asks for a pod."""
        self._has_expired = False
        """Whether a request has waited for the maximum time during this wake."""
        self._is_closed = False
        self._changed = asyncio.Event()
        self._queue = FairQueue()
        self._next_waiter: Waiter | None = None
        """The request that may leave the queue next. It is a cached result, which every change resets to None."""

    @property
    def report(self) -> Report:
        """The response to the operator's poll: whether a pod is needed, and for how many runs."""
        # The report repeats the list of pods, so that the operator sees whether its latest list has arrived. The
        # operator compares it without `has_failed`, which the standbys of 0.7.0 omit too.
        listed = self.pods.listed
        list_in_use = "" if listed is None else replace(listed, has_failed=False).encode()
        return Report(self._waking_request, self._waiting_runs, self.is_cut_off, list_in_use)

    @property
    def failure(self) -> str:
        """The message for health checks if the service cannot wake. Empty if it has a pod, or can still get one."""
        if self.pods.usable():
            return ""
        if self.is_unattended:
            return "The service does not wake, because no operator attends to it. Scale its Deployment to 1."
        return "The service does not wake, because no pod has started." if self.is_in_vain else ""

    @property
    def is_in_vain(self) -> bool:
        """Whether further waiting for a pod is probably useless."""
        operator_reports_failed_wake = self.pods.listed is not None and self.pods.listed.has_failed
        if operator_reports_failed_wake:
            return True
        return (self._has_expired or self.is_dismissed) and not self.pods.usable()

    @property
    def is_unattended(self) -> bool:
        """Whether the operator is down or uninstalled."""
        return time.monotonic() - self.polled_at > UNATTENDED_SECONDS

    @property
    def is_asleep(self) -> bool:
        """Whether the service has no pod, and no request has asked for one."""
        return not self._waking_request and not self.pods.usable()

    @property
    def is_empty(self) -> bool:
        """Whether no request waits."""
        return not self._waiting_requests

    async def changed(self) -> None:
        """Wait until the report or the choice of a pod may have changed."""
        await self._changed.wait()

    def refresh(self) -> None:
        """Let the waiting requests look for a pod again. Call this regularly, and after changing an attribute."""
        # The report keeps asking for a pod until one is usable, even if the request's client has disconnected. A client
        # whose timeout is shorter than a wake then finds a pod when it retries.
        is_wake_over = not self._waiting_requests and self.pods.usable()
        if is_wake_over:
            self._waking_request = ""
            self._has_expired = False
        self._notify()

    def needs_lookup(self) -> bool:
        """Return whether to ask DNS for pods.

        A waiting request needs a pod. Pods that are known only from DNS may terminate. And if the service cannot wake,
        an administrator may start a pod, which only DNS shows while the operator is down.
        """
        return bool(self._waiting_requests or self.pods.relies_on_dns or self.failure)

    def expired(self) -> ParkingError:
        """Record that a request has waited for the maximum time, and return the error for its client."""
        self._has_expired = True
        return ParkingError(_UNATTENDED_MESSAGE if self.is_unattended else "no pod of the service has started in time")

    def close(self) -> None:
        """End the wait of every request, now and in the future, because the standby is shutting down."""
        self._is_closed = True
        self.refresh()

    async def wait(self, description: str, *, is_run: bool, until: float, client: str = "") -> None:
        """Wait until a pod can take this request, or until the monotonic time `until`.

        The method returns normally in both cases. Meanwhile, the report asks the operator for a pod.

        Args:
            description: A short text that names the request in the report.
            is_run: Whether the request needs a worker. Only runs wait for their place in the queue.
            until: The end of the wait.
            client: The ID of the request's client, or an empty string if it is unknown.

        Raises:
            ParkingError: The queue is full, or a request of another client has displaced this one.
        """
        if len(self._queue) >= self._max_requests:
            self._make_room_for(client)
        waiter = Waiter(time.monotonic(), asyncio.get_running_loop().create_future(), Admission(client=client))
        self._queue.add(waiter)
        self._waking_request = self._waking_request or description
        self._waiting_requests += 1
        self._waiting_runs += is_run
        self.refresh()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(until - time.monotonic()):
                    while not self._is_closed and not self._may_leave(waiter, is_run=is_run):
                        await self.changed()
                        if waiter.turn.cancelled():  # by `_make_room_for`
                            raise ParkingError(_FULL_MESSAGE)
        finally:
            self._waiting_requests -= 1
            self._waiting_runs -= is_run
            self._queue.remove(waiter)
            self._notify()  # another request is next

    def is_time_up(self, until: float) -> bool:
        """Return whether a request that may be parked until this monotonic time cannot wait any longer."""
        return self._is_closed or time.monotonic() >= until

    @contextmanager
    def sending(self, pod: Address, *, is_run: bool, client: str = "") -> Iterator[None]:
        """Count a request as in flight at a pod during the context. At its end, a waiting run can take its place."""
        if is_run:
            self.pods.run_started(pod)
        self._queue.count(client, 1)  # the fair order depends on how many runs each client has in flight
        try:
            yield
        finally:
            self._queue.count(client, -1)
            if is_run:
                self.pods.run_ended(pod)
            self.refresh()

    def _make_room_for(self, client: str) -> None:
        """Reject the newest run of a client with many waiting runs, to free a place in the full queue for `client`.

        Raises:
            ParkingError: There is no such run, so the new request is the one that is rejected.
        """
        displaced = self._queue.displaced_by(client)
        if displaced is None:
            raise ParkingError(_FULL_MESSAGE)
        self._queue.remove(displaced)
        displaced.turn.cancel()

    def _may_leave(self, waiter: Waiter, *, is_run: bool) -> bool:
        """Return whether a pod can take the request. A run must also be the next one in the queue."""
        if self.pods.choose(needs_worker=is_run) is None:
            return False
        # Every waiting request calls this after each change, and `FairQueue.next` examines every client. The cached
        # result limits that work to one search per change.
        if self._next_waiter is None:
            # The arguments turn off two features of a pod's gate: it can keep the runs of some paths in the queue, and
            # it can keep its last worker free for other clients.
            self._next_waiter = self._queue.next(lambda _path: False, is_last=False)
        return not is_run or self._next_waiter is waiter

    def _notify(self) -> None:
        """Resume every task that is waiting in `changed`. Later callers wait for the next change."""
        self._next_waiter = None
        self._changed.set()
        self._changed.clear()
