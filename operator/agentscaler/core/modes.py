"""What people say of the knobs: sizes that they name, modes, and the ranges that no limit moves."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TypeVar

from agentscaler.core.decision import Kept
from agentscaler.core.limits import Cause
from agentscaler.core.memory import Memory, Sample
from agentscaler.core.policy import BreakerPolicy, CachePolicy, Mode, Policy, Range, ReplicaPolicy
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Breaker, Cache, Knob, Settings, size_of
from agentscaler.core.values import replace

_Values = TypeVar("_Values", Cache, Breaker)


def named_size(policy: Policy, memory: Memory) -> int | None:
    """`spec.replicas`, where it has been changed since the last decision in mode Auto: that starts from it, once."""
    p = policy.replicas
    return p.manual if p.mode is Mode.AUTO and memory.manual_replicas not in {None, p.manual} else None


def heed_orders(s: Scene) -> Memory:
    """Take note of `spec.replicas`, and of a Deployment that somebody has scaled to zero.

    It is somebody's zero where the last decision left pods and no schedule takes them, or where an adopted Deployment
    is found so. A zero of our own is none, also where the decision was lost on its way into status.
    """
    memory, p, target, named = s.memory, s.policy.replicas, s.target, named_size(s.policy, s.memory)
    last = memory.settings if memory.decided_at else None  # without a decision they are those of a forerunner
    by_hand = (last.replicas > 0 if last else target.adopted) and p.min > 0 and not target.sized_by_us
    stopped = s.current.replicas == 0 and (memory.stopped or (by_hand and not target.conflict))
    memory = replace(memory, stopped=stopped)
    if named is not None:
        memory = replace(memory, needs=(Sample(s.now, float(named)),))
        if named != target.replicas:  # what was there before counts no more
            memory = replace(memory, work=(), peaks=())
        if named and (s.is_paused or target.workers_pending):
            return memory  # the request stays open until it can be applied. A request for zero does not wait.
        memory = replace(memory, open_order=max(named, p.min))
    # Of an object that is new only the schema's default may be a number that nobody wrote.
    written = p.manual != (ReplicaPolicy.manual if memory.manual_replicas is None else memory.manual_replicas)
    is_law = p.mode is not Mode.AUTO and (memory.manual_is_law or written)
    return replace(memory, manual_replicas=p.manual, manual_is_law=is_law)


def applied(s: Scene, advice: Settings) -> Settings:
    """What is to be in force: in mode Auto the advice; else what the user wrote, or what is in force.

    So whoever switches a knob off in the middle of a load keeps what carries it.
    """
    p, live = s.policy, s.live
    if s.is_stopped:  # but the pods of another autoscaler, or of an older object, are not ours to take
        return live if s.target.conflict and not s.target.may_grow else replace(live, replicas=0)
    replicas = min(max(live.replicas, p.replicas.min), p.replicas.max) if s.is_paused else advice.replicas
    if p.replicas.mode is not Mode.AUTO:
        replicas = p.replicas.manual if s.memory.manual_is_law else live.replicas
    if s.target.conflict:
        # Two hands on one size: nothing is taken away, and what demand needs comes back when its time has come.
        replicas = max(replicas, live.replicas) if s.target.may_grow else live.replicas
    workers = advice.workers if p.workers.mode is Mode.AUTO else p.workers.initial or live.workers
    cache = advice.cache if p.cache.mode is Mode.AUTO else each_value(live.cache, p.cache, _written)
    breaker = advice.breaker if p.breaker.mode is Mode.AUTO else each_value(live.breaker, p.breaker, _written)
    return replace(advice, replicas=replicas, workers=workers, cache=cache, breaker=breaker)


def kept_by_hand(s: Scene, advice: Settings, settings: Settings, kept: tuple[Kept, ...]) -> Iterator[Kept]:
    """What stands above all limits, also where those have `kept` the same: other hands, and modes that do not act."""
    for knob, mode in ((Knob.REPLICAS, s.policy.replicas.mode), (Knob.WORKERS, s.policy.workers.mode)):
        by_hand = mode is not Mode.AUTO or (knob is Knob.REPLICAS and s.target.conflict)
        value, limited = size_of(settings, knob), any(each.knob is knob for each in kept)
        if value is not None and by_hand and (limited or value != size_of(advice, knob)):
            cause = Cause.OTHER_WRITER if mode is Mode.AUTO else Cause.MODE
            yield Kept(knob, cause.label, value, cause.reason, cause.words.format(mode=mode))


def each_value(
    values: _Values, policy: CachePolicy | BreakerPolicy, rule: Callable[[Range, int | None], int | None]
) -> _Values:
    """Each value after a rule, with the policy's range of the same name; without a range it is left to the agent."""
    now = vars(values)
    return replace(values, **{name: r and rule(r, now[name]) for name, r in vars(policy).items() if name in now})


def inside(values: _Values, policy: CachePolicy | BreakerPolicy) -> _Values:
    """The values inside the user's ranges."""
    return each_value(values, policy, lambda bounds, value: None if value is None else bounds.clamped(value))


def _written(bounds: Range, value: int | None) -> int | None:
    return value if bounds.initial is None else bounds.initial
