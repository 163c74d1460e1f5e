"""A queue in which one client's batch does not stall the other clients. No I/O.

A client has a *batch* while several of its runs wait. Only a batch is passed: no newer run passes any other client,
however many runs that client has in flight.

1. A free worker goes to the oldest run outside a batch, or else to the batch with the fewest runs in flight. A batch
   without a run in flight competes by age too.
2. While several clients use the pod, a client with a batch does not get the last worker. Order alone would leave the
   other clients waiting for the end of a long run.
3. A full queue rejects the newest run of the largest batch.

Runs that name no client may come from many, so no newer run passes them, and no batch displaces them. They may also
come from one, so they pass or displace only a client with more runs than all of them.

Invariant: a client has an entry only while it has a run that waits or is in flight. Past service is not remembered.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.run_queue import RunQueue, Waiter, first_movable, first_unheld

SPARE_SECONDS: Final = 60.0
"""The last worker is kept for this long after a second client was last seen."""
MIN_WORKERS_FOR_SPARE: Final = 3
"""With fewer workers, the spare one would cost a batch half of its throughput."""
BATCH_RUNS: Final = 3
"""The fewest waiting runs that count as a batch."""
ONSET_SECONDS: Final = 0.5
"""How long the last worker waits for the rest of a burst. Otherwise, a batch would take it before it had a queue."""
REMOTE_BATCH_SECONDS: Final = 5.0
"""How long a peer's report of a batch applies. The peer repeats it with each offer."""
STARVING_SECONDS: Final = 60.0
"""A batch that has got no worker for this long competes by age, unless it holds most workers. Otherwise, a long run
of its own and a steady stream of other clients would keep it waiting."""


@dataclass(slots=True)
class _Client:
    running: int = 0
    waiters: dict[Waiter, None] = field(default_factory=dict)
    started_at: float = -math.inf
    remote_batch_until: float = -math.inf

    @property
    def runs(self) -> int:
        return self.running + len(self.waiters)

    def may_begin_batch(self, now: float) -> bool:
        waits_since = next((each.arrived_at for each in self.waiters), now)
        return self.running + 1 >= BATCH_RUNS and now < min(self.started_at, waits_since) + ONSET_SECONDS


class FairQueue(RunQueue):
    """The waiting runs, by client. `clock` is that of the limiter."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._clients: dict[str, _Client] = {}
        self._running_total = 0
        self._workers: Callable[[], int] = lambda: 0
        self._latest: str | None = None
        self._latest_at = self._other_at = -math.inf
        """When the latest client was last seen, and when any other one was."""

    def install(self, limiter: WorkerLimiter, registry: CollectorRegistry) -> None:
        """Become the queue of a limiter, and export the metrics."""
        limiter.queue, self._workers = self, lambda: limiter.limit
        Gauge(
            "agent_spare_workers", "Idle workers that are kept from clients with a batch.", registry=registry
        ).set_function(lambda: self.keeps_spare and limiter.running < limiter.limit)
        Gauge(
            "agent_top_caller_queue_depth", "Number of waiting runs of the client that has the most.", registry=registry
        ).set_function(lambda: max((len(each.waiters) for name, each in self._clients.items() if name), default=0))

    @property
    def clients(self) -> int:
        """The number of clients that have an entry."""
        return len(self._clients)

    @property
    def keeps_spare(self) -> bool:
        """Whether the next run of some client could not get the last worker."""
        return any(map(self._leaves_spare, self._clients))

    def has_batch(self, client: str) -> bool:
        """Return whether so many runs of a client wait here that other clients may pass them."""
        return client in self._clients and len(self._clients[client].waiters) >= BATCH_RUNS

    def note_batch(self, client: str) -> None:
        """Record that a client has a batch in another pod."""
        if client in self._clients:
            self._clients[client].remote_batch_until = self._clock() + REMOTE_BATCH_SECONDS

    def add(self, waiter: Waiter) -> None:
        """Add a run. One that returns from a failed handover regains its place."""
        super().add(waiter)
        client = self._clients.setdefault(waiter.admission.client, _Client())
        client.waiters[waiter] = None
        if waiter.admission.returning:
            client.waiters = dict.fromkeys(sorted(client.waiters, key=lambda each: each.arrived_at))

    def remove(self, waiter: Waiter) -> None:
        """Remove a run, if it is still here."""
        super().remove(waiter)
        if (client := self._clients.get(waiter.admission.client)) is not None:
            client.waiters.pop(waiter, None)
            if not client.runs:
                del self._clients[waiter.admission.client]

    def count(self, client: str, change: int) -> None:
        """Record that a run of a client has started (1) or ended (-1)."""
        entry = self._clients.setdefault(client, _Client())
        entry.running += change
        self._running_total += change
        if change > 0:
            entry.started_at = self._clock()
        if not entry.runs:
            del self._clients[client]

    def asks(self, client: str, *, is_last: bool) -> bool:
        """Note that a client asks for a worker, and return whether it may take one that no waiting run can use."""
        if client != self._latest:
            self._latest, self._other_at = client, self._latest_at
        self._latest_at = self._clock()
        return not (is_last and self._leaves_spare(client))

    def next(self, holds: Callable[[str], bool], *, is_last: bool) -> Waiter | None:
        """Return the run that gets a free worker, or None if the worker stays idle."""
        if not self._waiters:
            return None
        heads = [head for each in self._clients.values() if (head := first_unheld(each.waiters, holds)) is not None]
        if is_last and all(self._leaves_spare(each.admission.client) for each in heads):
            return None
        return self._first(heads, lambda each: (0, each.arrived_at) if self._starves(each) else self._rank(each))

    def next_movable(self, client: str | None = None, *, without: Container[str] = ()) -> Waiter | None:
        """Return the run that gets a worker of another pod, which may be for one client, or not for some."""
        names = (name for name in self._clients if client in (None, name) and name not in without)
        heads = (first_movable(self._clients[name].waiters) for name in names)
        return self._first(list(filter(None, heads)), self._rank)

    def precedes(self, first: Waiter, second: Waiter) -> bool:
        """Return whether one run is due before another. It need not wait any more."""
        return self._rank(first) <= self._rank(second)

    def displaced_by(self, client: str) -> Waiter | None:
        """Return the newest run of the largest batch, unless the new run's client would then have as many runs."""
        batches = filter(self.has_batch, self._clients)
        heaviest = max(batches, key=lambda name: (self._weight(name), bool(name)), default=None)
        if heaviest is None or self._weight(heaviest) <= self._runs(client) + 1:
            return None
        return next(reversed(self._clients[heaviest].waiters))

    def _first(self, heads: Sequence[Waiter], rank: Callable[[Waiter], tuple[int, float]]) -> Waiter | None:
        first = min(heads, key=rank, default=None)
        if first is None or first.admission.client:
            return first
        unnamed = self._clients[""].running
        older = (x for x in heads if x.arrived_at < first.arrived_at and self._running(x.admission.client) <= unnamed)
        return min(older, key=rank, default=first)

    def _weight(self, client: str) -> int:
        return self._runs(client) if client else min(self._runs(client), BATCH_RUNS)

    def _runs(self, client: str) -> int:
        return self._clients[client].runs if client in self._clients else 0

    def _leaves_spare(self, client: str) -> bool:
        """Return whether a client must leave the last worker to others."""
        if not self._running(client) or self._workers() < MIN_WORKERS_FOR_SPARE:
            return False
        entry, now = self._clients[client], self._clock()
        has_batch = self.has_batch(client) or now < entry.remote_batch_until or entry.may_begin_batch(now)
        return has_batch and self._is_contested(client)

    def _is_contested(self, client: str) -> bool:
        """Return whether any other client has been seen recently."""
        return self._clock() < (self._other_at if client == self._latest else self._latest_at) + SPARE_SECONDS

    def _running(self, client: str) -> int:
        return self._clients[client].running if client and client in self._clients else 0

    def _rank(self, waiter: Waiter) -> tuple[int, float]:
        client = waiter.admission.client
        return self._running(client) if self.has_batch(client) else 0, waiter.arrived_at

    def _starves(self, waiter: Waiter) -> bool:
        entry = self._clients[waiter.admission.client]
        holds_most = entry.running > self._running_total - entry.running + 1
        return not holds_most and self._clock() >= max(entry.started_at, waiter.arrived_at) + STARVING_SECONDS
