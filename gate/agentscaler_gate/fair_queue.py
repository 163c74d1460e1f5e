"""A queue in which one client's batch does not stall the other clients. No I/O.

The gate uses this queue instead of the order of arrival if the user has named a request header that identifies clients.
Without it, a client that submits 100 runs at once would make every other client wait behind all of them.

Question: which waiting run gets the next free worker?

A client has a *batch* while at least `BATCH_RUNS` of its runs wait. Newer runs can overtake only a batch. They never
overtake any other client, however many runs that client has in flight.

1. A free worker goes to the oldest run outside a batch, or else to the batch with the fewest runs in flight. A batch
   without a run in flight competes by age, as if it were no batch.
2. While several clients use the pod, a client with a batch does not get the last worker, which is then *spare*. Order
   alone would not be enough: if the batch used all workers, another client would still wait for a long run to end.
3. A full queue rejects the newest run of the largest batch.

Runs that name no client are *anonymous*, and have the empty string as their client. They may come from many clients, so
no newer run overtakes them, and no batch displaces them. They may also come from a single client, so they overtake or
displace only a client that has more runs than all of them together.

Invariant: a client has an entry only while it has a run that waits or is in flight. Past service is not remembered.

Example: a pod has 4 workers. Client A has 4 runs in flight and 6 in the queue when client B sends one. B's run gets the
next free worker, although 6 runs are older. For 60 s after B's request, A's batch then gets at most 3 workers.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.run_queue import RunQueue, Waiter, first_movable, first_startable

SPARE_SECONDS: Final = 60.0
"""How long the last worker stays spare after a second client was last seen.

A longer time would cover longer pauses of that client, and cost the batch more throughput.
"""
MIN_WORKERS_FOR_SPARE: Final = 3
"""The fewest workers of a pod that keeps a spare one. With two, it would cost a batch half of its throughput."""
_ANONYMOUS: Final = ""
"""The client of the runs that name none."""
BATCH_RUNS: Final = 3
"""The fewest waiting runs that count as a batch. A client with one or two keeps its place in the queue."""
ONSET_SECONDS: Final = 0.5
"""How long a client that has just started several runs is treated as having a batch, although it has no queue yet.

The runs of a burst arrive one by one. Without this time, they would take the last worker before three of them waited.
"""
REMOTE_BATCH_SECONDS: Final = 5.0
"""How long a client counts as having a batch after the gate of another pod has reported one.

That gate repeats the report whenever it offers one of the client's runs to this pod.
"""
STARVING_SECONDS: Final = 60.0
"""A batch that has got no worker for this long competes by age, unless it uses most of the busy workers.

A batch with a run in flight ranks behind all other clients. If that run is long and other clients keep arriving, the
rest of the batch would otherwise wait until the run ends.
"""


@dataclass(slots=True)
class _Client:
    """The runs of one client in this pod."""

    running: int = 0
    waiters: dict[Waiter, None] = field(default_factory=dict)
    """Its queued runs, as an ordered set with the oldest first."""
    started_at: float = -math.inf
    """When one of its runs last got a worker."""
    remote_batch_until: float = -math.inf
    """Until when it counts as having a batch in another pod."""

    @property
    def runs(self) -> int:
        """The number of its runs that wait or are in flight."""
        return self.running + len(self.waiters)

    def may_begin_batch(self, now: float) -> bool:
        """Return whether it has just started so many runs that more of the same burst are probably on their way."""
        has_started_several = self.running + 1 >= BATCH_RUNS  # including the run that asks for a worker now
        # The time also counts from its oldest waiting run. That run is thus passed over for `ONSET_SECONDS` at most.
        waits_since = next((waiter.arrived_at for waiter in self.waiters), now)
        return has_started_several and now < min(self.started_at, waits_since) + ONSET_SECONDS


class FairQueue(RunQueue):
    """The waiting runs, by client. `clock` is that of the limiter."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._clients: dict[str, _Client] = {}
        self._running_total = 0
        self._worker_limit: Callable[[], int] = lambda: 0
        self._latest_client: str | None = None
        """The client that has most recently asked for a worker."""
        self._latest_client_seen_at = -math.inf
        self._other_client_seen_at = -math.inf
        """When any client other than `_latest_client` last asked for a worker."""

    def install(self, limiter: WorkerLimiter, registry: CollectorRegistry) -> None:
        """Become the queue of a limiter, and export the metrics."""
        limiter.queue = self
        self._worker_limit = lambda: limiter.limit
        Gauge(
            "agent_spare_workers", "Idle workers that are kept from clients with a batch.", registry=registry
        ).set_function(lambda: self.keeps_spare and limiter.running < limiter.limit)
        Gauge(
            "agent_top_caller_queue_depth", "Number of waiting runs of the client that has the most.", registry=registry
        ).set_function(self._deepest_client_queue)

    def _deepest_client_queue(self) -> int:
        return max((len(entry.waiters) for client, entry in self._clients.items() if client), default=0)

    @property
    def clients(self) -> int:
        """The number of clients that have an entry."""
        return len(self._clients)

    @property
    def keeps_spare(self) -> bool:
        """Whether the next run of some client could not get the last worker."""
        return any(map(self._must_leave_spare, self._clients))

    def has_batch(self, client: str) -> bool:
        """Return whether so many runs of a client wait here that other clients may pass them."""
        return client in self._clients and len(self._clients[client].waiters) >= BATCH_RUNS

    def note_batch(self, client: str) -> None:
        """Record that a client has a batch in another pod."""
        if client in self._clients:
            self._clients[client].remote_batch_until = self._clock() + REMOTE_BATCH_SECONDS

    def add(self, waiter: Waiter) -> None:
        """Add a run. One that was to move to another pod, but could not be sent, regains its place."""
        super().add(waiter)
        entry = self._clients.setdefault(waiter.admission.client, _Client())
        entry.waiters[waiter] = None
        if waiter.admission.returning:
            entry.waiters = dict.fromkeys(sorted(entry.waiters, key=lambda queued: queued.arrived_at))

    def remove(self, waiter: Waiter) -> None:
        """Remove a run, if it is still here."""
        super().remove(waiter)
        if (entry := self._clients.get(waiter.admission.client)) is not None:
            entry.waiters.pop(waiter, None)
            if not entry.runs:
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
        """Record that a client asks for a worker, and return whether it may take one that no waiting run can use.

        `is_last` says that this is the only free worker.
        """
        if client != self._latest_client:
            self._latest_client = client
            self._other_client_seen_at = self._latest_client_seen_at
        self._latest_client_seen_at = self._clock()
        return not (is_last and self._must_leave_spare(client))

    def next(self, must_wait: Callable[[str], bool], *, is_last: bool) -> Waiter | None:
        """Return the run that gets a free worker, or None if the worker stays idle.

        Args:
            must_wait: Returns whether the runs for a path must stay queued, for example during a provider's outage.
            is_last: Whether this is the only free worker.
        """
        if not self._waiters:
            return None
        candidates = [
            candidate
            for entry in self._clients.values()
            if (candidate := first_startable(entry.waiters, must_wait)) is not None
        ]
        # The last worker stays idle if every waiting client has to leave it spare.
        if is_last and all(self._must_leave_spare(candidate.admission.client) for candidate in candidates):
            return None
        return self._choose(candidates, self._rank_unless_starving)

    def next_movable(self, client: str | None = None, *, without: Container[str] = ()) -> Waiter | None:
        """Return the run that gets a worker of another pod. Consider only `client` if given, and none of `without`."""
        names = (name for name in self._clients if client in (None, name) and name not in without)
        candidates = (first_movable(self._clients[name].waiters) for name in names)
        return self._choose(list(filter(None, candidates)), self._rank)

    def precedes(self, first: Waiter, second: Waiter) -> bool:
        """Return whether one run is due before another. The runs need not be in the queue any longer."""
        return self._rank(first) <= self._rank(second)

    def displaced_by(self, client: str) -> Waiter | None:
        """Return the run that a full queue rejects to make room for a client's new run, or None to reject the new one.

        That is the newest run of the largest batch, unless the new run's client would then have as many runs.
        """
        batches = filter(self.has_batch, self._clients)
        # In a tie, a named client counts as larger than the anonymous runs.
        largest = max(batches, key=lambda name: (self._displacement_weight(name), bool(name)), default=None)
        runs_with_new_one = self._runs_of(client) + 1
        if largest is None or self._displacement_weight(largest) <= runs_with_new_one:
            return None
        return next(reversed(self._clients[largest].waiters))

    def _choose(self, candidates: Sequence[Waiter], rank: Callable[[Waiter], tuple[int, float]]) -> Waiter | None:
        """Return the run with the lowest rank. `candidates` has the first eligible run of each client.

        Example: client A has a batch and 1 run in flight, and 2 anonymous runs are in flight. A newer anonymous run has
        the lower rank. But all anonymous runs could come from one client, which would have more workers than A, so A
        goes first. If A had 3 runs in flight, the anonymous run would go first.
        """
        best = min(candidates, key=rank, default=None)
        if best is None or best.admission.client != _ANONYMOUS:
            return best
        # An anonymous run overtakes only clients with more runs in flight than all anonymous runs together.
        anonymous_running = self._clients[_ANONYMOUS].running
        not_overtaken = (
            candidate
            for candidate in candidates
            if candidate.arrived_at < best.arrived_at
            and self._running_of(candidate.admission.client) <= anonymous_running
        )
        return min(not_overtaken, key=rank, default=best)

    def _displacement_weight(self, client: str) -> int:
        """Return the number of runs by which a full queue compares a client with others, to choose whose run to reject.

        Anonymous runs may come from many clients, so together they count as no more than the smallest batch.
        """
        return self._runs_of(client) if client else min(self._runs_of(client), BATCH_RUNS)

    def _runs_of(self, client: str) -> int:
        return self._clients[client].runs if client in self._clients else 0

    def _running_of(self, client: str) -> int:
        """Return a client's runs in flight. An anonymous run counts as the only one of its client, so it gets 0."""
        return self._clients[client].running if client and client in self._clients else 0

    def _must_leave_spare(self, client: str) -> bool:
        """Return whether a client must leave the last worker to others."""
        # A client without a run in flight may always take a worker. Otherwise its batch might never start.
        if not self._running_of(client) or self._worker_limit() < MIN_WORKERS_FOR_SPARE:
            return False
        entry = self._clients[client]
        now = self._clock()
        counts_as_batch = self.has_batch(client) or now < entry.remote_batch_until or entry.may_begin_batch(now)
        return counts_as_batch and self._has_recent_competitor(client)

    def _has_recent_competitor(self, client: str) -> bool:
        """Return whether any other client has asked for a worker within `SPARE_SECONDS`."""
        seen_at = self._other_client_seen_at if client == self._latest_client else self._latest_client_seen_at
        return self._clock() < seen_at + SPARE_SECONDS

    def _rank(self, waiter: Waiter) -> tuple[int, float]:
        """Return a run's sort key, of which the lowest goes first. Only a batch ranks by its runs in flight."""
        client = waiter.admission.client
        batch_runs_in_flight = self._running_of(client) if self.has_batch(client) else 0
        return batch_runs_in_flight, waiter.arrived_at

    def _rank_unless_starving(self, waiter: Waiter) -> tuple[int, float]:
        """Return the sort key for a local worker. A starving batch ranks by age alone, as if it were no batch."""
        return (0, waiter.arrived_at) if self._is_starving(waiter) else self._rank(waiter)

    def _is_starving(self, waiter: Waiter) -> bool:
        """Return whether a run's client has long been passed over, as `STARVING_SECONDS` describes."""
        entry = self._clients[waiter.admission.client]
        running_of_others = self._running_total - entry.running
        uses_most_workers = entry.running > running_of_others + 1  # even if the free worker went to another client
        unserved_since = max(entry.started_at, waiter.arrived_at)
        return not uses_most_workers and self._clock() >= unserved_since + STARVING_SECONDS
