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

from agentscaler.api.conditions import Reason
from agentscaler.core.breaker import tune_breaker
from agentscaler.core.cache import tune_cache
from agentscaler.core.decision import Decision
from agentscaler.core.draft import Draft, within
from agentscaler.core.drain import remember_cuts
from agentscaler.core.learn import look_around
from agentscaler.core.limits import Cause, limits
from agentscaler.core.memory import Change, Memory
from agentscaler.core.modes import applied, inside_ranges, kept_by_hand
from agentscaler.core.observation import Observation
from agentscaler.core.policy import Policy
from agentscaler.core.replicas import remember_work, size_fleet, slots
from agentscaler.core.report import conditions, diagnose, hpa_replicas, main_reason, summary
from agentscaler.core.scene import Scene
from agentscaler.core.schedules import heed_schedules
from agentscaler.core.settings import Knob, Settings
from agentscaler.core.start import first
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
    if s.is_stopped:
        why = "spec.replicas is 0: no pods, and tuning stops"
        return _concluded(s, Draft(s.live).replicas("zero", 0, Reason.SCALED_TO_ZERO, why))
    found, d = limits(s), first(s)
    d = within(size_pods(s, d), Knob.WORKERS, found)
    d = within(tune_cache(s, d), Knob.CACHE, found)
    d = within(size_fleet(s, d), Knob.REPLICAS, found)
    return _concluded(s, tune_breaker(s, d))


def _concluded(s: Scene, d: Draft) -> Decision:
    d = replace(d, settings=inside_ranges(s.policy, d.settings))
    settings, diagnosis = applied(s, d.settings), diagnose(s)
    memory = _remembered(s, settings)
    always = {Cause.MEMORY_PRESSURE: s.memory_excess_bytes > 0, Cause.NAMED_SIZE: memory.open_order is not None}
    # Replicas first: they are what people ask about.
    kept = sorted((*kept_by_hand(s, d, settings), *d.kept), key=lambda each: each.knob is not Knob.REPLICAS)
    told = (*d.told, *((cause.reason, cause.told) for cause, holds in always.items() if holds))
    d = replace(d, told=told, kept=tuple(kept))
    return Decision(
        current=s.live,
        settings=settings,
        recommended=d.settings,
        diagnosis=diagnosis,
        steps=d.steps,
        conditions=conditions(s, d),
        memory=memory,
        reason=main_reason(s, d, settings, diagnosis),
        summary=summary(s, d, settings, diagnosis),
        needed=d.needed,
        kept=d.kept,
        ordered=d.ordered or None,
        work=s.work,
        demand_runs=s.work.ahead if s.work is not None else None,
        margin_runs=slots(s, s.work) - s.work.lasting if s.work is not None else None,
        hpa_replicas=hpa_replicas(s, sized_for(s, d.settings.workers)),
    )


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
