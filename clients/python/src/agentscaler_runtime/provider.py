"""A model provider, with one circuit breaker for each model and credential."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from typing import Final

from agentscaler_runtime.calls import Calls
from agentscaler_runtime.circuit import BreakerState
from agentscaler_runtime.deadline import Deadline
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.routes import CallHistory, Route, Routes
from agentscaler_runtime.target import Target
from agentscaler_runtime.upstream import (
    NOT_PROCESSED,
    UpstreamErrorKind,
    is_out_of_quota,
    kind_of_status,
    retry_after_seconds,
)

HOLD_SECONDS: Final = 60.0
_NEXT_CALL_SECONDS: Final = 2.0
"""The time that a waiting call may need to read its request and take the place of one that has ended."""
_SLOW_SECONDS: Final = 5.0
"""A trial call without a response after this time may just be long, so it stops blocking other trial calls."""
_PAUSE_SECONDS: Final = (0.5, 1.0, 2.0)
_WHOLE_PROVIDER: Final = Target()


class Call:
    """One admitted attempt of a call.

    Attributes:
        outcome: "success", the `UpstreamErrorKind` of the failure, or None if the call was inconclusive.
        gave_way: Whether the call has released its trial slot in a half-open breaker.
        status: The reported HTTP status, if any.
        refused: Whether the provider certainly did not process the call.
    """

    def __init__(self, learn: Callable[[bool], None]) -> None:
        self.outcome: str | None = None
        self.gave_way = False
        self.status: int | None = None
        self.refused = False
        self._learn = learn

    def answered(self, status: int, body: bytes = b"") -> None:
        """Report the HTTP status, for clients that do not raise on errors. Call this as soon as the headers arrive.

        The breaker records the status immediately, because a stream can last minutes while other calls wait for the
        result.

        Args:
            status: Status of the response.
            body: The beginning of a 429 response. An exhausted quota is not a failure, because waiting does not help.
        """
        self.status = status
        self.refused = status == 429 or status in NOT_PROCESSED
        if status < 400:
            self._record("success")
        elif not (status == 429 and is_out_of_quota(body)):
            self.failed(kind_of_status(status))

    def failed(self, kind: UpstreamErrorKind | None) -> None:
        """Report a failure. None means that the failure is not the provider's fault."""
        if kind is not None:
            self._record(kind.value)

    def went_well(self) -> None:
        """Report that the call ended without an exception."""
        if self.status is None:
            self._record("success")

    def _record(self, outcome: str) -> None:
        if outcome != self.outcome:
            self.outcome = outcome
            self._learn(outcome == "success")


class Provider:
    """A model provider, with one circuit breaker for each target. Create it with `Runtime.provider`.

    Args:
        name: Name of the provider.
        routes: The circuit breakers of all providers.
        calls: The concurrency limit that all providers share.
        metrics: Receives the calls and errors.
        classify: Returns the kind of a failure, or None if the exception is not the provider's fault.
        runs: Returns the number of runs in flight.
    """

    def __init__(
        self,
        name: str,
        routes: Routes,
        calls: Calls,
        metrics: Metrics,
        *,
        classify: Callable[[Exception], UpstreamErrorKind | None],
        runs: Callable[[], int],
    ) -> None:
        self.name = name
        self._routes = routes
        self._calls = calls
        self._metrics = metrics
        self._classify = classify
        self._runs = runs
        self._held = 0

    @property
    def state(self) -> BreakerState:
        """The worst state among the provider's circuit breakers."""
        return self._routes.worst_state(self.name)

    @property
    def is_failing(self) -> bool:
        """Whether calls are in progress, or have just ended, for a target whose latest attempts have failed."""
        failing = (each for each in self._routes if each.provider == self.name and each.failing_since is not None)
        return any(each.calls or time.monotonic() - each.called_at < _NEXT_CALL_SECONDS for each in failing)

    @property
    def held(self) -> int:
        """The number of calls that are waiting for a breaker or for the concurrency limit."""
        return self._held

    @asynccontextmanager
    async def call(
        self,
        *,
        hold_seconds: float = HOLD_SECONDS,
        target: Target = _WHOLE_PROVIDER,
        history: CallHistory | None = None,
    ) -> AsyncIterator[Call]:
        """Make one call, which lasts until the block exits. An exception from the block is classified as its failure.

        The call waits while its breaker is open, so that a short outage does not fail a long run. If its client could
        fall back to another model, it is sent despite the breaker, so that the client sees the provider's response. It
        also waits while the limit on concurrent calls in `tuning.json` is reached.

        Args:
            hold_seconds: Maximum wait for an open breaker.
            target: Selects the breaker. Calls without a target share one.
            history: Pass the same object for all attempts of one call, so that the call counts once.

        Raises:
            CircuitOpenError: The breaker stayed open for longer. The call was not sent.
        """
        route = self._routes.get(self.name, target)
        earlier = history or CallHistory()
        with route.in_use():
            epoch = await self._admit(route, earlier, hold_seconds)
            try:
                async with self._attempt(route, earlier, epoch) as call:
                    yield call
            finally:
                self._calls.end()

    @contextmanager
    def without_slot(self) -> Iterator[None]:
        """Inside `call`, release the call's slot in the concurrency limit, because it only keeps a connection open."""
        self._calls.end()
        try:
            yield
        finally:
            self._calls.occupy()

    @contextmanager
    def with_slot(self) -> Iterator[None]:
        """Count work that the provider has already begun against the concurrency limit."""
        self._calls.occupy()
        try:
            yield
        finally:
            self._calls.end()

    def pause_seconds(
        self, attempt: int, status: int | None, headers: Mapping[str, str], *, target: Target = _WHOLE_PROVIDER
    ) -> float | None:
        """Return the delay before a failed call is retried, or None if the client should get the failure.

        SDKs make three attempts within seconds, so a longer outage would fail the run. Retrying for them preserves
        their attempts. Retry only if the client is still waiting and has received no part of the response. Status 429
        always goes to the client, because it says when to retry. After a 5xx other than 503 and 529, the provider may
        have processed the call, so a delay is returned only if the breaker has detected an outage.

        Args:
            attempt: Number of earlier failures of this call.
            status: Status of the response, or None if no connection could be opened.
            headers: Headers of the response.
            target: The target of the call.
        """
        refused = status is None or status in NOT_PROCESSED
        if not refused and (status or 0) < 500:
            return None
        if not refused and self._routes.get(self.name, target).circuit.state is BreakerState.CLOSED:
            return None
        if headers.get("x-should-retry") == "false":
            return None
        return max(retry_after_seconds(headers), _PAUSE_SECONDS[min(attempt, len(_PAUSE_SECONDS) - 1)])

    async def pause(self, seconds: float, *, target: Target = _WHOLE_PROVIDER) -> None:
        """Wait between two attempts of a call. The call stays in progress for `is_failing`."""
        with self._routes.get(self.name, target).in_use():
            await asyncio.sleep(seconds)

    def hold_limit_seconds(self, target: Target, history: CallHistory) -> float:
        """Return how much longer a call may be held before its client gets the chance to fall back, or infinity."""
        return self._routes.hold_limit_seconds(self._routes.get(self.name, target), history)

    def fallback_deadlines(self, target: Target, history: CallHistory) -> Iterator[Deadline]:
        """Return the named deadlines behind `hold_limit_seconds`, without the caller's own `release_at`."""
        return self._routes.fallback_deadlines(self._routes.get(self.name, target), history)

    def route(self, target: Target) -> Route:
        """Return the health and the circuit breaker of a target."""
        return self._routes.get(self.name, target)

    def last_status(self, target: Target) -> int | None:
        """Return the status of the target's latest failure, unless a call has succeeded since."""
        return self._routes.get(self.name, target).last_status

    def check(self) -> None:
        """Check that at least one target of this provider is available, among those that runs have used recently.

        Raises:
            CircuitOpenError: A new run would have to wait for each of them.
        """
        self._routes.check(self.name)

    async def _admit(self, route: Route, history: CallHistory, hold_seconds: float) -> int | None:
        self._note_use(route)
        self._held += 1
        try:
            epoch = await self._calls.begin(
                route.circuit,
                hold_seconds,
                may_bypass=lambda: history.is_paced or self._routes.hold_limit_seconds(route, history) <= 0,
            )
        finally:
            self._held -= 1
        self._note_use(route)
        return epoch

    @asynccontextmanager
    async def _attempt(self, route: Route, history: CallHistory, epoch: int | None) -> AsyncIterator[Call]:
        sent_at = time.monotonic()
        counted = False

        def learn(succeeded: bool) -> None:
            nonlocal counted
            if succeeded:
                route.record_success(epoch, sent_at, closes=history.is_paced)
                counted = True
            elif call.status != 429 or history.counts_rate_limits:
                counted |= route.record_failure(epoch, history, call.status, refused=call.refused)
            self._calls.pump()

        def release_trial_slot() -> None:
            if epoch is not None and not counted and not call.gave_way:
                call.gave_way = True
                route.circuit.give_back(epoch)

        call = Call(learn)
        slow = asyncio.get_running_loop().call_later(_SLOW_SECONDS, release_trial_slot)
        try:
            yield call
            call.went_well()
        except Exception as error:
            call.failed(self._classify(error))
            raise
        finally:
            slow.cancel()
            release_trial_slot()
            if call.outcome is not None:
                self._metrics.upstream_calls.labels("success" if call.outcome == "success" else "failure").inc()
            if call.outcome not in (None, "success"):
                self._metrics.upstream_errors.labels(call.outcome).inc()

    def _note_use(self, route: Route) -> None:
        route.called_at = time.monotonic()
        if self._runs() > 0:
            route.used_by_run_at = route.called_at
