"""A model provider with its own circuit breaker."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

from agentscaler_runtime.calls import Calls
from agentscaler_runtime.circuit import BreakerState, Circuit
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.upstream import UpstreamErrorKind, kind_of_status

HOLD_SECONDS: Final = 60.0
_LATELY_SECONDS: Final = 60.0
_SLOW_SECONDS: Final = 5.0
"""A trial call without a response after this time may just be long, so it stops blocking other trial calls."""
_PAUSE_SECONDS: Final = (0.5, 1.0, 2.0)
_AWAY: Final = frozenset({502, 503, 504, 529})
"""Statuses that indicate a provider outage. 500 may concern only one call. 529 is Anthropic's "overloaded"."""


class Call:
    """One admitted call.

    Attributes:
        outcome: "success", the `UpstreamErrorKind` of the failure, or None if the call was inconclusive.
        gave_way: Whether the call has released its trial slot in a half-open breaker.
    """

    def __init__(self, learn: Callable[[bool], None]) -> None:
        self.outcome: str | None = None
        self.gave_way = False
        self._learn = learn
        self._answered = False

    def answered(self, status: int) -> None:
        """Report the HTTP status, for clients that do not raise on errors. Call this as soon as the headers arrive.

        The breaker records the status immediately, because a stream can last minutes while other calls wait for the
        result.
        """
        self._answered = True
        if status < 400:
            self._take_note("success")
        else:
            self.failed(kind_of_status(status))

    def failed(self, kind: UpstreamErrorKind | None) -> None:
        """Report a failure. None means that the failure is not the provider's fault."""
        if kind is not None:
            self._take_note(kind.value)

    def went_well(self) -> None:
        """Report that the call ended without an exception."""
        if not self._answered:
            self._take_note("success")

    def _take_note(self, outcome: str) -> None:
        if outcome != self.outcome:
            self.outcome = outcome
            self._learn(outcome == "success")


class Provider:
    """A model provider with its own circuit breaker. Create it with `Runtime.provider`.

    Args:
        name: Name of the provider.
        circuit: The provider's circuit breaker.
        calls: The concurrency limit that all providers share.
        metrics: Receives the calls and errors.
        classify: Returns the kind of a failure, or None if the exception is not the provider's fault.
        runs: Returns the number of runs in flight.
    """

    def __init__(
        self,
        name: str,
        circuit: Circuit,
        calls: Calls,
        metrics: Metrics,
        *,
        classify: Callable[[Exception], UpstreamErrorKind | None],
        runs: Callable[[], int],
    ) -> None:
        self.name = name
        self._circuit = circuit
        self._calls = calls
        self._metrics = metrics
        self._classify = classify
        self._runs = runs
        self._used_at = -_LATELY_SECONDS

    @property
    def state(self) -> BreakerState:
        """The state of the provider's circuit breaker."""
        return self._circuit.state

    @property
    def held(self) -> int:
        """The number of calls that are waiting for the breaker or for the concurrency limit."""
        return self._calls.waiting(self._circuit)

    @asynccontextmanager
    async def call(self, *, hold_seconds: float = HOLD_SECONDS) -> AsyncIterator[Call]:
        """Make one call, which lasts until the block exits. An exception from the block is classified as its failure.

        The call waits while the breaker is open, so that a short outage does not fail a long run. It also waits while
        the limit on concurrent calls in `tuning.json` is reached.

        Args:
            hold_seconds: Maximum wait for an open breaker.

        Raises:
            CircuitOpenError: The breaker stayed open for longer. The call was not sent.
        """
        self._note_use()
        epoch = await self._calls.begin(self._circuit, hold_seconds)
        self._note_use()
        call = Call(lambda succeeded: self._learn(epoch, succeeded))
        slow = asyncio.get_running_loop().call_later(_SLOW_SECONDS, self._try_another, epoch, call)
        try:
            yield call
            call.went_well()
        except Exception as error:
            call.failed(self._classify(error))
            raise
        finally:
            slow.cancel()
            if call.outcome is None:
                if not call.gave_way:
                    self._circuit.give_back(epoch)
            else:
                self._metrics.upstream_calls.labels("success" if call.outcome == "success" else "failure").inc()
            if call.outcome not in (None, "success"):
                self._metrics.upstream_errors.labels(call.outcome).inc()
            self._calls.end()

    def pause_seconds(self, attempt: int, status: int | None, headers: Mapping[str, str]) -> float | None:
        """Return the delay before a failed call is retried, or None if the client should get the failure.

        SDKs make three attempts within seconds, so a longer outage would fail the run. Retrying for them preserves
        their attempts. Retry only if the client is still waiting and has received no part of the response. Status 429
        always goes to the client, because it says when to retry.

        Args:
            attempt: Number of earlier failures of this call.
            status: Status of the response, or None if the connection failed.
            headers: Headers of the response.
        """
        away = status is None or status in _AWAY or (status >= 500 and self.state is not BreakerState.CLOSED)
        if not away or headers.get("x-should-retry") == "false":
            return None
        told = headers.get("Retry-After", "")
        return float(told if told.isdecimal() else 0) or _PAUSE_SECONDS[min(attempt, len(_PAUSE_SECONDS) - 1)]

    def check(self) -> None:
        """Check that a new run would not have to wait for this provider, if runs have used it recently.

        Raises:
            CircuitOpenError: The run would have to wait.
        """
        if time.monotonic() - self._used_at < _LATELY_SECONDS:
            self._circuit.check()

    def _try_another(self, epoch: int, call: Call) -> None:
        """Release the trial slot of a call that has no response yet."""
        if call.outcome is None:
            call.gave_way = True
            self._circuit.give_back(epoch)

    def _learn(self, epoch: int, succeeded: bool) -> None:
        self._circuit.learn(epoch, succeeded=succeeded)
        self._calls.pump()

    def _note_use(self) -> None:
        if self._runs() > 0:
            self._used_at = time.monotonic()
