"""One decision.

    workers  = the most runs that surely fit into a pod: always open, since a slot that is idle costs nothing
    replicas = the work that will be there when a new pod is ready, with a reserve, over the runs of a pod

Both inside the limits of `limits.py`, which is also the list of answers to "why did it not scale?". The cache has what
workers leave, and the circuit breaker trips early while most calls fail.

Invariants, whatever the signals say:
- no knob is moved out of the user's bounds, and zero replicas mean zero;
- what is not known may hold or raise capacity, never lower it; memory alone may lower workers and cache;
- a pause, a mode or a conflict is obeyed by every knob that it names;
- the same inputs give the same decision, bit for bit.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from agentscaler.core.behavior import HPA_TOLERANCE
from agentscaler.core.breaker import tune_breaker
from agentscaler.core.cache import tune_cache
from agentscaler.core.decision import Decision, Kept
from agentscaler.core.draft import Draft, within
from agentscaler.core.drain import remember_cuts
from agentscaler.core.learn import look_around
from agentscaler.core.limits import Cause, limits
from agentscaler.core.memory import Change, Memory
from agentscaler.core.modes import inside_ranges, obey_modes
from agentscaler.core.observation import Observation, SignalName
from agentscaler.core.policy import Mode, Policy
from agentscaler.core.replicas import remember_work, size_fleet, slots
from agentscaler.core.report import conditions, main_reason, summary
from agentscaler.core.scene import Scene
from agentscaler.core.schedules import heed_schedules
from agentscaler.core.settings import Knob, Settings
from agentscaler.core.start import first, is_stopped, stopped
from agentscaler.core.target import Target
from agentscaler.core.values import replace
from agentscaler.core.workers import size_pods, sized_for

LONGEST_PERIOD_SECONDS = 1800.0
"""Of a rate policy."""


def decide(policy: Policy, target: Target, observation: Observation, memory: Memory, now: float) -> Decision:
    """Decide all four knobs of one object. It raises nothing.

    Args:
        policy: what the user wants, every default filled in.
        target: live facts of the Deployment.
        observation: all signals of this tick.
        memory: what the last decision of this object left; `Memory()` for a new one.
        now: Unix seconds.
    """
    s = look_around(heed_schedules(policy, target.replicas, now), target, observation, memory, now)
    if is_stopped(s):
        return _concluded(s, stopped(s))
    found, d = limits(s), first(s)
    d = within(size_pods(s, d), Knob.WORKERS, found)
    d = within(tune_cache(s, d), Knob.CACHE, found)
    d = within(size_fleet(s, d), Knob.REPLICAS, found)
    return _concluded(s, tune_breaker(s, d))


def _concluded(s: Scene, d: Draft) -> Decision:
    live = replace(s.current, replicas=s.target.replicas)
    d = replace(d, settings=inside_ranges(s.policy, d.settings))
    settings = _applied(s, d.settings)
    memory = _remembered(s, settings)
    always = {Cause.MEMORY_PRESSURE: s.memory_excess_bytes > 0, Cause.NAMED_SIZE: memory.open_order is not None}
    # Replicas first: they are what people ask about.
    kept = sorted((*_by_hand(s, d, settings), *d.kept), key=lambda each: each.knob is not Knob.REPLICAS)
    told = (*d.told, *((cause.reason, cause.told) for cause, holds in always.items() if holds))
    d = replace(d, told=told, kept=tuple(kept))
    return Decision(
        current=live,
        settings=settings,
        recommended=d.settings,
        diagnosis=s.diagnosis,
        steps=d.steps,
        conditions=conditions(s, d),
        memory=memory,
        reason=main_reason(s, d, live, settings),
        summary=summary(s, d, live, settings),
        needed=d.needed,
        kept=d.kept,
        ordered=d.ordered or None,
        work=s.work,
        demand_runs=s.work.ahead if s.work is not None else None,
        margin_runs=slots(s, s.work) - s.work.lasting if s.work is not None else None,
        hpa_replicas=_hpa(s, sized_for(s, d.settings.workers)),
    )


def _by_hand(s: Scene, d: Draft, settings: Settings) -> Iterator[Kept]:
    """What stands above all limits: other hands on the size, and modes that do not act."""
    advised, modes = d.settings, {Knob.REPLICAS: s.policy.replicas.mode, Knob.WORKERS: s.policy.workers.mode}
    sizes = {Knob.REPLICAS: (advised.replicas, settings.replicas), Knob.WORKERS: (advised.workers, settings.workers)}
    for knob, (wanted, value) in sizes.items():
        if value is not None and value != wanted:
            cause = Cause.OTHER_WRITER if s.target.conflict and modes[knob] is Mode.AUTO else Cause.MODE
            yield Kept(knob, cause.label, value, cause.reason, cause.words.format(mode=modes[knob]))


def _applied(s: Scene, recommended: Settings) -> Settings:
    """What is to be in force of what is recommended: modes, a full pause and other hands on the size have their say."""
    live, bounds = replace(s.current, replicas=s.target.replicas), s.policy.replicas
    if is_stopped(s):
        return replace(live, replicas=0)
    settings = obey_modes(s.policy, live, recommended, keep_replicas=not s.memory.manual_is_law)
    if s.is_paused and bounds.mode is Mode.AUTO:
        settings = replace(settings, replicas=min(max(live.replicas, bounds.min), bounds.max))
    if s.target.conflict:
        # Two hands on one size: nothing is taken away, and what demand needs comes back when its time has come.
        grown = max(settings.replicas, live.replicas) if s.target.may_grow else live.replicas
        settings = replace(settings, replicas=grown)
    return settings


def _remembered(s: Scene, settings: Settings) -> Memory:
    memory = remember_cuts(s, settings.replicas, remember_work(s, s.memory))
    if settings.cache != s.current.cache:
        memory = replace(memory, cache_changed_at=s.now)
    changes = tuple(change for change in memory.changes if s.now - change.at < LONGEST_PERIOD_SECONDS)
    if settings.replicas != s.target.replicas:
        changes = (*changes, Change(s.now, settings.replicas - s.target.replicas))
    if (settings.workers or 0) > (s.current.workers or 0):
        memory = replace(memory, last_minutes=replace(memory.last_minutes, opened_at=s.now))
    order = memory.open_order
    if order is not None and not (s.policy.state_in_memory and order < settings.replicas <= s.target.replicas):
        # Pods are down to it, or demand has added to them; where pods keep no state, demand takes them away by itself.
        order = None
    return replace(memory, changes=changes, open_order=order, settings=settings, decided_at=s.now)


def _hpa(s: Scene, workers: int) -> int | None:
    """Replicas by autoscaling/v2 on a pods metric of running work, target 70 % of the workers: a comparison."""
    running, ready, bounds = s.value(SignalName.IN_FLIGHT), s.target.ready_replicas, s.policy.replicas
    if running is None or ready < 1:
        return None if running is None else s.target.replicas
    ratio = round(1000 * running) // ready / round(700 * workers)  # the HPA counts in thousandths
    wanted = s.target.replicas if abs(ratio - 1.0) <= HPA_TOLERANCE else ceil(ratio * ready)
    return min(max(wanted, bounds.min), bounds.max)
