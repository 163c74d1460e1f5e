"""Which provider calls are held, and for how long.

A held call waits for its turn, which `retry_budget` gives it. Each rule that limits the hold yields a named deadline.
`Hold._deadline` takes the earliest, and `Hold._end` logs the name.
"""

from __future__ import annotations

import asyncio
import math
import random
import time
import zlib
from collections.abc import Collection, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from aiohttp import web
from cachetools import LRUCache, TTLCache

from agentscaler_gate.egress.body import Body
from agentscaler_gate.egress.call_timeout import SDK_READ_SECONDS, CallTimeout
from agentscaler_gate.egress.early_failure import EarlyFailures
from agentscaler_gate.egress.failing_prompts import AMBIGUOUS_STATUSES, Cures, FailingPrompts
from agentscaler_gate.egress.hold_end import HoldEnd, HoldEndLog
from agentscaler_gate.egress.rate_limit import CURRENT_SECONDS, OVERLOAD_SHARE, STUCK_SECONDS, RateLimits
from agentscaler_gate.egress.repeatable import is_repeatable
from agentscaler_gate.egress.retry_budget import BLIP_SECONDS, FREE_RETRIES, MAX_PROBE_SECONDS, RetryBudget, Turn
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime import BreakerState, Provider, Runtime
from agentscaler_runtime.deadline import Deadline, earliest
from agentscaler_runtime.routes import MAX_ROUTES, CallHistory, Route
from agentscaler_runtime.target import Operation, Target
from agentscaler_runtime.upstream import client_retries

EMBEDDINGS: Final = "/embeddings"
"""The suffix with which a provider's name stands only for its embedding calls."""
MAX_OVERTAKEN: Final = 6
"""A request that fails this often while other calls succeed has a fault of its own."""
REFUSAL_SECONDS: Final = 2.0
"""A server error that comes later after the upload may have followed the work."""
HANG_SECONDS: Final = 4.5
"""While failures take this long, an open breaker answers the calls that are not held."""
SHORT_TIMEOUT_SECONDS: Final = 15.0
"""A client that waits no longer than this gets its timeout, which no quick answer can imitate."""
PROBES_PER_OPEN_PERIOD: Final = 10
CURED_SECONDS: Final = 120.0
"""For this long after a retry has cured a 500 or 502, the target counts as being in a partial outage."""
_SPACING_SECONDS: Final = 4.0
"""Delay of a client's first retry after it has got a 502 or 504. Later ones wait twice that."""
_POLL_SECONDS: Final = 0.25
_ANSWER_DECAY: Final = 0.9


class _Step(Enum):
    """What happens to a waiting call."""

    WAIT = auto()
    SEND = auto()
    REFUSE = auto()
    """The client gets the last 429, or the gate's own error."""


@dataclass(slots=True)
class _Health:
    """One target.

    Attributes:
        runs_before: The runs that had ended when its failures began.
        failed_in: The duration of the latest failed attempt.
        hang_seconds: The longest timeout with which a call would wait in vain as that one did, or 0 if it was quick.
        is_silent: Whether that attempt ended without a status.
        answer_seconds: The longest time that a recent success took to begin its response.
        cures: The successes of calls that had got a 500 or 502.
    """

    route: Route
    holds: bool
    budget: RetryBudget = field(default_factory=RetryBudget)
    runs_before: int = 0
    failed_at: float = -math.inf
    failed_in: float = 0.0
    hang_seconds: float = 0.0
    is_silent: bool = False
    answer_seconds: float = 0.0
    cures: Cures = field(default_factory=Cures)


@dataclass(slots=True)
class _Call:
    """What an SDK's attempts of one call share.

    Attributes:
        spent_by: Why its hold is over, if it is. Further attempts are sent as without a gate.
        futile_by: Why only the hold could save its run, whose client leaves and may send the run again.
        fails_with_others: Whether it has failed beside a failing call of another run.
    """

    arrived_at: float
    spent_by: Enum | None = None
    futile_by: HoldEnd | None = None
    held_seconds: float = 0.0
    fails_with_others: bool = False


class Holds:
    """What all held calls share.

    Args:
        runtime: Has the circuit breakers and the queue.
        work: Knows the runs.
        never: The providers whose calls are not held. A name may end with `EMBEDDINGS`.
    """

    def __init__(self, runtime: Runtime, work: Work, never: Collection[str] = ()) -> None:
        self.runtime, self.work, self._never = runtime, work, never
        self.limits, self.early_failures, self.ends = RateLimits(), EarlyFailures(), HoldEndLog()
        work.on_server_error = self.early_failures.run_failed
        self.waiting: set[Hold] = set()
        self.returned: TTLCache[Hashable, list[tuple[int, float]]] = TTLCache(2_000, 60)
        """The number of failures, and the time of the first, of each call whose client has just got a 429. Several
        runs can send the same prompt, and the retry of each must be held."""
        self.calls: TTLCache[Hashable, _Call] = TTLCache(2_000, 120)
        """The calls that have failed, by their identity and the number of the SDK's next retry."""
        self.failing_prompts = FailingPrompts()
        self._targets: LRUCache[Route, _Health] = LRUCache(MAX_ROUTES)

    def applies(self, provider: str, operation: Operation) -> bool:
        """Return whether such calls may be held."""
        name = provider + EMBEDDINGS if operation is Operation.EMBEDDING else provider
        return provider not in self._never and name not in self._never

    def health(self, route: Route) -> _Health:
        """Return the state of a target."""
        return self._targets.setdefault(route, _Health(route, self.applies(route.provider, route.target.operation)))

    def is_open(self, route: Route) -> bool:
        """Return whether a breaker acts. One that no call has tested for its open duration does not."""
        seconds = self.runtime.settings.circuit_breaker.wait_duration_in_open_state_seconds
        return route.circuit.state is not BreakerState.CLOSED and time.monotonic() - route.failed_at < seconds

    def is_down(self) -> bool:
        """Return whether an open breaker would hold a call."""
        return any(each.holds and self.is_open(each.route) for each in self._targets.values())

    def is_throttled(self) -> bool:
        """Return whether new runs would only take quota from the started ones."""
        return any(each.is_stuck for each in self.waiting)

    def served_at(self) -> float:
        """Return when a failing or throttled target was last sent a call that succeeded. Infinity if there is none."""
        since = time.monotonic() - CURRENT_SECONDS
        held = (each for each in self._targets.values() if each.holds)
        times = (each.route.worked_at for each in held if each.failed_at > since or self.is_open(each.route))
        return max(times, default=math.inf)

    def worked_at(self) -> float:
        """Return when any target whose calls are held was last sent a call that succeeded."""
        return max((each.route.worked_at for each in self._targets.values() if each.holds), default=-math.inf)

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves."""
        return self.work.useful_wait_seconds()


class Hold:
    """Decides when each attempt of one request is sent.

    Attributes:
        applies: Whether the call may be held at all.
        is_repeatable: Whether the call may be held and creates nothing, so that it can be sent twice.
        history: What the circuit breaker knows about the call.
        health: The state of its target.
        call: What it shares with the SDK's other attempts.
        has_waited: Whether the request has been held.
    """

    def __init__(
        self,
        holds: Holds,
        request: web.BaseRequest,
        body: Body,
        provider: Provider,
        *,
        target: Target,
        timeout: CallTimeout,
    ) -> None:
        now, retries = time.monotonic(), client_retries(request.headers)
        self._holds, self.body, self.provider, self.target, self.timeout = holds, body, provider, target, timeout
        self.request, self._route = request, provider.route(target)
        self.health = holds.health(self._route)
        self.applies = self.health.holds
        self.is_repeatable = self.applies and is_repeatable(request.method, request.path, target.model, body.content)
        self.history = CallHistory(
            counted=retries > 0, release_at=timeout.release.at, counts_rate_limits=False, is_paced=True
        )
        self.has_waited, self._retries = False, retries
        self._kind = holds.limits.kind(provider.name, target, request.headers, body.content)
        self.call = (holds.calls.get((self._identity(), retries)) if retries else None) or _Call(now)
        if self.call.futile_by:  # the run that is sent again has the same prompt
            holds.calls.pop((self._identity(), retries), None)
        alike = holds.returned.get(self._identity()) if holds.returned else None
        earlier = alike.pop(0) if alike else None
        self._throttled, self._throttled_since = earlier or (0, now)
        earlier_seconds = now - self._throttled_since if earlier or timeout.is_only_attempt else None
        self._earlier_seconds = -math.inf if timeout.asks_for_hold else earlier_seconds
        # The client's retry after a 429 needs the budget too, because refused calls may count against the limit.
        self._status: int | None = 429 if earlier else None
        self._turn = Turn(now, now, failures=1 if earlier else 0)
        if self.applies and retries and self._route.last_status in (502, 504):
            spacing = _SPACING_SECONDS * min(retries, 2)
            self._turn.due_at = min(now + spacing, self._deadline(now, is_throttled=False).at)
        self._sent_at, self._failed_at, self._overtaken, self._was_open = now, math.inf, 0, False

    @property
    def is_stuck(self) -> bool:
        """Whether a rate limit keeps refusing the call, while other such calls get through in the end."""
        now, kind = time.monotonic(), self._kind
        is_overload = kind.refused_share >= OVERLOAD_SHARE and kind.recovers(now)
        return is_overload and self._status == 429 and now - self._throttled_since >= STUCK_SECONDS

    @property
    def is_late(self) -> bool:
        """Whether the hold has left too little time. The provider would bill the call, and then the client's retry."""
        return self.has_waited and self.timeout.needs_restart(self.health.answer_seconds)

    async def wait(self) -> bool:
        """Wait for the next attempt. Return False if the client should get the last 429 or the gate's refusal."""
        budget = self.health.budget
        budget.waiting.add(self._turn)
        self._holds.waiting.add(self)
        try:
            with self._route.in_use():
                while (step := self._next_step()) is _Step.WAIT:
                    due_seconds = self._turn.due_at - time.monotonic()
                    await asyncio.sleep(seconds := due_seconds if 0 < due_seconds < _POLL_SECONDS else _POLL_SECONDS)
                    self.has_waited = True
                    self.call.held_seconds += seconds
                    if self.timeout.left_seconds <= 0:
                        self.call.spent_by = self.timeout.limit.reason
        finally:
            budget.waiting.remove(self._turn)
            self._holds.waiting.remove(self)
        if step is _Step.SEND:
            if not self.is_late:
                return True
            self._end(HoldEnd.TOO_LATE)
        self._remember()
        return False

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Record the start of an attempt, and watch it for a sign of recovery."""
        ended, health = self._holds.work.ended_runs, self.health
        self._sent_at, self._was_open = time.monotonic(), self._route.circuit.state is not BreakerState.CLOSED
        if not self._route.failed_calls:
            health.runs_before = ended
        running = self._holds.runtime.running  # without a run in flight, the gate cannot see where calls come from
        self.history.runs = running + ended - health.runs_before if running else math.inf
        timer = asyncio.get_running_loop().call_later(REFUSAL_SECONDS + 2 * health.failed_in, self._accepted)
        try:
            yield
        finally:
            timer.cancel()

    def succeeded(self) -> None:
        """Record a successful attempt."""
        now, health = time.monotonic(), self.health
        health.budget.succeeded(ends_outage=self._is_probe)
        health.answer_seconds = max(now - self._sent_at, _ANSWER_DECAY * health.answer_seconds)
        prompts = self._holds.failing_prompts  # usually empty, which saves the identity's pass over the body
        health.cures.succeeded(now, had_failed=bool(prompts) and prompts.succeeded(self._identity()))
        if self.applies:
            self._kind.succeeded(now, self._throttled)

    def timed_out(self, *, by_client: bool) -> None:
        """Record an attempt that its client or the gate has given up."""
        health = self.health
        health.failed_in, health.is_silent = time.monotonic() - self._sent_at, by_client
        limit_seconds = (self.timeout.seconds or 0.0) if by_client else math.inf
        health.hang_seconds = limit_seconds if health.failed_in >= HANG_SECONDS else 0.0

    def failed(self, status: int | None, delay_seconds: float = 0.0) -> bool:
        """Record a failed attempt, and return whether the call is held for another one.

        Args:
            status: The status that the failure amounts to, or None if the call has certainly not reached the provider.
            delay_seconds: The delay that the provider asks for. It is infinite if the call must not be repeated.
        """
        now, turn, health = time.monotonic(), self._turn, self.health
        health.budget.failed(now, is_throttled=status == 429)
        health.failed_at, health.failed_in, health.is_silent = now, now - self._sent_at, not self._route.last_status
        health.hang_seconds = math.inf if status != 429 and health.failed_in >= HANG_SECONDS else 0.0
        if status == 429:
            self._kind.throttled(now, self._throttled)
            self._throttled += 1
        self._overtaken += self._route.worked_at > self._failed_at
        self.call.fails_with_others |= self._route.failed_calls > 1 and self._route.calls > 1
        if status in AMBIGUOUS_STATUSES and self.is_repeatable:
            self._holds.failing_prompts.failed(self._identity(), self._sent_at, now, is_probe=self._was_open)
        self._status, self._failed_at = status, now
        turn.failures += 1
        pause = max(delay_seconds, min(turn.failures / 2, 1 if status == 429 else 2))
        turn.due_at = now + pause * random.uniform(1, 1.5)  # noqa: S311 (calls that failed together must not return together)
        reason: Enum | None = self._reason_not_to_retry(status, delay_seconds, now)
        if reason is None:
            deadline = self._deadline(now, is_throttled=self._is_throttled)
            if pause <= (left_seconds := deadline.at - now):
                turn.due_at = min(turn.due_at, now + max(pause, left_seconds - _POLL_SECONDS))
                return True
            reason = deadline.reason
            if turn.failures > 1 and self.timeout.left_seconds < pause:
                self.call.spent_by = self.timeout.limit.reason
        if delay_seconds:  # the provider expects the client's retry to succeed
            self.call.spent_by = None
        self._end(reason)
        self._remember()
        return False

    def keeps_connecting(self) -> bool:
        """Return whether a call that is not held outlasts a connect timeout, so that its client times out itself."""
        # An SDK's option `timeout` also replaces its connect timeout.
        is_chosen = (self.timeout.seconds or math.inf) < SDK_READ_SECONDS
        return not self.applies and is_chosen and not self._fails_early()

    @property
    def _is_probe(self) -> bool:
        return self._was_open or (self._turn.failures > 0 and self._status != 429)

    def _accepted(self) -> None:
        """End an outage of quick refusals, because this attempt is not refused. Its answer may take minutes."""
        route, health = self._route, self.health
        if self._is_probe and route.failed_calls and route.failed_at <= self._sent_at and not health.hang_seconds:
            route.circuit.close()
            health.budget.succeeded(ends_outage=True)

    def _is_safe(self, status: int | None, now: float) -> bool:
        if status is None:
            return self.applies and (self.body.whole or self.body.can_be_sent)
        # Without a sign of an outage, other server errors are probably about the call itself.
        is_transient = status in AMBIGUOUS_STATUSES and self._seems_transient(status, now)
        is_outage = status == 503 or self._was_open or is_transient
        is_refusal = is_outage and now - max(self._sent_at, self.body.sent_at) < REFUSAL_SECONDS
        return self.is_repeatable and self.body.whole and (status in (429, 529) or is_refusal)

    def _seems_transient(self, status: int, now: float) -> bool:
        """Return whether a 500 or 502 is worth a retry, because there is a sign of a total or a partial outage."""
        # A 500 needs the breaker's stronger evidence, because a batch of bad prompts gets that status too.
        is_common = status == 502 and self.call.fails_with_others and self._route.failed_calls > 1
        has_retries_left = self.timeout.sdk_may_retry or 0 < self._retries < FREE_RETRIES
        if is_common and not has_retries_left:  # the SDK's spaced retries outlast a blip with fewer calls
            return True
        # Only the success of other calls would end the hold of a prompt that always fails.
        ends_soon = self._turn.failures <= FREE_RETRIES or self._overtaken > 0
        return ends_soon and now - self.health.cures.last_at < CURED_SECONDS

    def _reason_not_to_retry(self, status: int | None, delay_seconds: float, now: float) -> HoldEnd | None:
        if not self._is_safe(status, now):
            return HoldEnd.NOT_REPEATABLE
        if delay_seconds == math.inf:
            return HoldEnd.RETRY_FORBIDDEN
        return HoldEnd.FAILS_ALONE if self._fails_alone(status) else None

    def _fails_alone(self, status: int | None) -> bool:
        if self._overtaken >= MAX_OVERTAKEN:
            return True
        if status not in AMBIGUOUS_STATUSES or self._holds.is_open(self._route) or self.health.cures.are_common:
            return False  # the failure is not about the prompt
        return self._holds.failing_prompts.fails_alone(self._identity(), self._route.worked_at)

    def _next_step(self) -> _Step:
        now, call, is_open = time.monotonic(), self.call, self._holds.is_open(self._route)
        if self.applies and (is_open or call.held_seconds > BLIP_SECONDS):
            call.futile_by = self._client_loss() or call.futile_by
        if call.futile_by and self._retries <= FREE_RETRIES:
            self._end(call.futile_by)
            return _Step.REFUSE
        if self._takes_turn(now, is_open=is_open):
            return _Step.SEND
        if self.applies:
            deadline = self._deadline(now, is_throttled=self._is_throttled)
            if now < deadline.at:
                return _Step.WAIT
            self._end(deadline.reason)
        return _Step.REFUSE if self._is_refused(is_open=is_open) else _Step.SEND

    def _takes_turn(self, now: float, *, is_open: bool) -> bool:
        """Return whether the call may be sent now. If it needs the retry budget for that, it is charged."""
        turn, budget = self._turn, self.health.budget
        if not turn.failures and self._route.worked_at > turn.arrived_at:
            return True  # a later call has succeeded, so there is no outage to wait for
        if is_open:
            period = self._holds.runtime.settings.circuit_breaker.wait_duration_in_open_state_seconds
            return budget.probes(turn, now, min(period / PROBES_PER_OPEN_PERIOD, MAX_PROBE_SECONDS))
        # Pods share a limit. With the budget alone, one that has few successes would fall further behind.
        is_free = self._is_throttled and now >= turn.due_at and self._kind.refills(now)
        return is_free or budget.grants(turn, now)

    def _deadline(self, now: float, *, is_throttled: bool) -> Deadline:
        """Return when the hold ends, and why."""
        if reason := self.call.spent_by or self._client_loss():
            return Deadline(now, reason)
        deadlines = [self.timeout.limit, self.timeout.release]
        if is_throttled:
            runs_queue = self._holds.runtime.limiter.waiting > 0
            deadlines += self._holds.limits.deadlines(
                self._kind, now, self._turn.arrived_at, earlier_seconds=self._earlier_seconds, runs_queue=runs_queue
            )
            if self.timeout.sdk_may_retry and not self._kind.is_worth_a_retry(now):
                deadlines.append(Deadline(now, HoldEnd.FIRST_ATTEMPT))
        else:
            deadlines += self.provider.fallback_deadlines(self.target, self.history)
        return earliest(deadlines)

    def _end(self, reason: Enum) -> None:
        if self.applies:
            self._holds.ends.record(time.monotonic(), self.provider.name, reason)

    def _is_refused(self, *, is_open: bool) -> bool:
        """Return whether a call that has no turn and cannot wait for one is answered without another attempt."""
        # A provider that fails quickly can give its own answer. A client that waits may outlast one that hangs.
        has_429 = self._is_throttled and self._failed_at < math.inf
        hang_seconds = self.health.hang_seconds
        would_hang = is_open and SHORT_TIMEOUT_SECONDS < (self.timeout.seconds or hang_seconds) <= hang_seconds
        if self.applies:
            return has_429 or (would_hang and self.timeout.is_capped)
        return would_hang and self._retries <= FREE_RETRIES and self._fails_early()

    def _fails_early(self) -> bool:
        now, failures = time.monotonic(), self._holds.early_failures
        if is_allowed := failures.are_allowed(now):
            failures.call_failed(now, is_retry=self._retries > 0)
        return is_allowed

    @property
    def _is_throttled(self) -> bool:
        return self._status == 429 and self.health.budget.is_throttled

    def _client_loss(self) -> HoldEnd | None:
        """Return why no client will get the result of the call's run, if that is known."""
        work, at = self._holds.work, self.call.arrived_at
        if work.is_orphaned(at):
            return HoldEnd.CLIENT_LEFT
        return HoldEnd.CLIENT_TIMEOUT if self._status != 429 and work.is_overdue(at) else None

    def _remember(self) -> None:
        if self.applies:
            self._holds.calls[self._identity(), self._retries + 1] = self.call
        if self._status == 429 and self.is_repeatable:
            alike = self._holds.returned.get(self._identity(), [])
            self._holds.returned[self._identity()] = [*alike, (self._throttled, self._throttled_since)]

    def _identity(self) -> Hashable:
        return id(self._kind), len(self.body.content), zlib.crc32(self.body.content)
