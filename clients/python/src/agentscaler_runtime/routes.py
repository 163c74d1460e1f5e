"""The health of each model and credential in use, and what it implies for held calls and new runs."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from agentscaler_runtime.circuit import BreakerState, Circuit
from agentscaler_runtime.deadline import Deadline
from agentscaler_runtime.errors import CircuitOpenError
from agentscaler_runtime.settings import CircuitBreakerSettings
from agentscaler_runtime.target import Operation, Target

MAX_ROUTES: Final = 256
"""Maximum number of routes, in addition to one overflow route per provider."""
OUTAGE_CALLS: Final = 3
"""Number of different calls that must fail, with no success in between, to indicate an outage."""
OTHER_MODEL_SECONDS: Final = 2.0
"""How long a route's failure is hidden from clients if another model works with the same provider and credential."""
OTHER_ACCOUNT_SECONDS: Final = 20.0
"""The same, if only another provider or credential works. It is longer, because a fallback to that is less likely."""
SHORT_HOLD_SECONDS: Final = 10.0
"""Maximum hold time of a call whose failure seems limited to its model or to the call itself."""
_IN_USE_SECONDS: Final = 60.0
_EXPIRY_SECONDS: Final = 600.0


class Fallback(Enum):
    """Why the client of a failing call gets the chance to fall back."""

    OTHER_CALLS_WORK = "Other calls to the same model succeed."
    OTHER_MODEL_WORKS = "Another model works with the same credential, so the agent can fall back."
    OTHER_ACCOUNT_WORKS = "Another provider or credential works, so the agent can fall back."
    MODEL_OVERLOADED = "Only this model is known to be overloaded, so the agent can fall back."


@dataclass(slots=True)
class CallHistory:
    """What the attempts of one call share, so that the call counts once.

    Attributes:
        counted: Whether an earlier attempt has failed. Set it if the client says that the request is a retry.
        failed_trial: Whether the call has failed as a trial call.
        arrived_at: Time of the call's arrival on the monotonic clock.
        failed_at: Time of the call's first failure.
        release_at: The latest time at which the client gets the provider's own response, even from an open breaker.
        counts_rate_limits: Whether status 429 counts against the breaker. Clear it if the caller handles rate limits.
        is_paced: Whether the caller paces the probes of an open breaker itself. The call then never waits for the
            breaker, each attempt can be a trial, and a success closes the breaker.
        runs: The most runs from which the target's latest failures can come. No more failed calls than that count.
    """

    counted: bool = False
    failed_trial: bool = False
    arrived_at: float = field(default_factory=time.monotonic)
    failed_at: float = math.inf
    release_at: float = math.inf
    counts_rate_limits: bool = True
    is_paced: bool = False
    runs: float = math.inf


@dataclass(eq=False, slots=True)
class Route:
    """One target at one provider, with its circuit breaker. Times are on the monotonic clock.

    Attributes:
        provider: Name of the provider.
        target: The model, credential and operation.
        circuit: The circuit breaker.
        calls: Number of calls that are waiting or in progress.
        called_at: When a call last used the route.
        used_by_run_at: When a call last used the route while a run was in flight.
        worked_at: When the latest successful call was sent. A slow response says nothing about the time since then.
        failed_at: Time of the latest failure.
        failing_since: Time of the first failure since the route was last healthy, or None if it is healthy.
        failed_calls: Number of different calls that have failed since the last success.
        last_status: Status of the latest failure, or None if there was no response or a call has succeeded since.
    """

    provider: str
    target: Target
    circuit: Circuit
    calls: int = 0
    called_at: float = -math.inf
    used_by_run_at: float = -math.inf
    worked_at: float = -math.inf
    failed_at: float = -math.inf
    failing_since: float | None = None
    failed_calls: int = 0
    last_status: int | None = None

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Count a call as waiting or in progress."""
        self.calls += 1
        try:
            yield
        finally:
            self.calls -= 1
            self.called_at = time.monotonic()

    def record_success(self, epoch: int | None, sent_at: float, *, closes: bool = False) -> None:
        """Record a successful attempt. `epoch` is None if the attempt bypassed the breaker."""
        if epoch is None:
            self.circuit.end_open_period()
        else:
            self.circuit.learn(epoch, succeeded=True)
        self.worked_at = max(self.worked_at, sent_at)
        if self.failing_since is None or sent_at >= self.failing_since:
            self.failed_calls, self.last_status = 0, None
            if closes:
                self.circuit.close()
            if self.circuit.state is BreakerState.CLOSED:
                self.failing_since = None

    def record_failure(self, epoch: int | None, history: CallHistory, status: int | None, *, refused: bool) -> bool:
        """Record a failed attempt, and return whether the breaker counted it.

        A call counts once in the sliding window and once as a trial, so it cannot open the breaker or keep it open.
        There is one exception. In an outage, held calls occupy all workers, so too few new calls arrive to fill the
        window. Refusals therefore count again while the provider refuses several different calls and serves none.

        Args:
            epoch: The breaker's epoch at the start of the attempt, or None if the attempt bypassed the breaker.
            history: The earlier attempts of the call.
            status: Status of the response, or None if there was none.
            refused: Whether the provider refused the attempt without processing it.
        """
        self.failed_at, self.last_status = time.monotonic(), status
        if self.failing_since is None:
            self.failing_since = self.failed_at
        history.counted |= self.failed_calls >= history.runs
        self.failed_calls += not history.counted
        if self.circuit.state is BreakerState.HALF_OPEN:
            counts, history.failed_trial = history.is_paced or not history.failed_trial, True
        else:
            counts = not history.counted or (refused and self.failed_calls >= OUTAGE_CALLS)
        history.counted, history.failed_at = True, min(history.failed_at, self.failed_at)
        if epoch is None or not counts:
            return False
        self.circuit.learn(epoch, succeeded=False)
        return True


class Routes:
    """The routes of all providers. This class is not thread-safe.

    Args:
        new_circuit: Creates the circuit breaker of a new route.
    """

    def __init__(self, new_circuit: Callable[[], Circuit]) -> None:
        self._new_circuit = new_circuit
        self._routes: dict[tuple[str, Target], Route] = {}

    def __iter__(self) -> Iterator[Route]:
        return iter(list(self._routes.values()))  # a copy, because a metrics server may read from another thread

    def get(self, provider: str, target: Target) -> Route:
        """Return the route to a target. If all routes are busy, further targets of a provider share one route."""
        if (provider, target) not in self._routes and len(self._routes) >= MAX_ROUTES:
            idle = min((each for each in self if not each.calls), key=lambda each: each.called_at, default=None)
            if idle is None:
                target = Target()
            else:
                del self._routes[idle.provider, idle.target]
        if (provider, target) not in self._routes:
            self._routes[provider, target] = Route(provider, target, self._new_circuit(), called_at=time.monotonic())
        return self._routes[provider, target]

    def expire(self) -> None:
        """Remove unused routes. Otherwise the breaker of a rotated credential would stay half-open forever."""
        unused_since = time.monotonic() - _EXPIRY_SECONDS
        for each in self:
            if not each.calls and each.called_at < unused_since and each.circuit.state is not BreakerState.OPEN:
                del self._routes[each.provider, each.target]

    def retune(self, settings: CircuitBreakerSettings) -> None:
        """Apply new thresholds and durations to all breakers."""
        for each in self:
            each.circuit.retune(settings)

    def worst_state(self, provider: str | None = None) -> BreakerState:
        """Return the worst state among the breakers of one provider, or of all providers."""
        states = (each.circuit.state for each in self if provider in (None, each.provider))
        return max(states, default=BreakerState.CLOSED)

    def check(self, provider: str | None = None) -> None:
        """Check that a new run could use at least one of the routes that runs have used recently.

        Raises:
            CircuitOpenError: The breakers of all these routes would hold its calls.
        """
        now = time.monotonic()
        routes = [each for each in self if provider in (None, each.provider)]
        in_use = [each for each in routes if now - each.used_by_run_at < _IN_USE_SECONDS]
        if all(each.last_status == 429 for each in in_use):
            # A rate limit says nothing about other credentials and models, even if they are rarely used.
            in_use = [each for each in routes if now - each.used_by_run_at < _EXPIRY_SECONDS] if in_use else []
        waits = []
        for each in in_use:
            try:
                each.circuit.check()
            except CircuitOpenError as error:
                waits.append(error.retry_after_seconds)
            else:
                return
        if waits:
            raise CircuitOpenError(min(waits))

    def hold_limit_seconds(self, route: Route, history: CallHistory) -> float:
        """Return how much longer a call may be held before its client gets the chance to fall back.

        The result can be infinite if the whole provider seems to be down and nothing else is known to work.
        """
        deadlines = (each.at for each in self.fallback_deadlines(route, history))
        return min((history.release_at, *deadlines)) - time.monotonic()

    def fallback_deadlines(self, route: Route, history: CallHistory) -> Iterator[Deadline]:
        """Yield a deadline for each sign that the failure of a call is not an outage of everything."""
        if route.worked_at > history.failed_at and route.circuit.state is BreakerState.CLOSED:
            yield Deadline(history.failed_at + SHORT_HOLD_SECONDS, Fallback.OTHER_CALLS_WORK)
        since, target = route.failing_since, route.target
        if since is None or target.operation is Operation.OTHER:
            return
        others_fail = False
        for other in self:
            if other is route or other.target.operation is not target.operation:
                continue
            same_provider = other.provider == route.provider
            if other.worked_at > max(since, other.failed_at):
                if same_provider and other.target.credential == target.credential:
                    yield Deadline(since + OTHER_MODEL_SECONDS, Fallback.OTHER_MODEL_WORKS)
                else:
                    yield Deadline(since + OTHER_ACCOUNT_SECONDS, Fallback.OTHER_ACCOUNT_WORKS)
            elif same_provider and other.target.model != target.model and other.failed_at > since:
                others_fail = True
        # Overload usually affects one model. A fallback model is not called, and so not seen, until this one fails.
        if route.last_status == 529 and target.model and not others_fail:
            yield Deadline(history.arrived_at + SHORT_HOLD_SECONDS, Fallback.MODEL_OVERLOADED)
