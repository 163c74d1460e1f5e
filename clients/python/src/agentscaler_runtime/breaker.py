"""The circuit breaker for upstream calls."""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TypeVar

from agentscaler_runtime.circuit import WINDOW_CALLS, BreakerState, Circuit
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.settings import CircuitBreakerSettings
from agentscaler_runtime.upstream import UpstreamErrorKind, classify_error

_TRIAL_KEPT_SECONDS = 30.0  # a minimum, because a run may do other work before its first call

T = TypeVar("T")


@dataclass(eq=False)
class Reservation:
    """A trial call reserved for a run that was admitted while the breaker was half-open. Its first call uses it.

    Attributes:
        epoch: The half-open period that the reservation belongs to.
        made_at: Time of the reservation on the breaker's clock, in seconds.
        used: Whether the call has started or the reservation was released.
        answered: Whether the run's last conclusive call succeeded. If so, the run may make further calls.
    """

    epoch: int
    made_at: float
    used: bool = False
    answered: bool = False


# A run and the tasks that it starts share its reservation.
reservation_of_run: ContextVar[Reservation | None] = ContextVar("reservation_of_run", default=None)


class CircuitBreaker(Circuit):
    """A circuit breaker that reserves a trial call for each run that it admits while half-open.

    Status 429 counts as a failure, because the remedy for rate limiting is the same as for an outage. Inconclusive
    results, such as a canceled call or status 400, count as neither success nor failure.

    This class is not thread-safe. Use it from one event loop.

    Args:
        settings: Thresholds and durations.
        metrics: Receives the calls, the errors and the state.
        classify: Returns the kind of an upstream failure, or None if the exception is not the upstream's fault.
        window_calls: Maximum number of recent calls in the sliding window.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self,
        settings: CircuitBreakerSettings,
        metrics: Metrics,
        *,
        classify: Callable[[Exception], UpstreamErrorKind | None] = classify_error,
        window_calls: int = WINDOW_CALLS,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(settings, window_calls=window_calls, clock=clock)
        self._metrics = metrics
        self._classify = classify
        self._reservations: deque[Reservation] = deque()  # for this half-open period, oldest first
        metrics.follow(metrics.breaker_state, lambda: self.state)

    def check(self) -> None:
        """Check that a new run could make calls now.

        Raises:
            CircuitOpenError: The breaker would reject the calls.
        """
        if self.state is BreakerState.HALF_OPEN:
            self._lapse_reservations()
        super().check()

    def reserve(self) -> Reservation | None:
        """Call `check` and, if half-open, reserve a trial call, so that no more runs start than can make a call.

        Raises:
            CircuitOpenError: The breaker would reject the call.
        """
        self.check()
        if self._state is not BreakerState.HALF_OPEN:
            return None
        self._trials_taken += 1
        self._reservations.append(Reservation(self._epoch, self._clock()))
        return self._reservations[-1]

    def cancel_reservation(self, reservation: Reservation | None) -> None:
        """Release a trial call that the run did not use."""
        if reservation is not None and not reservation.used:
            reservation.used = True
            self.give_back(reservation.epoch)

    async def call(self, func: Callable[[], Awaitable[T]]) -> T:
        """Make one upstream call, unless the breaker rejects it.

        Args:
            func: The call. Put any timeout inside it, because a timeout around this method looks like a cancellation.

        Raises:
            CircuitOpenError: The call was rejected and not sent.
        """
        epoch = self._take_call()
        try:
            result = await func()
        except Exception as error:
            kind = None
            try:
                kind = self._classify(error)
            finally:  # even if `classify` raises, or the unfinished trial would keep the breaker half-open
                self._ended(epoch, kind, succeeded=False)
            raise
        except BaseException:
            self.give_back(epoch)  # a cancellation is not an upstream failure
            raise
        self._ended(epoch, None, succeeded=True)
        return result

    def _take_call(self) -> int:
        reservation = reservation_of_run.get()
        if reservation is not None and reservation.epoch != self._epoch:
            reservation = None  # it belongs to an earlier half-open period
        if reservation is not None and not reservation.used:
            reservation.used = True
            return self._epoch
        # A run whose trial succeeded may exceed the permitted calls. Otherwise its partial work would be lost.
        if reservation is None or not reservation.answered:
            self.check()
        return self._begin()

    def _ended(self, epoch: int, kind: UpstreamErrorKind | None, *, succeeded: bool) -> None:
        if kind is None and not succeeded:
            self.give_back(epoch)
            return
        reservation = reservation_of_run.get()
        if reservation is not None:
            reservation.answered = succeeded
        self._metrics.upstream_calls.labels("success" if succeeded else "failure").inc()
        if kind is not None:
            self._metrics.upstream_errors.labels(kind.value).inc()
        self.learn(epoch, succeeded=succeeded)

    def _lapse_reservations(self) -> None:
        # A run that is busy with other work must not block all other runs.
        kept_seconds = max(_TRIAL_KEPT_SECONDS, self._settings.wait_duration_in_open_state_seconds)
        lapsed_until = self._clock() - kept_seconds
        while self._reservations and self._reservations[0].made_at <= lapsed_until:
            self.cancel_reservation(self._reservations.popleft())

    def _enter(self, state: BreakerState) -> None:
        super()._enter(state)
        self._reservations.clear()
