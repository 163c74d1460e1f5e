"""The state that all calls through the gate's egress proxy share, and what it says about the model providers.

To *hold* a call means that the proxy keeps the agent waiting and retries the call, instead of returning the provider's
error. A *target* is one model at one provider, with one credential and one operation. Each target has a circuit
breaker, which repeated server errors and timeouts *open*.

The rules for each call read this state. So does `provider_wait`, which keeps new runs (agent requests) in the queue
while their calls would only be held.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterator
from typing import Final

from cachetools import LRUCache

from agentscaler_gate.egress.early_failure import EarlyFailures
from agentscaler_gate.egress.failing_prompts import FailingPrompts
from agentscaler_gate.egress.hold.sdk_retries import SdkRetries
from agentscaler_gate.egress.hold.state import RequestState
from agentscaler_gate.egress.hold.target_health import TargetHealth
from agentscaler_gate.egress.hold_end import HoldEndLog
from agentscaler_gate.egress.rate_limit import CURRENT_SECONDS, RateLimits
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime import BreakerState, Runtime
from agentscaler_runtime.routes import MAX_ROUTES, Route
from agentscaler_runtime.target import Operation

EMBEDDINGS: Final = "/embeddings"
"""The suffix with which an entry of `neverHold` names only a provider's embedding calls, as in `openai/embeddings`."""
OVERLOAD_SECONDS: Final = 1.5
"""A rate limit counts as overloaded only if it has held a call for this long. After a briefer 429, runs still start."""
OVERLOAD_SHARE: Final = 0.25
"""An overloaded limit also refuses this share of new calls. Less happens by chance, or to one oversized prompt."""


class Holds:
    """The shared state of the holds of all calls.

    Args:
        runtime: Has the circuit breakers and the queue of runs.
        work: Knows which runs are open, and which have lost their clients.
        never_hold: The entries of `spec.gate.neverHold`. Each is a provider's name, and may end with `EMBEDDINGS`.

    Attributes:
        waiting: The requests that wait for their next attempt.
    """

    def __init__(self, runtime: Runtime, work: Work, never_hold: Collection[str] = ()) -> None:
        self.runtime = runtime
        self.work = work
        self.waiting: set[RequestState] = set()
        self.rate_limits = RateLimits()
        self.failing_prompts = FailingPrompts()
        self.sdk_retries = SdkRetries()
        self.end_log = HoldEndLog()
        self.early_failures = EarlyFailures()
        work.on_server_error = self.early_failures.run_failed
        self._never_hold = never_hold
        self._health_by_route: LRUCache[Route, TargetHealth] = LRUCache(MAX_ROUTES)

    @property
    def breaker_open_seconds(self) -> float:
        """The configured time for which a breaker stays open, before it becomes half-open and allows test calls."""
        return self.runtime.settings.circuit_breaker.wait_duration_in_open_state_seconds

    def allows_holds(self, provider: str, operation: Operation) -> bool:
        """Return whether calls of this operation to this provider may be held."""
        name = provider + EMBEDDINGS if operation is Operation.EMBEDDING else provider
        return provider not in self._never_hold and name not in self._never_hold

    def health(self, route: Route) -> TargetHealth:
        """Return the state of a target. Its `Route` is the runtime's record of it."""
        new = TargetHealth(route, self.allows_holds(route.provider, route.target.operation))
        return self._health_by_route.setdefault(route, new)

    def is_breaker_open(self, route: Route) -> bool:
        """Return whether a target's breaker is open or half-open, and a call has failed in `breaker_open_seconds`.

        A breaker stays half-open until a call tests it. Without the time limit, an old outage would delay new calls.
        """
        is_closed = route.circuit.state is BreakerState.CLOSED
        return not is_closed and time.monotonic() - route.failed_at < self.breaker_open_seconds

    # The following methods are those that `provider_wait` calls. They ignore the targets whose calls are never held,
    # because the agent handles the failures of those itself.

    def is_down(self) -> bool:
        """Return whether an open breaker would hold a call."""
        return any(self.is_breaker_open(health.route) for health in self._targets_with_holds())

    def is_throttled(self) -> bool:
        """Return whether a rate limit is overloaded, so that new runs would only take quota from the started ones."""
        return any(_waits_for_overloaded_limit(request) for request in self.waiting)

    def served_at(self) -> float:
        """Return when the latest successful call to a target that is now failing or throttled was sent.

        The result is infinity if no target is failing. A run that started after this time and succeeded cannot have
        needed a failing target.
        """
        recent_since = time.monotonic() - CURRENT_SECONDS
        failing_routes = (
            health.route
            for health in self._targets_with_holds()
            if health.failed_at > recent_since or self.is_breaker_open(health.route)
        )
        return max((route.worked_at for route in failing_routes), default=math.inf)

    def worked_at(self) -> float:
        """Return when the latest successful call to any target was sent."""
        return max((health.route.worked_at for health in self._targets_with_holds()), default=-math.inf)

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves."""
        return self.work.useful_wait_seconds()

    def _targets_with_holds(self) -> Iterator[TargetHealth]:
        return (health for health in self._health_by_route.values() if health.allows_holds)


def _waits_for_overloaded_limit(request: RequestState) -> bool:
    """Return whether a held request shows that a rate limit is overloaded."""
    now = time.monotonic()
    refuses_many_calls = request.kind.refused_share >= OVERLOAD_SHARE
    has_waited_long = request.last_status == 429 and now - request.throttled_since >= OVERLOAD_SECONDS
    # Starting fewer runs helps the started ones only if throttled calls do get through in the end.
    return refuses_many_calls and has_waited_long and request.kind.recovers(now)
