"""One decision.

    workers  = the most runs that fit into a pod's memory, up to the concurrency at which the pod only gets slower
    replicas = the load expected when a new pod is ready, plus headroom, divided by the runs that a pod can serve

Capacity is what pods have been seen to deliver (`capacity.py`). Both results stay inside the constraints of
`limits.py`. The cache gets the memory that workers leave, and the circuit breaker trips early while most provider calls
fail.

Invariants, whatever the signals say:
- no setting leaves the user's bounds, and zero replicas mean zero;
- missing data may hold or raise capacity, never lower it; only memory may lower workers and cache in that state;
- a pause, a mode or a conflict applies to every setting that it names;
- the same inputs give the same decision, bit for bit.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.behavior import LONGEST_PERIOD_SECONDS
from agentscaler.core.breaker import tune_breaker
from agentscaler.core.cache import tune_cache
from agentscaler.core.decision import Decision
from agentscaler.core.draft import Draft, within
from agentscaler.core.drain import tokens_after
from agentscaler.core.learn import look_around
from agentscaler.core.limits import Cause, limits
from agentscaler.core.memory import Change, Memory
from agentscaler.core.modes import applied, inside, kept_by_hand
from agentscaler.core.observation import Observation
from agentscaler.core.pods import starting_pods
from agentscaler.core.policy import Policy
from agentscaler.core.replicas import size_fleet, slots
from agentscaler.core.report import conditions, diagnose, hpa_replicas, reason_and_summary
from agentscaler.core.scene import Scene
from agentscaler.core.schedules import heed_schedules
from agentscaler.core.settings import Knob, Settings
from agentscaler.core.target import Target
from agentscaler.core.values import replace
from agentscaler.core.workers import size_pods, sized_for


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
    d = Draft(s.live)
    if s.is_stopped:
        return _concluded(
            s, d.set("zero", Knob.REPLICAS, 0, Reason.SCALED_TO_ZERO, "the service is scaled to zero, so tuning stops")
        )
    found = limits(s)
    d = within(size_pods(s, d), Knob.WORKERS, found)
    d = within(tune_cache(s, d), Knob.CACHE, found)
    d = within(size_fleet(s, d), Knob.REPLICAS, found)
    return _concluded(s, tune_breaker(s, d))


def _concluded(s: Scene, d: Draft) -> Decision:
    cache, breaker = inside(d.settings.cache, s.policy.cache), inside(d.settings.breaker, s.policy.breaker)
    advice, work = replace(d.settings, cache=cache, breaker=breaker), s.work
    settings, diagnosis = applied(s, advice), diagnose(s)
    memory = _remembered(s, settings)
    kept = (*kept_by_hand(s, advice, settings, d.kept), *d.kept)
    # Replicas first: they are what people ask about.
    d = replace(d, kept=tuple(sorted(kept, key=lambda each: each.knob is not Knob.REPLICAS)))
    reason, summary = reason_and_summary(s, d, settings, diagnosis)
    named = s.current != s.live and not s.is_stopped
    return Decision(
        current=s.live,
        settings=settings,
        recommended=advice,
        diagnosis=diagnosis,
        steps=d.steps,
        conditions=conditions(s, d, memory),
        memory=memory,
        reason=reason,
        summary=summary,
        needed=d.needed,
        kept=d.kept,
        ordered=named or any(each.cause is Cause.SCHEDULE and each.most is not None for each in d.limiting) or None,
        work=work,
        demand_runs=work.ahead if work else None,
        margin_runs=slots(s, work) - work.lasting if work else None,
        hpa_replicas=hpa_replicas(s, sized_for(s, advice.workers)),
    )


def _remembered(s: Scene, settings: Settings) -> Memory:
    memory, more, order = s.memory, settings.replicas - s.target.replicas, s.memory.open_order
    changes = tuple(change for change in memory.changes if s.now - change.at < LONGEST_PERIOD_SECONDS)
    # An order is done where pods are down to it, or demand adds to them. Without state, demand takes them by itself.
    is_open = order is not None and s.policy.state_in_memory and order < settings.replicas <= s.target.replicas
    tuned = (settings.workers or 0) > (s.live.workers or 0) or settings.cache != s.live.cache
    return replace(
        memory,
        settings=settings,
        decided_at=s.now,
        tuned_at=s.now if tuned else memory.tuned_at,
        changes=(*changes, Change(s.now, more)) if more else changes,
        starting_pods=tuple(pod.name for pod in starting_pods(s)),
        cut_tokens=tokens_after(s, gone=-more),
        open_order=order if is_open else None,
    )
