"""When may the operator repeat its last decision for an unused service, instead of computing a new one?

The time in which it does so is a *rest*. A rest begins only if all of these are true:

1. The service has no runs, and has its minimum of pods.
2. Its metrics have stayed the same for a minute.
3. A decision at the end of the rest would be the same as the present one.

The rest ends after 10 minutes, or as soon as the metrics change.

An *observation* is the metrics that the operator reads for one decision. The controller calls `after_decision` for each
decision that it has computed. Whenever a later one is due, it asks `may_repeat`, and if so calls `after_repeat`. Before
it computes the next decision, it calls `catch_up.state_after`.

Example: the metrics of an idle service stop changing at 12:00. The decisions until 12:01 are still computed. Those
until 12:11 repeat the last one. A run that arrives at 12:05 ends the rest with the first observation that shows it.
"""

from __future__ import annotations

import dataclasses
from typing import Final

from agentscaler.core.constraints import floor
from agentscaler.core.constraints.schedules import window
from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace
from agentscaler.core.rest import catch_up
from agentscaler.core.rest.record import Rest, skipped_decision
from agentscaler.core.rest.signals import has_same_signals, is_unused

CALM_SECONDS: Final = 60.0
"""The seconds for which nothing may change before a rest. They outlast the delays with which problems are reported."""
REST_SECONDS: Final = 600.0
"""The longest rest, in seconds. The decision that follows it updates the status, and may begin the next rest."""


def after_decision(
    previous: Rest | None, policy: Policy, target: Target, observation: Observation, decision: Decision
) -> Rest | None:
    """Return the record of the rest that follows a decision, or None if the service is in use or may still change.

    During the calm minute before a rest, the result is a record that allows no repeat yet.

    Args:
        previous: The result for the previous decision, or None if anything but the metrics has changed since then.
        policy: The policy of the decision.
        target: Its target.
        observation: Its metrics.
        decision: The decision, which must have been applied completely.
    """
    if not is_unused(observation) or not _is_settled(policy, target, decision):
        return None
    now = decision.state.decided_at
    calm_since = now
    # The calm continues from the previous decision, unless the metrics have changed or the clock has moved backwards.
    if previous is not None and previous.latest_at <= now and has_same_signals(previous.observation, observation):
        calm_since = previous.calm_since
    rest = Rest(
        policy=policy,
        target=target,
        observation=observation,
        decision=decision,
        calm_since=calm_since,
        until=now,  # So far, the record allows no repeat. It only carries `calm_since` to the next decision.
        state=decision.state,
        latest=observation,
        latest_at=now,
    )
    if now - calm_since < CALM_SECONDS:
        return rest
    if not _would_last(rest):
        # `_would_last` costs as much as a decision. Returning None restarts the calm period, so that the check is not
        # repeated for every decision.
        return None
    return replace(rest, until=now + REST_SECONDS)


def may_repeat(rest: Rest, observation: Observation, now: float) -> bool:
    """Return whether the decision may be repeated with these metrics, provided that nothing else has changed."""
    policy = rest.policy
    # A long gap between two decisions, or a clock that has moved backwards, needs the handling of a real decision.
    is_on_time = 0 < now - rest.latest_at <= 2 * policy.interval_seconds
    if not is_on_time or now >= rest.until:
        return False
    # Leak detection keeps running during a rest. If it has found a leak, a decision has to react to it.
    if rest.state.leak is not None:
        return False
    # A schedule that has begun or ended since the last decision changes the bounds on the replicas.
    if policy.replicas.schedules and window(policy.replicas, now) != window(policy.replicas, rest.latest_at):
        return False
    # The controller passes the same observation again if it has not read the metrics, as for a service without pods.
    return observation is rest.latest or has_same_signals(rest.observation, observation)


def after_repeat(rest: Rest, observation: Observation, now: float) -> Rest:
    """Return the rest after its decision has been repeated once more."""
    skipped_decisions = (*rest.skipped_decisions, skipped_decision(observation))
    rest = replace(rest, latest=observation, latest_at=now, skipped_decisions=skipped_decisions)
    # Learning from the skipped decisions normally waits for the end of the rest, but some of it has to happen on time.
    if catch_up.is_due(rest, now):
        return replace(rest, state=catch_up.state_after(rest), skipped_decisions=())
    return rest


def ended(rest: Rest) -> Rest:
    """Return a rest that allows no further repeat. It keeps `calm_since`, so that the next rest can begin at once."""
    return replace(rest, until=rest.decision.state.decided_at)


def _is_settled(policy: Policy, target: Target, decision: Decision) -> bool:
    """Return whether the load is known to be zero, and calls for no other pods than those that are running."""
    state = decision.state
    are_metrics_incomplete = state.blind_observations != 0 or state.partial_since is not None
    has_memory_leak = state.leak is not None
    if decision.changed or are_metrics_incomplete or has_memory_leak:
        return False

    is_workload_unreadable = target.remembered  # The API server could not be read, so `target` may be outdated.
    are_pods_changing = target.rolling_out or target.ready_replicas != target.replicas
    if is_workload_unreadable or are_pods_changing:
        return False

    # The skipped decisions are later recorded as copies of the last scrape, so the recent scrapes must show no load.
    do_pods_report_runs = decision.work is not None
    if do_pods_report_runs and any(scrape.load or scrape.forecast_load for scrape in state.work):
        return False

    # If the operator still wants more than the minimum of pods, a scale-in is yet to come.
    minimum_replicas = catch_up.policy_at(policy, target, state.decided_at).replicas.min
    # The floor counts as that minimum, unless it is about to give way because a gate has been idle for long enough.
    if not policy.has_inbound_gate:
        minimum_replicas = max(minimum_replicas, floor.count(state))
    elif policy.replicas.is_min_unstated:
        minimum_replicas = max(minimum_replicas, state.found_replicas or 0)
    return decision.recommended.replicas <= minimum_replicas


def _would_last(rest: Rest) -> bool:
    """Return whether the decision at the end of a whole rest would be the same as the present one.

    A decision can change although the metrics do not, because many rules wait for a time to pass. For example, the
    circuit breaker is reset after 15 minutes without failures. This function therefore simulates a rest of full length
    with the same metrics, makes the decision that would follow it, and compares the two decisions.
    """
    interval_seconds = rest.policy.interval_seconds
    repeats = int(REST_SECONDS // interval_seconds) - 1  # The last decision of those 10 minutes is computed.
    repeated_seconds = repeats * interval_seconds
    last_repeat_at = rest.latest_at + repeated_seconds
    observation = _as_if_later(rest.observation, repeated_seconds)
    skipped_decisions = (skipped_decision(observation),) * repeats
    full_rest = replace(rest, latest=observation, latest_at=last_repeat_at, skipped_decisions=skipped_decisions)

    state = catch_up.state_after(full_rest)
    decision = decide(rest.policy, rest.target, observation, state, last_repeat_at + interval_seconds)
    return _effects(decision) == _effects(rest.decision)


def _effects(decision: Decision) -> tuple[object, ...]:
    """Return the parts of a decision that reach the pods or the conditions."""
    # Besides the four settings, the pods receive these values.
    hints = (decision.horizon_seconds, decision.preferred_runs, decision.trial_runs, decision.extra_runs)
    conditions = [(condition.type, condition.status, condition.reason) for condition in decision.conditions]
    return decision.settings, decision.recommended, decision.standby, decision.diagnosis, hints, conditions


def _as_if_later(observation: Observation, seconds: float) -> Observation:
    """Return the same metrics as if they had been read later."""
    signals = dict(observation.signals)
    for name, signal in observation.signals.items():
        if signal.observed_at is not None:
            signals[name] = dataclasses.replace(signal, observed_at=signal.observed_at + seconds)
    return dataclasses.replace(observation, evaluated_at=observation.evaluated_at + seconds, signals=signals)
