"""When may the operator skip the decisions for an unused service?

Computing the same decision for an idle service again and again wastes CPU. During a *rest*, the operator still reads
the metrics, but repeats its last decision instead of computing a new one. A rest begins only if the service has its
minimum of pods, its signals have stayed the same for a minute, and the decision at the end of the rest would be the
same too. The rest ends after 10 minutes, or with the first pass whose signals differ.

The controller calls `after_decision` after each real decision. In each later pass it asks `may_repeat`, and then calls
`after_repeat`. Before the next real decision, `state_after` brings the controller state up to date.

Invariant: later decisions are the same as they would be without a rest. The estimators must therefore still learn from
the skipped passes. Those passes all had the same signals apart from noise, so the estimators run once, and count that
observation once for each pass (`DecisionContext.passes`).

Example: a rest skips 8 passes. The estimate of a pod's memory then gets the idle memory with the weight of 8 samples.
With the weight of one, idle pods would count for less in the estimate, and the next burst would get a different number
of workers.

Terms:

- A *pass* is one round of the operator's loop for one service: it reads the metrics and makes a decision.
- A *signal* is one number that the operator reads from Prometheus, such as the runs in flight of all pods.
- The *controller state* is what the operator remembers about a service from one decision to the next.
- An *estimator* is a function that learns one fact about the service from its metrics, such as the memory per run.
- A *cohort* is a group of runs that started at about the same time. Comparing their durations shows whether fuller pods
  are slower.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from agentscaler.core.constraints.behavior import MAX_PERIOD_SECONDS
from agentscaler.core.constraints.replica_requests import with_existing_replicas
from agentscaler.core.constraints.schedules import apply_schedules, window
from agentscaler.core.decide import decide
from agentscaler.core.estimators.concurrency import cohorts
from agentscaler.core.learn import build_context
from agentscaler.core.model.cohort import Cohort
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation, Signal, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import RECENT_SECONDS, ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace

CALM_SECONDS: Final = 60.0
"""How long nothing may change before a rest begins. It outlasts the delays with which problems are reported."""
REST_SECONDS: Final = 600.0
"""The longest rest. The decision that follows it updates the status, and may begin the next rest at once."""
MEMORY_TOLERANCE: Final = 0.01
"""The share by which memory may move during a rest. It is smaller than the growth that leak detection records."""
_MEMORY: Final = frozenset({SignalName.MEMORY_MAX_BYTES, SignalName.MEMORY_MEAN_BYTES})
"""The signals to which `MEMORY_TOLERANCE` applies."""
_NOISE: Final = {
    SignalName.CPU_CORES: 0.02,
    SignalName.SCRAPE_WAIT: 0.05,
    SignalName.PROBE_RATE: 0.1,
    SignalName.GATE_THROTTLED_RATIO: 0.02,
    SignalName.IDLE_TIME: inf,
}
"""How far these signals may move during a rest, each in its own unit. They are never constant in an unused service.

The rate of slow readiness probes has no tolerance. The operator learns how many probes are slow in an idle pod, and
later takes a higher share as a sign that the pod is full. A rest must not hide a change in that idle share.
"""
_SIGNS_OF_USE: Final = (
    SignalName.IN_FLIGHT,
    SignalName.QUEUE_DEPTH,
    SignalName.REQUEST_RATE_60,
    SignalName.REQUEST_RATE_120,
    SignalName.REQUEST_RATE_300,
    SignalName.REQUEST_RATE_600,
    SignalName.REJECTED_RATE,
    SignalName.REJECTED_BREAKER_RATE,
    SignalName.UPSTREAM_CALL_RATE,
    SignalName.BACKGROUND_RUNS,
    SignalName.EXTERNAL_DEMAND,
    SignalName.EXTERNAL_RUNNING,
)
"""The signals that show a run, a job or a provider call. A service rests only while none of them is above 0."""


class Pass(NamedTuple):
    """The two things that differ between the skipped passes of a rest, and that the controller state needs."""

    scraped_at: float
    """When Prometheus scraped the runs in flight that this pass has read, in Unix seconds."""
    cohort: Cohort | None
    """The cohort that this pass has read. It has no runs, but its start and end decide where later cohorts begin."""


@dataclass(frozen=True)
class Rest:
    """A decision on an unused service, with its inputs and the passes that have repeated it. Times are Unix seconds."""

    policy: Policy
    target: Target
    observation: Observation
    """The signals that later ones are compared with."""
    decision: Decision
    calm_since: float
    """Since when decisions have had the same inputs."""
    until: float
    """When the rest ends. It is the time of the decision if no pass may repeat it."""
    state: ControllerState
    """The controller state without the `unlearned` passes."""
    latest: Observation
    """The signals of the latest pass."""
    passed_at: float
    """The time of the latest pass."""
    unlearned: tuple[Pass, ...] = ()
    """The passes that `state` has not learned from. They include the latest one, if there are any."""

    @property
    def is_in_progress(self) -> bool:
        """Whether later passes may repeat the decision."""
        return self.until > self.decision.state.decided_at


def is_unused(observation: Observation) -> bool:
    """Return whether no signal shows a run, a job or a provider call.

    A missing signal shows none either. Before a rest begins, `_is_settled` therefore checks that the load is known.
    """
    return not any(map(observation.at_least, _SIGNS_OF_USE))


def after_decision(
    previous: Rest | None, policy: Policy, target: Target, observation: Observation, decision: Decision
) -> Rest | None:
    """Return the rest that follows a decision, or None if the service is in use or may still change.

    Args:
        previous: The result for the previous decision, or None if anything but the signals has changed since then.
        policy: The policy of the decision.
        target: Its target.
        observation: Its signals.
        decision: The decision, which must have been applied completely.
    """
    if not is_unused(observation) or not _is_settled(policy, target, decision):
        return None
    now = decision.state.decided_at
    calm_since = now
    if previous is not None and previous.passed_at <= now and _has_same_signals(previous.observation, observation):
        calm_since = previous.calm_since
    # This rest ends at once (`until` is now). It only carries `calm_since` to the next decision.
    rest = Rest(policy, target, observation, decision, calm_since, now, decision.state, observation, now)
    if now - calm_since < CALM_SECONDS:
        return rest
    if not _would_last(rest):
        # `_would_last` costs as much as a decision. Returning None restarts the calm period, so that the check is not
        # repeated in every pass.
        return None
    return replace(rest, until=now + REST_SECONDS)


def may_repeat(rest: Rest, observation: Observation, now: float) -> bool:
    """Return whether a pass with these signals may repeat the decision, provided that nothing else has changed."""
    policy = rest.policy
    is_on_time = 0 < now - rest.passed_at <= 2 * policy.interval_seconds
    if not is_on_time or now >= rest.until or rest.state.leak is not None:
        return False
    if policy.replicas.schedules and window(policy.replicas, now) != window(policy.replicas, rest.passed_at):
        return False
    return observation is rest.latest or _has_same_signals(rest.observation, observation)


def after_repeat(rest: Rest, observation: Observation, now: float) -> Rest:
    """Return the rest after a pass that has repeated its decision."""
    rest = replace(rest, latest=observation, passed_at=now, unlearned=(*rest.unlearned, _pass_of(observation)))
    return replace(rest, state=state_after(rest), unlearned=()) if _ends_period(rest, now) else rest


def state_after(rest: Rest) -> ControllerState:
    """Return the controller state that has learned from all passes of a rest so far."""
    if not rest.unlearned:
        return rest.state
    now = rest.passed_at
    state = _with_earlier_passes(rest)
    policy = _policy_at(rest.policy, rest.target, now)
    learned = build_context(policy, rest.target, rest.latest, state, now, passes=len(rest.unlearned)).state
    changes = tuple(change for change in learned.changes if now - change.at < MAX_PERIOD_SECONDS)
    return replace(learned, decided_at=now, changes=changes)


def ended(rest: Rest) -> Rest:
    """Return a rest that allows no further repeat. It keeps `calm_since`, so that the next rest can begin at once."""
    return replace(rest, until=rest.decision.state.decided_at)


def _ends_period(rest: Rest, now: float) -> bool:
    """Return whether an estimator's measuring period ends in this pass, so that the estimators have to run now.

    Two estimators measure in periods of a fixed length: leak detection, and the record of the load that pods have
    served well. Each begins its next period when it runs. If it ran only at the end of the rest, all later periods
    would begin later than they would without a rest.
    """
    state = rest.state
    memory = state.climb.window
    served = state.served.period
    if memory is not None and state.decided_at - memory.at < rest.policy.window_seconds <= now - memory.at:
        return True
    return served is not None and state.decided_at - served.since < RECENT_SECONDS <= now - served.since


def _with_earlier_passes(rest: Rest) -> ControllerState:
    """Return the state with an entry for each skipped pass, except for the latest one, which `build_context` adds.

    Most estimators keep only sums, to which one update can add several passes. Two parts of the state depend on the
    time of each single pass: the cohort that is being gathered, and the list of recent scrapes.
    """
    state = rest.state
    earlier = rest.unlearned[:-1]
    cohort = state.cohort
    span_seconds = cohorts.span_seconds(state.capacity, rest.latest)
    for each in earlier:
        cohort = cohorts.extended(cohort, each.cohort, span_seconds)
    if rest.decision.work is None:
        return replace(state, cohort=cohort)
    # The forecast compares a new load with the last few scrapes. A burst that ends the rest must find those scrapes in
    # the state, so the last entry, which has no load, is copied to the time of each skipped scrape.
    last = state.work[-1]
    times = dict.fromkeys(each.scraped_at for each in earlier if each.scraped_at > last.at)
    return replace(state, cohort=cohort, work=(*state.work, *(replace(last, at=at) for at in times)))


def _is_settled(policy: Policy, target: Target, decision: Decision) -> bool:
    """Return whether the load is known to be zero, and calls for no other pods than those that are running."""
    state = decision.state
    if decision.changed or state.blind_observations or state.partial_since is not None or state.leak is not None:
        return False
    if target.rolling_out or target.remembered or target.ready_replicas != target.replicas:
        return False
    if decision.work is not None and any(each.load or each.forecast_load for each in state.work):
        return False
    return decision.recommended.replicas <= _policy_at(policy, target, state.decided_at).replicas.min


def _would_last(rest: Rest) -> bool:
    """Return whether the decision at the end of a whole rest would be the same as the present one.

    A decision can change although the signals do not, because many rules wait for a time to pass. For example, the
    circuit breaker is reset after 15 minutes without failures. This function therefore simulates a rest of full length
    with the same signals, makes the decision that would follow it, and compares the two decisions.
    """
    interval_seconds = rest.policy.interval_seconds
    repeats = int(REST_SECONDS // interval_seconds) - 1
    seconds = repeats * interval_seconds
    observation = _later(rest.observation, seconds)
    passed_at = rest.passed_at + seconds
    whole = replace(rest, latest=observation, passed_at=passed_at, unlearned=(_pass_of(observation),) * repeats)
    decision = decide(rest.policy, rest.target, observation, state_after(whole), passed_at + interval_seconds)
    return _effects(decision) == _effects(rest.decision)


def _effects(decision: Decision) -> tuple[object, ...]:
    """Return the parts of a decision that reach the pods or the conditions."""
    hints = (decision.horizon_seconds, decision.preferred_runs, decision.trial_runs, decision.extra_runs)
    conditions = [(each.type, each.status, each.reason) for each in decision.conditions]
    return decision.settings, decision.recommended, decision.standby, decision.diagnosis, hints, conditions


def _has_same_signals(before: Observation, after: Observation) -> bool:
    """Return whether two observations differ only by noise, and the later one shows no provider call or counted run."""
    if before.problems != after.problems or before.signals.keys() != after.signals.keys():
        return False
    if before.rate_seconds != after.rate_seconds or before.service_buckets != after.service_buckets:
        return False
    if after.calls or (after.cohort is not None and after.cohort.levels):
        return False
    if after.counts_cohorts not in {None, before.counts_cohorts}:
        return False
    for name, old in before.signals.items():
        new = after.signals[name]
        if new.health is not old.health or new.derived != old.derived:
            return False
        if new.value != old.value and not _is_noise(name, old, new):
            return False
    return True


def _is_noise(name: SignalName, old: Signal, new: Signal) -> bool:
    if old.value is None or new.value is None:
        return False
    tolerance = MEMORY_TOLERANCE * old.value if name in _MEMORY else _NOISE.get(name, 0.0)
    return abs(new.value - old.value) <= tolerance


def _later(observation: Observation, seconds: float) -> Observation:
    """Return the same signals as if they had been observed later."""
    signals = {
        name: each if each.observed_at is None else dataclasses.replace(each, observed_at=each.observed_at + seconds)
        for name, each in observation.signals.items()
    }
    return dataclasses.replace(observation, evaluated_at=observation.evaluated_at + seconds, signals=signals)


def _pass_of(observation: Observation) -> Pass:
    return Pass(observation.signal(SignalName.IN_FLIGHT).observed_at or observation.evaluated_at, observation.cohort)


def _policy_at(policy: Policy, target: Target, now: float) -> Policy:
    return apply_schedules(with_existing_replicas(policy, target.replicas), target.replicas, now)
