"""Why did it not scale? Every cause that keeps a knob from what the work needs, once, with its reason and its words.

A guard looks at the scene, and at no other guard: it says at least or at most, and the cause. `explain`, conditions and
records all speak from here. To add a cause: a line in `Cause`, a guard below, its place in `GUARDS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.behavior import allowed
from agentscaler.core.drain import cut_runs, idle_pods
from agentscaler.core.fit import fit
from agentscaler.core.objectives import budget_burns
from agentscaler.core.observation import SignalName
from agentscaler.core.pods import late_pod
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Knowledge, Scene
from agentscaler.core.schedules import window
from agentscaler.core.settings import Knob, in_mebibytes, size_of

ILL_GROWTH = 4
"""Replicas over those from before while the provider fails in part: calls that hang take workers from the others."""


class Cause(Enum):
    """Reason and words; then what a condition says, where the words hold numbers that drift."""

    RARE_RUN = Reason.MEMORY_LIMITED, "with more than {runs} runs a pod has no memory left for a rare large one"
    RECENT_WORK = Reason.STABILIZED, "within the last {seconds:.0f} s {least} were needed, or found at a start"
    WAITING_RUNS = Reason.STABILIZED, "runs wait: the pods that were ordered for them stay"
    SPARE_SLOTS = Reason.WITHIN_TOLERANCE, "fewer than {least} would be full by chance, and soon be ordered again"
    SMALL_CHANGE = Reason.WITHIN_TOLERANCE, "so small a change is not worth it"
    STILL_FITS = Reason.WITHIN_TOLERANCE, "the work still fits: pods come when hardly a slot is free"
    RUNNING_RUNS = Reason.DRAINING, "about {runs:.1f} runs would be cut with each pod: {grace:.0f} s of grace are short"
    FAILING_PROVIDER = Reason.HOLDING_DEPENDENCY, "a failing provider hides the demand"
    THROTTLED = Reason.RATE_LIMITED, "the provider answers 429: more pods would only send it more calls"
    FAILING_RUNS = Reason.HOLDING_ERRORS, "the error budget burns: more runs fail than the objective allows"
    UNKNOWN_DEMAND = Reason.HOLDING_UNKNOWN, "demand is not fully known: nothing is taken away"
    UNKNOWN_BACKLOG = Reason.HOLDING_UNKNOWN, "external demand is not known: no replica is taken away"
    UNKNOWN_TARGET = Reason.HOLDING_UNKNOWN, "the API server does not tell how the target is: nothing is taken away"
    SHORT_HISTORY = Reason.HOLDING_RECOVERY, "a full window of {seconds} s of signals comes before any saving"
    ROLLOUT = Reason.HOLDING_ROLLOUT, "a rollout is under way"
    FALLBACK = Reason.FALLBACK, "demand has not been known for {times} observations: at least {least} pods"
    MISSING_PODS = (
        Reason.PODS_NOT_COMING,
        "no more pods are ordered: {problem}",
        "pods that were ordered do not come: {kind}",
    )
    BEHAVIOR = (
        Reason.POLICY_LIMITED,
        "scaling policies allow {replicas} now",
        "scaling policies slow the way to what demand asks for",
    )
    STATE = Reason.HOLDING_STATE, "pods keep state in memory: only a person takes one away"
    NAMED_SIZE = Reason.DEMAND, "spec.replicas names a smaller size: pods go down to it as soon as demand allows"
    PAUSED_SCALE_IN = Reason.PAUSED, "scale-in is paused"
    PAUSED_SCALE_OUT = Reason.PAUSED, "scale-out is paused"
    MEMORY = Reason.MEMORY_LIMITED, "{runs} runs fit into a pod's memory"
    KILLS = Reason.MEMORY_PRESSURE, "pods are killed for memory, or were short of it: {runs} workers for now"
    LEAST_WORKERS = Reason.MEMORY_PRESSURE, "not even the least workers fit into a pod: raise the limit of its memory"
    MEMORY_PRESSURE = (
        Reason.MEMORY_PRESSURE,
        "memory is above its objective: the cache gives way, and no workers are added",
        "memory stands above its objective: raise the limit, lower the cache's minimum, or look for a leak",
    )
    PAUSED = Reason.PAUSED, "tuning is paused"
    SCHEDULE = (
        Reason.SCHEDULED,
        "schedule {names} sets {low}..{high} replicas",
        "demand asks for more than the {high} replicas that schedule {names} allows",
    )
    MINIMUM = Reason.BOUNDED_MIN, "the minimum is {least}"
    MAXIMUM = Reason.BOUNDED_MAX, "the maximum is {most}", "demand asks for more than the maximum of {most}"
    OTHER_WRITER = Reason.HOLDING_CONFLICT, "somebody else writes the size of the target"
    MODE = Reason.RECOMMEND_ONLY, "the mode is {mode}: what is decided is advice"

    def __init__(self, reason: Reason, words: str, steady_words: str = "") -> None:
        self.reason = reason
        self.words = words
        self.steady_words = steady_words or words
        self.label = self.name.lower().replace("_", "-")


class Limit(NamedTuple):
    """What replicas or workers may be, or the size of the cache. The breaker has the user's ranges alone."""

    cause: Cause
    least: int | None = None
    most: int | None = None
    knob: Knob = Knob.REPLICAS
    numbers: Mapping[str, object] = {}
    """For the words, beside `least` and `most`."""
    tells: bool = False
    """Whether the condition ScalingLimited speaks of it where it acts."""

    @property
    def why(self) -> str:
        """In words, with numbers."""
        return self._filled(self.cause.words)

    @property
    def condition(self) -> str:
        """In words that stay the same from tick to tick, or each tick would be a write."""
        return self._filled(self.cause.steady_words)

    def _filled(self, words: str) -> str:
        shown = in_mebibytes if self.knob is Knob.CACHE else str
        return words.format(least=shown(self.least), most=shown(self.most), **self.numbers)


def limits(s: Scene) -> tuple[Limit, ...]:
    """All limits of now, the weakest first: where two disagree, the later one wins."""
    return tuple(limit for guard in GUARDS for limit in guard(s))


def _nothing_less(s: Scene, cause: Cause, **numbers: object) -> Iterator[Limit]:
    """Replicas and workers stay what they are at least. The cache may always give way: it holds nobody's work."""
    yield Limit(cause, least=s.current.replicas, numbers=numbers)
    yield Limit(cause, least=s.current.workers, knob=Knob.WORKERS, numbers=numbers)


def running_runs(s: Scene) -> Iterator[Limit]:
    """No more pods go than the runs that may be cut with them allow; idle ones go free."""
    if each := cut_runs(s):
        least = s.current.replicas - idle_pods(s) - int(min(s.memory.cut_tokens / each, s.current.replicas))
        yield Limit(Cause.RUNNING_RUNS, least=least, numbers={"runs": each, "grace": s.target.grace_seconds})


def failures(s: Scene) -> Iterator[Limit]:
    """Calls that fail or hang look like less or more work, and are neither. Saving waits while the budget burns."""
    before, now = s.memory.replicas_before_outage, s.current.replicas
    if before and provider.hides_demand(s):
        cause = Cause.THROTTLED if provider.is_throttled(s) else Cause.FAILING_PROVIDER
        # 429s come in waves, as breakers open and close: pods that went would be ordered again in the next lull.
        yield Limit(cause, least=now if cause is Cause.THROTTLED else min(before, now))
        yield Limit(cause, most=max(before * (ILL_GROWTH if provider.most_calls_succeed(s) else 1), now), tells=True)
        yield Limit(cause, most=s.current.workers, knob=Knob.WORKERS)
    elif before:  # nobody sees whether it is over: that stops no growth
        yield Limit(Cause.UNKNOWN_DEMAND, least=min(before, now))
    elif budget_burns(s):
        yield from _nothing_less(s, Cause.FAILING_RUNS)


def unknown(s: Scene) -> Iterator[Limit]:
    """Unknown may hold or raise capacity, never lower it. Saving waits for a full window and the end of a rollout."""
    p, fallback = s.policy, s.policy.replicas.fallback
    if s.knowledge is not Knowledge.KNOWN:
        yield from _nothing_less(s, Cause.UNKNOWN_DEMAND)
    if p.replicas.external_target is not None and s.value(SignalName.EXTERNAL_DEMAND) is None:
        yield Limit(Cause.UNKNOWN_BACKLOG, least=s.current.replicas)
    if s.target.remembered:
        yield from _nothing_less(s, Cause.UNKNOWN_TARGET)
    if s.known_for_seconds < p.window_seconds:
        yield from _nothing_less(s, Cause.SHORT_HISTORY, seconds=p.window_seconds)
    if s.target.rolling_out:
        yield from _nothing_less(s, Cause.ROLLOUT)
    if fallback is not None and s.memory.blind_observations >= fallback.failure_threshold:
        yield Limit(Cause.FALLBACK, least=fallback.replicas, numbers={"times": fallback.failure_threshold})


def missing_pods(s: Scene) -> Iterator[Limit]:
    """Where pods do not come no more are ordered; but in a rollout the version that works gets most of the new ones."""
    if not s.target.old_ready_replicas and (late := late_pod(s)):
        numbers = {"problem": late.problem, "kind": late.problem_kind}
        yield Limit(Cause.MISSING_PODS, most=s.current.replicas, numbers=numbers, tells=True)


def behavior(s: Scene) -> Iterator[Limit]:
    """The policies of `behavior`, with the HPA's meaning. Without `behavior` there is no rate limit."""
    if (given := s.policy.replicas.behavior) is not None:
        least = allowed(s.current.replicas, given.scale_down, s.memory.changes, s.now, up=False)
        most = allowed(s.current.replicas, given.scale_up, s.memory.changes, s.now, up=True)
        yield Limit(Cause.BEHAVIOR, least=least, numbers={"replicas": least}, tells=True)
        yield Limit(Cause.BEHAVIOR, most=most, numbers={"replicas": most}, tells=True)


def state(s: Scene) -> Iterator[Limit]:
    """A pod that goes takes its state along: only a person takes it away, by a size, a bound or a schedule."""
    if s.policy.state_in_memory:
        order, now = s.memory.open_order, s.current.replicas
        yield Limit(Cause.STATE, least=now if order is None else min(now, order))


def pause_of_one_direction(s: Scene) -> Iterator[Limit]:
    """Memory relief, which comes later, is excepted."""
    if s.policy.paused_scale_in:
        yield from _nothing_less(s, Cause.PAUSED_SCALE_IN)
    if s.policy.paused_scale_out:
        for knob in _SIZES:
            yield Limit(Cause.PAUSED_SCALE_OUT, most=size_of(s.current, knob), knob=knob, tells=knob is not Knob.CACHE)


def memory(s: Scene) -> Iterator[Limit]:
    """Workers at most what fits, whatever else holds them; above the objective the cache gives way."""
    if s.policy.workers.mode is not Mode.OFF and (fits := fit(s)) is not None:
        cause = Cause.KILLS if fits >= int(s.memory.pod_limit.most_workers) else Cause.MEMORY
        least = max(s.policy.workers.min, 1)
        yield Limit(cause, most=fits, knob=Knob.WORKERS, numbers={"runs": max(fits, least)})
        yield Limit(Cause.LEAST_WORKERS, least=least, knob=Knob.WORKERS, tells=True)
    if excess := s.bytes_above_objective:
        yield Limit(Cause.MEMORY_PRESSURE, most=s.current.workers, knob=Knob.WORKERS)
        if (held := s.value(SignalName.CACHE_BYTES)) is not None:
            yield Limit(Cause.MEMORY_PRESSURE, most=max(int(held - excess), 0), knob=Knob.CACHE)


def full_pause(s: Scene) -> Iterator[Limit]:
    """A pause of both directions stops everything, memory relief too: a person has taken over."""
    for knob in _SIZES if s.is_paused else ():
        yield Limit(Cause.PAUSED, size_of(s.current, knob), size_of(s.current, knob), knob)


def bounds(s: Scene) -> Iterator[Limit]:
    """No knob ever leaves the user's bounds; those of a schedule have its name."""
    p, found = s.policy.replicas, window(s.policy.replicas, s.now)
    numbers = {"names": ", ".join(found.names), "low": p.min, "high": p.max} if found else {}
    yield Limit(Cause.SCHEDULE if found else Cause.MINIMUM, least=p.min, numbers=numbers)
    yield Limit(Cause.SCHEDULE if found else Cause.MAXIMUM, most=p.max, numbers=numbers, tells=True)
    for knob, given in ((Knob.WORKERS, s.policy.workers), (Knob.CACHE, s.policy.cache.max_bytes)):
        if given is not None:
            yield Limit(Cause.MINIMUM, least=given.min, knob=knob)
            yield Limit(Cause.MAXIMUM, most=given.max, knob=knob)


_SIZES = (Knob.REPLICAS, Knob.WORKERS, Knob.CACHE)
GUARDS: tuple[Callable[[Scene], Iterator[Limit]], ...] = (
    running_runs,
    failures,
    unknown,
    missing_pods,
    behavior,
    state,
    pause_of_one_direction,
    memory,
    full_pause,
    bounds,
)
"""The weakest first."""
