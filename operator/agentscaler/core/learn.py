"""The first half of a decision: learn from the newest metrics, before any setting is chosen.

`build_context` first finds out whether the metrics show all of the load, a part of it, or none. It then runs every
estimator once, in the order of `UPDATES`. Each estimator updates its own part of the controller state. After a restart
of the operator, `restore` runs the same steps on the past metrics that Prometheus still has.

Terms:

- A *pass* is one round of the operator's loop for one service: it reads the metrics and makes a decision.
- A *signal* is one number that the operator reads from Prometheus, such as the runs in flight of all pods.
- The *controller state* is what the operator remembers about a service from one decision to the next.
- An *estimator* is a function that learns one fact about the service from its metrics, such as the memory per run.
- The *metrics window* is the time that latency quantiles and error ratios cover, 2 minutes by default.
- An *observation* is all signals of one service in one pass.
- The *transient fields* are the parts of the controller state that are not stored in the status, such as the load of
  the last minutes. A restart loses them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from agentscaler.core.constraints.replica_requests import requested_replicas, track_replica_requests
from agentscaler.core.estimators.concurrency.backlog import learn_backlog
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.concurrency.cohorts import gather_cohort
from agentscaler.core.estimators.concurrency.learning import learn_capacity, remember_runs
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.estimators.demand.load import measure_work
from agentscaler.core.estimators.demand.routing import learn_routing
from agentscaler.core.estimators.memory.climb import watch_climb
from agentscaler.core.estimators.memory.growth import watch_growth
from agentscaler.core.estimators.memory.kills import learn_kills
from agentscaler.core.estimators.memory.leak_detection import learn_leak
from agentscaler.core.estimators.memory.regression import learn_footprint
from agentscaler.core.estimators.memory.usage import learn_usage
from agentscaler.core.estimators.own_metrics.peak import learn_peak
from agentscaler.core.estimators.own_metrics.steps import earned_runs, learn_served_load
from agentscaler.core.estimators.provider import watch_provider
from agentscaler.core.estimators.scrapes import watch_timeouts
from agentscaler.core.estimators.slo.crashes import watch_crashes
from agentscaler.core.estimators.slo.error_budget import count_ended
from agentscaler.core.estimators.slo.experiment import learn_experiment
from agentscaler.core.estimators.slo.lateness import count_late
from agentscaler.core.estimators.slo.misses import watch_misses
from agentscaler.core.estimators.startup import learn_startup
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import RATE_SECONDS, Health, Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState, Sample, with_transient_fields
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.history import note_needs, note_outage

_WHOLE_STATE = None
"""Marks a step in `UPDATES` that returns the whole controller state instead of one field."""


def build_context(
    policy: Policy, target: Target, observation: Observation, state: ControllerState, now: float, *, passes: int = 1
) -> DecisionContext:
    """Return the context of one decision, with the controller state updated from this observation.

    `passes` is normally 1. For an unused service, the operator skips decisions while the metrics stay the same (see
    `rest`). It then calls this function once for all skipped passes, and `passes` is their number.
    """
    observation = observation.plausible()
    seconds_between_passes = (now - state.decided_at) / passes if state.decided_at else policy.interval_seconds
    live = replace(state.settings or Settings(0), replicas=target.replicas)
    requested = requested_replicas(policy, state)
    ctx = DecisionContext(
        policy=policy,
        target=target,
        observation=observation,
        state=state,
        now=now,
        # A rate covers only the last `RATE_SECONDS`, so an observation cannot stand for a longer time than that.
        elapsed=passes * min(max(seconds_between_passes, 0.0), RATE_SECONDS),
        value=observation.values().get,
        knowledge=_knowledge(policy, target, observation, state),
        live=live,
        current=live if requested is None else replace(live, replicas=requested),
        passes=passes,
    )
    ctx = replace(ctx, state=_after_gap(ctx, seconds_between_passes))
    for field, update in UPDATES:
        result = update(ctx)
        if field is _WHOLE_STATE:
            ctx = replace(ctx, state=result)
        elif result is not getattr(ctx.state, field):  # Most passes leave several fields as they are.
            ctx = replace(ctx, state=replace(ctx.state, **{field: result}))
    return ctx


def _knowledge(policy: Policy, target: Target, observation: Observation, state: ControllerState) -> Knowledge:
    """Return how much of the load the signals show."""
    if queue.is_only_source(policy, target, observation, state):
        # The pods take jobs from a message broker and export no runs, so only the broker's queue shows the load.
        return Knowledge.EXTERNAL if queue.has_lower_bound(policy, observation) else Knowledge.UNKNOWN
    if observation.value(SignalName.TARGETS) and observation.value(SignalName.TARGETS_UP) == 0:
        # Prometheus knows pods to scrape, and none of them answers.
        return Knowledge.DEAD
    if observation.at_least(SignalName.IN_FLIGHT) is None:
        # Not even a lower bound of the runs in flight is known.
        return Knowledge.UNKNOWN
    if _misses_load_of_some_pods(target, observation) or _lacks_required_signal(policy, observation):
        return Knowledge.PARTIAL
    return Knowledge.KNOWN


def _misses_load_of_some_pods(target: Target, observation: Observation) -> bool:
    """Return whether the service may have more load than its pods report."""
    pods_no_longer_ready = sum(pod.was_ready for pod in target.pods)
    if 2 * pods_no_longer_ready >= max(target.replicas, 2):
        # At least half of the pods have lost their readiness. They get no new runs, so their metrics miss demand.
        return True

    expected_pods = min(target.ready_replicas, target.replicas)
    reporting_pods = observation.value(SignalName.PODS_REPORTING)
    if reporting_pods is not None and reporting_pods < expected_pods:
        return True  # A pod that is not scraped is not necessarily idle.

    # A pod whose scrape times out is probably the busiest.
    responding_pods = observation.value(SignalName.TARGETS_UP) or 0.0
    return bool(observation.value(SignalName.TARGETS_TIMED_OUT)) and responding_pods < expected_pods


def _lacks_required_signal(policy: Policy, observation: Observation) -> bool:
    """Return whether a signal that this service should have is without a trusted value."""
    required = [SignalName.IN_FLIGHT]
    if SignalName.QUEUE_DEPTH in observation.signals:  # Not every framework exports a queue.
        required.append(SignalName.QUEUE_DEPTH)
    if policy.counts_runs or observation.signal(SignalName.REQUEST_RATE_60).health is not Health.EMPTY:
        required.append(SignalName.REQUEST_RATE_60)
    return any(observation.value(name) is None for name in required)


def _after_gap(ctx: DecisionContext, seconds_between_passes: float) -> ControllerState:
    """Return the state adjusted for a long gap between two passes, or for a clock that has moved backwards.

    The load may have been high during the gap, so the operator must not scale in at once. Clearing `known_since` blocks
    a scale-in until a full metrics window has passed. In addition, the current replica count is recorded as needed, so
    that the stabilization window keeps those pods. An HPA does the same when it has no history.
    """
    state = ctx.state
    if seconds_between_passes < 0:
        state = _without_future_times(state, ctx.now)
    was_interrupted = seconds_between_passes > max(2 * ctx.policy.interval_seconds, ctx.policy.window_seconds)
    has_no_history = not state.replica_history
    if was_interrupted or has_no_history:
        state = replace(state, replica_history=(*state.replica_history, Sample(ctx.now, float(ctx.target.replicas))))
    if was_interrupted:
        state = replace(state, known_since=None, partial_since=None)
    return state


def _without_future_times(state: ControllerState, now: float) -> ControllerState:
    """Drop or reset the stored times after the clock has moved backwards.

    Those times may now lie in the future. A rule that waits for some minutes after such a time would wait far too long.
    """
    return replace(
        with_transient_fields(state, ControllerState()),
        pod_limit=replace(state.pod_limit, killed_at=min(state.pod_limit.killed_at, now), cut_at=now),
        changes=(),
        tuned_at=now,
        routing=replace(state.routing, stuck=None),
        misses=(),
        # A changed `subject` makes the test with more pods start again, without its old times.
        experiment=replace(state.experiment, subject=""),
        partial_since=None,
        upstream_bad_since=None,
        upstream_calm_since=None,
    )


def _note_knowledge(ctx: DecisionContext) -> ControllerState:
    """Track since when the load has been known, and for how many observations it has been unknown."""
    state = ctx.state
    if ctx.knowledge is Knowledge.PARTIAL or queue.is_partial(ctx):
        partial_since = state.partial_since or ctx.now
        # A starting or terminating pod is not scraped for a while, so partial metrics count as a gap only if they last.
        counts_as_known = ctx.now - partial_since <= state.startup.seconds + RATE_SECONDS
    else:
        partial_since = None
        counts_as_known = not ctx.is_load_unknown

    should_have_metrics = ctx.target.replicas or ctx.policy.replicas.queue  # A queue has metrics even without pods.
    # The user's `fallback` applies after several blind observations. Metrics that are expected to be absent do not
    # count.
    is_blind = ctx.is_load_unknown and should_have_metrics and not sleep.is_unscraped(ctx)
    return replace(
        state,
        known_since=(state.known_since or ctx.now) if counts_as_known else None,
        partial_since=partial_since,
        recalled_since=state.recalled_since if counts_as_known else None,
        blind_observations=state.blind_observations + 1 if is_blind else 0,
    )


def _learn_capacity(ctx: DecisionContext) -> ControllerState:
    """Update the estimate of how many concurrent runs one pod can serve at full speed.

    The estimate normally comes from the *cohort counters*, with which a gate or a client library records how long runs
    took at each concurrency. Some pods export no such counters, and the user has not stated their capacity either. The
    operator then assumes the runs per pod at which the service has met its objectives, if that exceeds the default.
    """
    capacity = learn_capacity(ctx)
    if ctx.has_unknown_capacity and capacity.has_cohort_counters is not True:
        served_runs = min(earned_runs(ctx.state.served), ctx.policy.workers.usual_max)
        capacity = replace(capacity, assumed_concurrency=served_runs if served_runs > DEFAULT_WORKERS else None)
    return replace(ctx.state, capacity=capacity, recent_runs=remember_runs(ctx, capacity))


UPDATES: tuple[tuple[str | None, Callable[[DecisionContext], Any]], ...] = (
    ("startup", learn_startup),
    ("footprint", learn_footprint),
    ("lateness", count_late),
    ("cohort", gather_cohort),
    (_WHOLE_STATE, _learn_capacity),
    (_WHOLE_STATE, _note_knowledge),
    ("reporting_image", queue.reporting_image),
    ("usage", learn_usage),  # This must run before `learn_kills` marks new kills as counted.
    ("pod_limit", learn_kills),
    ("climb", watch_climb),
    ("leak", learn_leak),
    ("ended", count_ended),
    (_WHOLE_STATE, track_replica_requests),
    (_WHOLE_STATE, watch_provider),
    (_WHOLE_STATE, note_outage),
    ("work", measure_work),
    ("grown", watch_growth),
    ("routing", learn_routing),
    ("backlog", learn_backlog),
    ("crashed_at", watch_crashes),
    ("misses", watch_misses),
    (_WHOLE_STATE, learn_experiment),
    ("peak", learn_peak),
    ("served", learn_served_load),
    ("scrape_timeouts", watch_timeouts),
    (_WHOLE_STATE, note_needs),
)
"""Each estimator, after the field of the controller state that its result replaces.

The order matters, because each step sees the results of the earlier ones. For example, `track_replica_requests` and
`note_outage` can discard the recorded load. They must run before `measure_work` records the new load, or they would
discard that too. The steps that read the load must run after `measure_work`.
"""


def restore(
    policy: Policy,
    target: Target,
    history: tuple[Observation, ...],
    stored: ControllerState,
    applied: Settings | None = None,
) -> ControllerState:
    """Rebuild the transient fields of the controller state after a restart of the operator.

    Without them, the operator would know nothing about the load before the restart. It could remove pods that a recent
    burst has needed, or notice a rising load too late. This function therefore replays past observations through
    `build_context`, and keeps only the transient fields of the result. All other fields come from the stored state. The
    previous operator has already learned those from the same observations, which must not count twice.

    Example: a burst needed 15 pods one minute before the restart, and the load is low now. The replay puts that burst
    back into the history of the load. The stabilization window of 3 minutes then keeps the 15 pods, as it would have
    without the restart.

    Args:
        policy: The user's spec, with every default filled in.
        target: The live state of the workload.
        history: The observations that Prometheus still has, oldest first.
        stored: The state from the object's status.
        applied: The settings in the pods. They take precedence over the status, which may be one decision behind.
    """
    stored = replace(stored, settings=applied or stored.settings)
    state = stored
    for observation in history:
        ctx = build_context(policy, _target_at(target, observation), observation, state, observation.evaluated_at)
        # Keep the transient fields from this observation, and discard whatever else the estimators have learned again.
        state = with_transient_fields(stored, ctx.state)
        # The next observation needs these two times, to see how much time has passed and how long metrics were partial.
        state = replace(state, decided_at=ctx.now, partial_since=ctx.state.partial_since)
    # A restart is treated like any gap between two passes (see `_after_gap`): the current replica count is recorded as
    # needed, and a scale-in waits for a full metrics window. `recalled_since` notes for how long the replayed metrics
    # have been complete, so that a scale-out can rely on the five-minute rates at once.
    replica_history = (Sample(history[-1].evaluated_at, float(target.replicas)),) if history else ()
    return replace(
        with_transient_fields(stored, state),
        replica_history=replica_history,
        known_since=None,
        recalled_since=state.known_since,
    )


def _target_at(target: Target, observation: Observation) -> Target:
    """Return the workload as it should count for a past observation.

    The service may have had fewer pods at that time. If today's ready pods were compared with the pods that reported
    metrics then, the observation would seem to be incomplete.
    """
    reporting_pods = int(observation.value(SignalName.PODS_REPORTING) or 0)
    return replace(target, ready_replicas=min(target.ready_replicas, reporting_pods), pods=())
