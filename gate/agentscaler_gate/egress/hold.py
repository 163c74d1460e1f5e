"""Decides whether the egress proxy holds a failing provider call, when it retries the call, and when it gives up.

The egress proxy is the part of the gate that forwards the agent's calls to model providers. To *hold* a call means that
the proxy keeps the agent waiting and retries the call, instead of returning the provider's error. That saves the run
(the agent request) that would fail with its call. This module makes the decisions, and `provider_call` sends the call.

Terms:

- A *call* is what the agent's code asks of a provider. The agent's SDK sends it as one *request*, and usually as up to
  two more if it gets an error. Those are the *SDK's retries*. Each time that the proxy sends a request on is an
  *attempt*.
- A *target* is one model with one credential and one operation, such as generation. A `Route` of the runtime is a
  target at one provider, with its circuit breaker. Repeated server errors and timeouts *open* that breaker.
- A *probe* is an attempt that tests whether a failing target works again.
- A call gets its *turn* when the target's retry budget lets it make an attempt. See `retry_budget`.
- A call is *throttled* if it has got status 429. `rate_limit` judges such a limit for each *kind* of call, which is all
  the calls that differ only in their prompts.
- A call is *not held* if `spec.gate.neverHold` names its provider. The agent then handles the errors itself.

Invariant: a call that may have reached the provider is sent again only if it changes nothing there. Every hold has an
end: each rule that limits it yields a named deadline, `Hold._deadline` takes the earliest, and `Hold._end` logs its
name.

Example: a chat completion that states no timeout gets 503 within 0.1 s. The proxy retries it after 0.5 to 0.75 s, and
again after 1 to 1.5 s. Further retries must wait for their turn. If one succeeds, the agent sees only that response. If
none has succeeded after 60 s, the agent gets the error.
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
"""The suffix with which an entry of `neverHold` names only a provider's embedding calls, as in `openai/embeddings`."""
MAX_OVERTAKEN: Final = 6
"""The proxy gives up a request that has been *overtaken* this often, because the request itself must be at fault.

A request is overtaken if another call to its target is sent and succeeds between two of its failures.
"""
REFUSAL_SECONDS: Final = 2.0
"""A server error within this time after the upload is a *refusal*: the provider has probably not done the work.

After a slower error, the provider may have done and billed the work, so the proxy does not repeat the call.
"""
HANG_SECONDS: Final = 4.5
"""A target *hangs* if its latest attempt took at least this long to fail. See `Hold._is_refused` for the effect."""
SHORT_TIMEOUT_SECONDS: Final = 15.0
"""A call whose timeout is at most this long is sent even to a target that hangs, and runs into that timeout.

Failing it early would save little time, and no response of the gate can make an SDK raise its timeout error.
"""
PROBES_PER_OPEN_PERIOD: Final = 10
"""The number of probes during a breaker's open duration. With a long duration, `MAX_PROBE_SECONDS` makes it more."""
CURED_SECONDS: Final = 120.0
"""For this long after a prompt that got a 500 or 502 has succeeded on a retry, such errors are worth retrying."""
_SPACING_SECONDS: Final = 4.0
"""The delay of the SDK's first retry if the target's latest failure was a 502 or 504. Later ones wait twice as long.

The proxy often cannot repeat such a call itself. The delay spreads the SDK's few retries over a brief outage.
"""
_POLL_SECONDS: Final = 0.25
"""The longest time between two checks of whether a held call may be sent."""
_ANSWER_DECAY: Final = 0.9
"""The factor by which each success shrinks `_Health.answer_seconds`, so that one slow response is soon forgotten."""


class _Step(Enum):
    """What happens to a waiting call."""

    WAIT = auto()
    SEND = auto()
    REFUSE = auto()
    """The client gets the last 429, or the gate's own error."""


@dataclass(slots=True)
class _Health:
    """What the recent attempts have shown about one target. Times are on the monotonic clock.

    Attributes:
        route: The runtime's record of the target, with its circuit breaker.
        holds: Whether calls to the target may be held.
        budget: Gives the held calls their turns.
        runs_before: How many runs of this pod had ended when the target's current failures began.
        failed_at: When an attempt last failed.
        failed_in: How many seconds the latest failed attempt took.
        hang_seconds: A call with a timeout up to this long is expected to wait in vain. It is 0 if the latest failure
            was quick, the client's timeout if a client gave up, and infinity after any other slow failure.
        is_silent: Whether the latest failed attempt ended without an HTTP status.
        answer_seconds: The longest time that a recent success took to begin its response.
        cures: Which recent successes followed a 500 or 502 for the same prompt.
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
    """The state of one call, which the proxy carries over from a request to the SDK's retry of that request.

    Attributes:
        arrived_at: When the SDK's first request arrived.
        spent_by: Set to the reason once the call has used up its hold time. The SDK's retries are then not held.
        futile_by: Set to the reason if the client of the call's run has left, or will leave before the result. That
            client may send the run again. If the held call succeeded, both copies of the run would act, so the proxy
            refuses the call.
        held_seconds: How long the call has been held in total.
        fails_with_others: Whether it has failed while a call of another run was failing too, which suggests an outage.
    """

    arrived_at: float
    spent_by: Enum | None = None
    futile_by: HoldEnd | None = None
    held_seconds: float = 0.0
    fails_with_others: bool = False


class Holds:
    """The state that the holds of all calls share. `provider_wait` also reads it, to keep new runs in the queue.

    Args:
        runtime: Has the circuit breakers and the queue of runs.
        work: Knows which runs are open, and which have lost their clients.
        never: The providers whose calls are not held. A name may end with `EMBEDDINGS`.
    """

    def __init__(self, runtime: Runtime, work: Work, never: Collection[str] = ()) -> None:
        self.runtime, self.work, self._never = runtime, work, never
        self.limits, self.early_failures, self.ends = RateLimits(), EarlyFailures(), HoldEndLog()
        work.on_server_error = self.early_failures.run_failed
        self.waiting: set[Hold] = set()
        self.returned: TTLCache[Hashable, list[tuple[int, float]]] = TTLCache(2_000, 60)
        """For each call whose 429 was just returned to the SDK: how many 429s it has got, and the time of the first.

        The SDK's retry continues from these values. Each entry is a list, because several runs can send the same
        prompt.
        """
        self.calls: TTLCache[Hashable, _Call] = TTLCache(2_000, 120)
        """The calls that have failed, by their identity and the number of the SDK's next retry."""
        self.failing_prompts = FailingPrompts()
        self._targets: LRUCache[Route, _Health] = LRUCache(MAX_ROUTES)

    def applies(self, provider: str, operation: Operation) -> bool:
        """Return whether calls of this operation to this provider may be held."""
        name = provider + EMBEDDINGS if operation is Operation.EMBEDDING else provider
        return provider not in self._never and name not in self._never

    def health(self, route: Route) -> _Health:
        """Return the state of a target."""
        return self._targets.setdefault(route, _Health(route, self.applies(route.provider, route.target.operation)))

    def is_open(self, route: Route) -> bool:
        """Return whether a target's breaker is open or half-open, and a call has failed within its open duration.

        A breaker stays half-open until a call tests it. Without the time limit, an old outage would delay new calls.
        """
        seconds = self.runtime.settings.circuit_breaker.wait_duration_in_open_state_seconds
        return route.circuit.state is not BreakerState.CLOSED and time.monotonic() - route.failed_at < seconds

    def is_down(self) -> bool:
        """Return whether an open breaker would hold a call."""
        return any(each.holds and self.is_open(each.route) for each in self._targets.values())

    def is_throttled(self) -> bool:
        """Return whether a rate limit is overloaded, so that new runs would only take quota from the started ones."""
        return any(each.is_stuck for each in self.waiting)

    def served_at(self) -> float:
        """Return when the latest successful call to a target that is now failing or throttled was sent.

        The result is infinity if no target is failing. A run that started after this time and succeeded cannot have
        needed a failing target.
        """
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
    """Decides when each attempt of one request is sent, and whether another follows a failure.

    `ProviderCall` uses it in a loop. It awaits `wait`, makes the attempt inside `attempt`, and reports the outcome with
    `succeeded`, `failed` or `timed_out`. If `failed` returns True, the loop continues.

    Attributes:
        applies: Whether the call may be held at all.
        is_repeatable: Whether the call may be held and changes nothing at the provider, so that it can be sent twice.
        history: What the circuit breaker knows about the call.
        health: The state of the call's target.
        call: The state that this request shares with the SDK's other requests for the same call.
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
        # The breaker must count a call once, so an SDK's retry is marked as counted already. The runtime leaves rate
        # limits and the pacing of probes to this class.
        self.history = CallHistory(
            counted=retries > 0, release_at=timeout.release.at, counts_rate_limits=False, is_paced=True
        )
        self.has_waited, self._retries = False, retries
        self._kind = holds.limits.kind(provider.name, target, request.headers, body.content)
        # An SDK's retry continues the call that `_remember` stored when the previous request failed.
        self.call = (holds.calls.get((self._identity(), retries)) if retries else None) or _Call(now)
        # If the client sends the run again, its call has the same prompt, and must not be refused as this one is.
        if self.call.futile_by:
            holds.calls.pop((self._identity(), retries), None)
        # If an identical call has just been returned with 429, this request is taken to be its retry. `_throttled`
        # counts the call's 429s. `RateLimits.deadlines` explains the values of `_earlier_seconds`.
        alike = holds.returned.get(self._identity()) if holds.returned else None
        earlier = alike.pop(0) if alike else None
        self._throttled, self._throttled_since = earlier or (0, now)
        earlier_seconds = now - self._throttled_since if earlier or timeout.is_only_attempt else None
        self._earlier_seconds = -math.inf if timeout.asks_for_hold else earlier_seconds
        # The client's retry after a 429 needs the budget too, because refused calls may count against the limit.
        self._status: int | None = 429 if earlier else None
        self._turn = Turn(now, now, failures=1 if earlier else 0)
        # Delay the SDK's retry, but not beyond the end of the hold. See `_SPACING_SECONDS`.
        if self.applies and retries and self._route.last_status in (502, 504):
            spacing = _SPACING_SECONDS * min(retries, 2)
            self._turn.due_at = min(now + spacing, self._deadline(now, is_throttled=False).at)
        self._sent_at, self._failed_at, self._overtaken, self._was_open = now, math.inf, 0, False

    @property
    def is_stuck(self) -> bool:
        """Whether this call shows that a rate limit is overloaded.

        That is so if the call has been throttled for a while, the limit refuses a large share of new calls, and
        throttled calls do get through in the end. Starting fewer runs then helps the started ones to finish.
        """
        now, kind = time.monotonic(), self._kind
        is_overload = kind.refused_share >= OVERLOAD_SHARE and kind.recovers(now)
        return is_overload and self._status == 429 and now - self._throttled_since >= STUCK_SECONDS

    @property
    def is_late(self) -> bool:
        """Whether the hold has left less of the SDK's timeout than a response takes.

        If the call were sent now, the SDK would time out and retry it, and the provider would bill both.
        """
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
        """Record the start of an attempt, and call `_accepted` if the attempt lasts longer than a refusal would."""
        ended, health = self._holds.work.ended_runs, self.health
        self._sent_at, self._was_open = time.monotonic(), self._route.circuit.state is not BreakerState.CLOSED
        if not self._route.failed_calls:
            health.runs_before = ended
        # The breaker counts no more failed calls than there were runs since the failures began, so that the parallel
        # calls of one run cannot open it. Without a run in flight, the gate cannot see where calls come from.
        running = self._holds.runtime.running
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
        # There is usually no failing prompt. Checking that first saves `_identity` its pass over the body.
        prompts = self._holds.failing_prompts
        health.cures.succeeded(now, had_failed=bool(prompts) and prompts.succeeded(self._identity()))
        if self.applies:
            self._kind.succeeded(now, self._throttled)

    def timed_out(self, *, by_client: bool) -> None:
        """Record an attempt that got no response before the SDK's timeout (`by_client`) or the gate's own."""
        health = self.health
        health.failed_in, health.is_silent = time.monotonic() - self._sent_at, by_client
        limit_seconds = (self.timeout.seconds or 0.0) if by_client else math.inf
        health.hang_seconds = limit_seconds if health.failed_in >= HANG_SECONDS else 0.0

    def failed(self, status: int | None, delay_seconds: float = 0.0) -> bool:
        """Record a failed attempt, and return whether the call is held for another one.

        The pause before the next attempt grows by 0.5 s with each failure, up to 2 s, or up to 1 s for a 429. It is at
        least the delay that the provider asks for. A random extra of up to 50 % keeps calls that failed together from
        returning together. The call is held only if it is safe to repeat, and the pause fits into the rest of the hold.

        Example: the third attempt gets a quick 503, so the pause is 1.5 s, or up to 2.25 s with the random extra. If
        the hold ends in 2 s, the next attempt is due in 1.75 s at the latest. If it ends in 1 s, the agent gets the 503
        now.

        Args:
            status: The status that the failure amounts to, or None if the call has certainly not reached the provider.
            delay_seconds: The delay that the provider asks for. It is infinite if the call must not be repeated.
        """
        now, turn, health = time.monotonic(), self._turn, self.health
        # First record the failure for the target, the kind of call, the request and the prompt.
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
        # Then schedule the next attempt, and check whether the hold allows it.
        pause = max(delay_seconds, min(turn.failures / 2, 1 if status == 429 else 2))
        turn.due_at = now + pause * random.uniform(1, 1.5)  # noqa: S311 (calls that failed together must not return together)
        reason: Enum | None = self._reason_not_to_retry(status, delay_seconds, now)
        if reason is None:
            deadline = self._deadline(now, is_throttled=self._is_throttled)
            if pause <= (left_seconds := deadline.at - now):
                # The pause fits. The random extra must not push the attempt past the end of the hold.
                turn.due_at = min(turn.due_at, now + max(pause, left_seconds - _POLL_SECONDS))
                return True
            reason = deadline.reason
            # If the proxy has retried the call for its whole hold time, the SDK's retries get no second hold.
            if turn.failures > 1 and self.timeout.left_seconds < pause:
                self.call.spent_by = self.timeout.limit.reason
        # A provider that names a delay expects a later retry to succeed, so the SDK's retry may be held again.
        if delay_seconds:
            self.call.spent_by = None
        self._end(reason)
        self._remember()
        return False

    def keeps_connecting(self) -> bool:
        """Return whether the gate should try again to connect, after a connect timeout of a call that is not held.

        Normally the gate closes the agent's connection at this point. An agent that catches only timeouts would then
        lose its run. If `early_failure` has found such an agent, the gate keeps connecting until the SDK times out.
        """
        # A timeout below the default was set with the SDK's option `timeout`, which also replaces its connect timeout.
        # Without a gate, the SDK would therefore keep connecting for that long.
        is_chosen = (self.timeout.seconds or math.inf) < SDK_READ_SECONDS
        return not self.applies and is_chosen and not self._fails_early()

    @property
    def _is_probe(self) -> bool:
        """Whether this attempt is a probe: the breaker was not closed, or it follows an error other than 429."""
        return self._was_open or (self._turn.failures > 0 and self._status != 429)

    def _accepted(self) -> None:
        """Close the breaker, because a probe has lasted longer than a refusal takes, and no call has failed meanwhile.

        The provider is evidently working on the probe. Its response may take minutes, and the held calls need not wait
        for it. If the target hangs, a long attempt proves nothing, so the breaker stays as it is.
        """
        route, health = self._route, self.health
        if self._is_probe and route.failed_calls and route.failed_at <= self._sent_at and not health.hang_seconds:
            route.circuit.close()
            health.budget.succeeded(ends_outage=True)

    def _is_safe(self, status: int | None, now: float) -> bool:
        """Return whether sending the call again can neither repeat an effect nor pay for the same work twice.

        A call that has not reached the provider (`status` is None) only needs its body. Any other call must be
        repeatable, and the provider must have turned it down: with 429 or 529, or with a quick server error in an
        outage.
        """
        if status is None:
            return self.applies and (self.body.whole or self.body.can_be_sent)
        # Without a sign of an outage, other server errors are probably about the call itself.
        is_transient = status in AMBIGUOUS_STATUSES and self._seems_transient(status, now)
        is_outage = status == 503 or self._was_open or is_transient
        is_refusal = is_outage and now - max(self._sent_at, self.body.sent_at) < REFUSAL_SECONDS
        return self.is_repeatable and self.body.whole and (status in (429, 529) or is_refusal)

    def _seems_transient(self, status: int, now: float) -> bool:
        """Return whether a 500 or 502 is worth a retry, because there is a sign of a total or a partial outage."""
        # A 502 suggests a total outage if calls of other runs fail too. A 500 does not, because a batch of bad prompts
        # gets that status as well. For a 500, only an open breaker is enough evidence.
        is_common = status == 502 and self.call.fails_with_others and self._route.failed_calls > 1
        has_retries_left = self.timeout.sdk_may_retry or 0 < self._retries < FREE_RETRIES
        # While the SDK has retries left, it gets the 502. Its retries are delayed by `_SPACING_SECONDS`, so they
        # outlast a brief outage with fewer calls than the proxy's own retries would.
        if is_common and not has_retries_left:
            return True
        # In a partial outage, a retry has recently cured such an error. This prompt may still be one that always fails,
        # which `_fails_alone` can detect only while other calls succeed. Without such calls, it gets only two retries.
        ends_soon = self._turn.failures <= FREE_RETRIES or self._overtaken > 0
        return ends_soon and now - self.health.cures.last_at < CURED_SECONDS

    def _reason_not_to_retry(self, status: int | None, delay_seconds: float, now: float) -> HoldEnd | None:
        """Return why this failure ends the hold however much time is left, or None."""
        if not self._is_safe(status, now):
            return HoldEnd.NOT_REPEATABLE
        if delay_seconds == math.inf:
            return HoldEnd.RETRY_FORBIDDEN
        return HoldEnd.FAILS_ALONE if self._fails_alone(status) else None

    def _fails_alone(self, status: int | None) -> bool:
        """Return whether the request or its prompt is at fault, because it keeps failing while other calls succeed."""
        if self._overtaken >= MAX_OVERTAKEN:
            return True
        if status not in AMBIGUOUS_STATUSES or self._holds.is_open(self._route) or self.health.cures.are_common:
            return False  # the failure is not about the prompt
        return self._holds.failing_prompts.fails_alone(self._identity(), self._route.worked_at)

    def _next_step(self) -> _Step:
        """Decide whether the request is sent now, keeps waiting, or is answered without another attempt.

        A request is sent when it gets its turn. It is also sent when its hold ends before that, so that the agent gets
        the provider's own response. `_is_refused` has the exceptions.
        """
        now, call, is_open = time.monotonic(), self.call, self._holds.is_open(self._route)
        # In more than a brief outage, check whether a client still waits for the call's run.
        if self.applies and (is_open or call.held_seconds > BLIP_SECONDS):
            call.futile_by = self._client_loss() or call.futile_by
        # If none does, refuse the call and the SDK's usual two retries, so that the run fails. See `_Call.futile_by`.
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
        # While the breaker is open, only probes are sent.
        if is_open:
            period = self._holds.runtime.settings.circuit_breaker.wait_duration_in_open_state_seconds
            return budget.probes(turn, now, min(period / PROBES_PER_OPEN_PERIOD, MAX_PROBE_SECONDS))
        # All pods share a rate limit, but each earns retries only by its own successes. A pod with few successes would
        # retry less, and fall further behind. While the limit keeps admitting calls, retries therefore cost nothing.
        is_free = self._is_throttled and now >= turn.due_at and self._kind.refills(now)
        return is_free or budget.grants(turn, now)

    def _deadline(self, now: float, *, is_throttled: bool) -> Deadline:
        """Return when the hold ends, and why."""
        if reason := self.call.spent_by or self._client_loss():
            return Deadline(now, reason)
        # The SDK's timeout and the configured maximum limit every hold. The other limits depend on the failure.
        deadlines = [self.timeout.limit, self.timeout.release]
        if is_throttled:
            runs_queue = self._holds.runtime.limiter.waiting > 0
            deadlines += self._holds.limits.deadlines(
                self._kind, now, self._turn.arrived_at, earlier_seconds=self._earlier_seconds, runs_queue=runs_queue
            )
            # Nothing suggests that the limit will pass. Return the first 429 at once, so that the agent can fall back.
            if self.timeout.sdk_may_retry and not self._kind.is_worth_a_retry(now):
                deadlines.append(Deadline(now, HoldEnd.FIRST_ATTEMPT))
        else:
            # If other calls, models or providers work, the hold ends sooner, because the agent may fall back to them.
            deadlines += self.provider.fallback_deadlines(self.target, self.history)
        return earliest(deadlines)

    def _end(self, reason: Enum) -> None:
        """Log why the hold has ended."""
        if self.applies:
            self._holds.ends.record(time.monotonic(), self.provider.name, reason)

    def _is_refused(self, *, is_open: bool) -> bool:
        """Return whether a request that has no turn, and cannot wait for one, is answered without another attempt.

        Usually it is not, because a provider that fails quickly can give its own error. There are three exceptions:

        - The request is held and has already got a 429. The agent gets that response.
        - The request is held, the target hangs, and the user has set `maxHoldSeconds`. Another attempt would keep the
          agent waiting beyond that limit. Without the setting, the request is sent, because its timeout may outlast the
          outage.
        - The request is not held, and the target hangs. It fails at once, so that the agent can fall back.

        Example: a breaker is open, and the latest call ran into its timeout of 60 s. A call with a timeout of 30 s
        would hang too. A call with 120 s might not, and a call with 10 s is below `SHORT_TIMEOUT_SECONDS`, so both are
        sent.
        """
        has_429 = self._is_throttled and self._failed_at < math.inf
        hang_seconds = self.health.hang_seconds
        would_hang = is_open and SHORT_TIMEOUT_SECONDS < (self.timeout.seconds or hang_seconds) <= hang_seconds
        if self.applies:
            return has_429 or (would_hang and self.timeout.is_capped)
        return would_hang and self._retries <= FREE_RETRIES and self._fails_early()

    def _fails_early(self) -> bool:
        """Return whether the agent handles calls that fail before their timeout. If so, record this call as one."""
        now, failures = time.monotonic(), self._holds.early_failures
        if is_allowed := failures.are_allowed(now):
            failures.call_failed(now, is_retry=self._retries > 0)
        return is_allowed

    @property
    def _is_throttled(self) -> bool:
        """Whether the latest failures of both this call and its target were 429s."""
        return self._status == 429 and self.health.budget.is_throttled

    def _client_loss(self) -> HoldEnd | None:
        """Return why no client will get the result of the call's run, if that is known."""
        work, at = self._holds.work, self.call.arrived_at
        if work.is_orphaned(at):
            return HoldEnd.CLIENT_LEFT
        return HoldEnd.CLIENT_TIMEOUT if self._status != 429 and work.is_overdue(at) else None

    def _remember(self) -> None:
        """Store the state of a call whose error the SDK is about to get, so that the SDK's retry continues from it."""
        if self.applies:
            self._holds.calls[self._identity(), self._retries + 1] = self.call
        if self._status == 429 and self.is_repeatable:
            alike = self._holds.returned.get(self._identity(), [])
            self._holds.returned[self._identity()] = [*alike, (self._throttled, self._throttled_since)]

    def _identity(self) -> Hashable:
        """Return a key that is equal for all requests of the same kind with the same body."""
        return id(self._kind), len(self.body.content), zlib.crc32(self.body.content)
