"""Starts a queued run above the pod's worker limit, and bounds the number of such *extra runs*.

`nested.py` asks for an extra run if the runs that use all workers seem to wait for a run in the queue.

Invariant: no extra run takes the pod more than `workers.maxExtraRuns` above its limit. The operator sets that number,
which is lower if memory is short. Nor does an extra run exceed the concurrency at which the agent is known to refuse
runs.

Example: a pod has 2 workers and may start 4 extra runs, so it has room for one while fewer than 6 runs are in flight.
If the agent is known to accept only 3 concurrent runs, it has room only while fewer than 3 are in flight.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, cast

from prometheus_client import Counter

from agentscaler_runtime import Runtime
from agentscaler_runtime.run_queue import Waiter

REFUSED_SECONDS: Final = 1800.0
"""How long no extra run starts after the agent has refused one. It is long, because each attempt can fail a run."""


@dataclass(eq=False, slots=True)
class Tracked:
    """The gate's record of one run. While the run waits, the queue carries it as `Admission.context`."""

    is_socket: bool = False
    """Whether the run is a WebSocket or a subscription, which uses a worker only while it is active."""
    is_extra: bool = False
    """Whether the gate has started the run above the worker limit."""
    timeout_factor: int = 1
    """The factor by which the gate multiplies the run's timeout.

    It is above 1 for an extra run. An agent with a fixed pool of threads may start that run only after the runs ahead
    of it. For example, the third run in a pod with 2 workers gets twice the timeout.
    """


class ExtraRuns:
    """The extra runs of one pod. `clock` is monotonic, in seconds."""

    def __init__(self, runtime: Runtime, clock: Callable[[], float]) -> None:
        self._runtime = runtime
        self._limiter = runtime.limiter
        self._clock = clock
        self._refused_at = -math.inf
        """When the agent last refused an extra run."""
        self._extra_sockets = 0
        """The WebSockets that have started as extra runs since a regular run last ended.

        An idle WebSocket releases its worker, but can become active at any time. It therefore still counts as an extra
        run.
        """
        self._extra_runs_total = Counter(
            "agent_extra_runs",
            "Runs that were started above the limit, because the runs in flight seemed to wait for them.",
            registry=runtime.metrics.registry,
        )

    def has_room(self, runs_in_flight: int, accepted_concurrency: float | None) -> bool:
        """Return whether one more run may start. `accepted_concurrency` is the agent's own limit, if it is known."""
        configured_bound = self._limiter.limit + self._runtime.settings.workers.max_extra_runs
        bound = min(configured_bound, accepted_concurrency or math.inf)
        is_below_bound = runs_in_flight + self._extra_sockets < bound
        return is_below_bound and self._clock() >= self._refused_at + REFUSED_SECONDS

    def start(self, waiter: Waiter, *, in_turn: bool) -> None:
        """Start a queued run now.

        The run later takes over a worker that has become free. With `in_turn`, older queued runs get such workers
        first.
        """
        run = cast("Tracked", waiter.admission.context)
        run.is_extra = True
        run.timeout_factor = 1 + self._limiter.running // self._limiter.limit
        self._extra_sockets += run.is_socket
        self._extra_runs_total.inc()
        self._limiter.start_early(waiter, in_turn=in_turn)

    def run_ended(self, run: Tracked, now: float, *, refused: bool) -> None:
        """Record the end of any run. `refused` says that the agent responded with 429 or 503."""
        if not run.is_extra:
            self._extra_sockets = 0
        elif refused:
            self._refused_at = now
