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
from agentscaler.core.drain import cut_runs, pods_that_may_go
from agentscaler.core.fit import fit
from agentscaler.core.objectives import budget_burns
from agentscaler.core.observation import SignalName
from agentscaler.core.pods import late_pods
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Knowledge, Scene
from agentscaler.core.schedules import window
from agentscaler.core.settings import Knob

ILL_GROWTH = 4
"""Replicas over those from before while the provider fails in part: calls that hang take workers from the others."""


class Cause(Enum):
    """Reason and words; then what a condition says, where the words hold numbers that drift."""

    RARE_RUN = Reason.MEMORY_LIMITED, "with more than {runs} runs a pod has no memory left for a rare large one"
    RECENT_WORK = Reason.STABILIZED, "within the last {seconds:.0f} s {replicas} were needed"
    WAITING_RUNS = Reason.STABILIZED, "runs wait: the pods that were ordered for them stay"
    SPARE_SLOTS = Reason.WITHIN_TOLERANCE, "fewer than {replicas} would be full by chance, and soon be ordered again"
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
    FALLBACK = Reason.FALLBACK, "demand has not been known for {times} observations: at least {replicas} pods"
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
    KILLS = Reason.MEMORY_PRESSURE, "pods are killed for memory: {runs} workers for now"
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
    MINIMUM = Reason.BOUNDED_MIN, "the minimum is {value}"
    MAXIMUM = Reason.BOUNDED_MAX, "the maximum is {value}", "demand asks for more than the maximum of {value}"
    OTHER_WRITER = Reason.HOLDING_CONFLICT, "somebody else writes the size of the target"
    MODE = Reason.RECOMMEND_ONLY, "the mode is {mode}: what is decided is advice"

    def __init__(self, reason: Reason, words: str, told: str = "") -> None:
        self.reason = reason
        self.words = words
        self.told = told or words
        self.label = self.name.lower().replace("_", "-")


class Limit(NamedTuple):
    """What one knob may be. Of the cache it bounds the size."""

    cause: Cause
    knob: Knob
    least: int | None = None
    most: int | None = None
    numbers: Mapping[str, object] = {}
    """For the words."""
    tells: bool = False
    """Whether the condition ScalingLimited speaks of it where it acts."""

    @property
    def why(self) -> str:
        """In words, with numbers."""
        return self.cause.words.format(**self.numbers)

    @property
    def condition(self) -> str:
        """In words that stay the same from tick to tick, or each tick would be a write."""
        return self.cause.told.format(**self.numbers)

    def clamped(self, value: int) -> int:
        """The value inside of it."""
        if self.least is not None and value < self.least:
            value = self.least
        return self.most if self.most is not None and value > self.most else value


def limits(s: Scene) -> tuple[Limit, ...]:
    """All limits of now, the weakest first: where two disagree, the later one wins."""
    return tuple(limit for guard in GUARDS for limit in guard(s))


def _nothing_less(s: Scene, cause: Cause, **numbers: object) -> Iterator[Limit]:
    """Replicas and workers stay what they are at least. The cache may always give way: it holds nobody's work."""
    now = s.current
    yield Limit(cause, Knob.REPLICAS, least=now.replicas, numbers=numbers)
    yield Limit(cause, Knob.WORKERS, least=now.workers, numbers=numbers)


def running_runs(s: Scene) -> Iterator[Limit]:
    """No more pods go than the runs that may be cut with them allow; idle ones go free."""
    each = cut_runs(s)
    if each > 0:
        numbers = {"runs": each, "grace": s.target.grace_seconds}
        least = s.current.replicas - pods_that_may_go(s, each)
        yield Limit(Cause.RUNNING_RUNS, Knob.REPLICAS, least=least, numbers=numbers)


def ill_provider(s: Scene) -> Iterator[Limit]:
    """Calls that fail or hang look like less or more work, and are neither."""
    before, now = s.memory.replicas_before_outage, s.current.replicas
    if before and not provider.hides_demand(s):  # nobody sees whether it is over: that stops no growth
        yield Limit(Cause.UNKNOWN_DEMAND, Knob.REPLICAS, least=min(before, now))
    elif before:
        cause = Cause.THROTTLED if provider.is_throttled(s.observation) else Cause.FAILING_PROVIDER
        most = max(before * (ILL_GROWTH if provider.most_calls_succeed(s) else 1), now)
        # 429s come in waves, as breakers open and close: pods that went would be ordered again in the next lull.
        yield Limit(cause, Knob.REPLICAS, least=now if cause is Cause.THROTTLED else min(before, now))
        yield Limit(cause, Knob.REPLICAS, most=most, tells=True)
        yield Limit(cause, Knob.WORKERS, most=s.current.workers)


def failing_runs(s: Scene) -> Iterator[Limit]:
    """Saving waits while the error budget burns."""
    if not s.memory.replicas_before_outage and budget_burns(s):
        yield from _nothing_less(s, Cause.FAILING_RUNS)


def unknown_demand(s: Scene) -> Iterator[Limit]:
    """Unknown may hold or raise capacity, never lower it."""
    if s.knowledge is not Knowledge.KNOWN:
        yield from _nothing_less(s, Cause.UNKNOWN_DEMAND)
    if s.policy.replicas.external_target is not None and s.value(SignalName.EXTERNAL_DEMAND) is None:
        yield Limit(Cause.UNKNOWN_BACKLOG, Knob.REPLICAS, least=s.current.replicas)


def too_early(s: Scene) -> Iterator[Limit]:
    """Saving waits for the API server, a full window of signals and the end of a rollout."""
    if s.target.remembered:
        yield from _nothing_less(s, Cause.UNKNOWN_TARGET)
    if s.known_for_seconds < s.policy.window_seconds:
        yield from _nothing_less(s, Cause.SHORT_HISTORY, seconds=s.policy.window_seconds)
    if s.target.rolling_out:
        yield from _nothing_less(s, Cause.ROLLOUT)


def fallback(s: Scene) -> Iterator[Limit]:
    """After so many observations in a row without a known demand: the user's size, and never fewer than what runs."""
    wanted = s.policy.replicas.fallback
    if wanted is not None and s.memory.blind_observations >= wanted.failure_threshold:
        numbers = {"times": wanted.failure_threshold, "replicas": wanted.replicas}
        yield Limit(Cause.FALLBACK, Knob.REPLICAS, least=wanted.replicas, numbers=numbers)


def missing_pods(s: Scene) -> Iterator[Limit]:
    """Pods on their way are counted as if they were here, until they do not come: then no more are ordered.

    In a rollout whose new pods do not come more pods still help: the version that works gets most of them.
    """
    problem = "" if s.target.old_ready_replicas else late_pods(s)
    if problem:
        # The part after the colon counts nodes and seconds: it belongs to the words, not to a condition.
        numbers = {"problem": problem, "kind": problem.split(":")[0]}
        yield Limit(Cause.MISSING_PODS, Knob.REPLICAS, most=s.current.replicas, numbers=numbers, tells=True)


def behavior(s: Scene) -> Iterator[Limit]:
    """The policies of `behavior`, with the HPA's meaning. Without `behavior` there is no rate limit."""
    if s.policy.replicas.behavior is not None:
        least, most = allowed(s.current.replicas, s.policy.replicas.behavior, s.memory.changes, s.now)
        yield Limit(Cause.BEHAVIOR, Knob.REPLICAS, least=least, numbers={"replicas": least}, tells=True)
        yield Limit(Cause.BEHAVIOR, Knob.REPLICAS, most=most, numbers={"replicas": most}, tells=True)


def state(s: Scene) -> Iterator[Limit]:
    """A pod that goes takes its state along: only a person takes it away, by a size, a bound or a schedule."""
    if s.policy.state_in_memory:
        order, least = s.memory.open_order, s.current.replicas
        yield Limit(Cause.STATE, Knob.REPLICAS, least=least if order is None else min(least, order))


def pause_of_one_direction(s: Scene) -> Iterator[Limit]:
    """Memory relief, which comes later, is excepted."""
    if s.policy.paused_scale_in:
        yield from _nothing_less(s, Cause.PAUSED_SCALE_IN)
    if s.policy.paused_scale_out:
        now = s.current
        yield Limit(Cause.PAUSED_SCALE_OUT, Knob.REPLICAS, most=now.replicas, tells=True)
        yield Limit(Cause.PAUSED_SCALE_OUT, Knob.WORKERS, most=now.workers, tells=True)
        yield Limit(Cause.PAUSED_SCALE_OUT, Knob.CACHE, most=now.cache.max_bytes)


def memory(s: Scene) -> Iterator[Limit]:
    """Workers at most what fits, whatever else holds them; above the objective the cache gives way."""
    if s.policy.workers.mode is not Mode.OFF:
        fits, least = fit(s), max(s.policy.workers.min, 1)
        if fits is not None:
            cause = Cause.KILLS if fits >= int(s.memory.pod_limit.most_workers) else Cause.MEMORY
            yield Limit(cause, Knob.WORKERS, most=fits, numbers={"runs": max(fits, least)})
            yield Limit(Cause.LEAST_WORKERS, Knob.WORKERS, least=least, tells=True)
    if s.memory_excess_bytes > 0:
        yield Limit(Cause.MEMORY_PRESSURE, Knob.WORKERS, most=s.current.workers)
        held = s.value(SignalName.CACHE_BYTES)
        if held is not None:
            yield Limit(Cause.MEMORY_PRESSURE, Knob.CACHE, most=max(int(held - s.memory_excess_bytes), 0))


def full_pause(s: Scene) -> Iterator[Limit]:
    """A pause of both directions stops everything, memory relief too: a person has taken over."""
    if s.is_paused:
        for knob, now in ((Knob.REPLICAS, s.current.replicas), (Knob.WORKERS, s.current.workers)):
            yield Limit(Cause.PAUSED, knob, now, now)
        yield Limit(Cause.PAUSED, Knob.CACHE, s.current.cache.max_bytes, s.current.cache.max_bytes)


def bounds(s: Scene) -> Iterator[Limit]:
    """No knob ever leaves the user's bounds; those of a schedule have its name."""
    low, high, workers = s.policy.replicas.min, s.policy.replicas.max, s.policy.workers
    found = window(s.policy.replicas, s.now)
    if found is not None:
        numbers = {"names": ", ".join(found.names), "low": low, "high": high}
        yield Limit(Cause.SCHEDULE, Knob.REPLICAS, least=low, numbers=numbers)
        yield Limit(Cause.SCHEDULE, Knob.REPLICAS, most=high, numbers=numbers, tells=True)
    else:
        yield Limit(Cause.MINIMUM, Knob.REPLICAS, least=low, numbers={"value": low})
        yield Limit(Cause.MAXIMUM, Knob.REPLICAS, most=high, numbers={"value": high}, tells=True)
    yield Limit(Cause.MINIMUM, Knob.WORKERS, least=workers.min, numbers={"value": workers.min})
    yield Limit(Cause.MAXIMUM, Knob.WORKERS, most=workers.max, numbers={"value": workers.max})
    if s.policy.cache.max_bytes is not None:
        size = s.policy.cache.max_bytes
        yield Limit(Cause.MINIMUM, Knob.CACHE, least=size.min, numbers={"value": size.min})
        yield Limit(Cause.MAXIMUM, Knob.CACHE, most=size.max, numbers={"value": size.max})


GUARDS: tuple[Callable[[Scene], Iterator[Limit]], ...] = (
    running_runs,
    ill_provider,
    failing_runs,
    unknown_demand,
    too_early,
    fallback,
    missing_pods,
    behavior,
    state,
    pause_of_one_direction,
    memory,
    full_pause,
    bounds,
)
"""The weakest first."""
