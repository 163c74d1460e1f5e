"""Building the context of a decision: how much of the load is known, and the controller state updated with it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from agentscaler.core.constraints.modes import requested_replicas, track_replica_requests
from agentscaler.core.estimators.concurrency.bottleneck import learn_backlog
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS, learn_capacity, remember_runs
from agentscaler.core.estimators.concurrency.cohorts import gather_cohort
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.estimators.demand.load import measure_work
from agentscaler.core.estimators.demand.routing import learn_routing
from agentscaler.core.estimators.memory.fit import learn_kills
from agentscaler.core.estimators.memory.footprint import learn_footprint, watch_growth
from agentscaler.core.estimators.memory.leak import learn_leak, watch_climb
from agentscaler.core.estimators.memory.usage import learn_usage
from agentscaler.core.estimators.own_metrics.peak import learn_peak
from agentscaler.core.estimators.own_metrics.steps import earned_runs, learn_served_load
from agentscaler.core.estimators.provider import watch_provider
from agentscaler.core.estimators.scrapes import watch_timeouts
from agentscaler.core.estimators.slo.experiment import learn_experiment
from agentscaler.core.estimators.slo.misses import watch_crashes, watch_misses
from agentscaler.core.estimators.slo.objectives import count_ended, count_late
from agentscaler.core.estimators.startup import learn_startup
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import RATE_SECONDS, Health, Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState, Sample, with_transient_fields
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.replicas import note_needs, note_outage


def build_context(
    policy: Policy, target: Target, observation: Observation, state: ControllerState, now: float, *, passes: int = 1
) -> DecisionContext:
    """Return the context of one decision, with the controller state updated from this observation.

    In a rest, the observation stands for several `passes` since the last update, which all had the same signals.
    """
    observation = observation.plausible()
    gap = (now - state.decided_at) / passes if state.decided_at else policy.interval_seconds
    elapsed = passes * min(max(gap, 0.0), RATE_SECONDS)
    live = replace(state.settings or Settings(0), replicas=target.replicas)
    requested = requested_replicas(policy, state)
    current = live if requested is None else replace(live, replicas=requested)
    value = observation.values().get
    known = _knowledge(policy, target, observation, state)
    ctx = DecisionContext(policy, target, observation, state, now, elapsed, value, known, live, current, passes)
    ctx = replace(ctx, state=_after_gap(gap, ctx))
    for field, update in UPDATES:
        result = update(ctx)
        if not field or result is not getattr(ctx.state, field):  # most passes leave several parts as they are
            ctx = replace(ctx, state=replace(ctx.state, **{field: result}) if field else result)
    return ctx


def _knowledge(policy: Policy, target: Target, observation: Observation, state: ControllerState) -> Knowledge:
    if queue.is_only_source(policy, target, observation, state):
        return Knowledge.EXTERNAL if queue.has_lower_bound(policy, observation) else Knowledge.UNKNOWN
    if observation.value(SignalName.TARGETS) and observation.value(SignalName.TARGETS_UP) == 0:
        return Knowledge.DEAD
    if observation.at_least(SignalName.IN_FLIGHT) is None:
        return Knowledge.UNKNOWN
    if 2 * sum(pod.was_ready for pod in target.pods) >= max(target.replicas, 2):
        return Knowledge.PARTIAL  # most pods have lost readiness, so the load does not reach them
    reporting = observation.value(SignalName.PODS_REPORTING)
    if reporting is not None and reporting < min(target.ready_replicas, target.replicas):
        return Knowledge.PARTIAL  # a pod that is not scraped is not necessarily idle
    answering = observation.value(SignalName.TARGETS_UP) or 0.0
    if observation.value(SignalName.TARGETS_TIMED_OUT) and answering < min(target.ready_replicas, target.replicas):
        return Knowledge.PARTIAL  # such a pod is probably the busiest
    # The queue depth is required only if the framework exports it.
    required = [SignalName.IN_FLIGHT, *({SignalName.QUEUE_DEPTH} & observation.signals.keys())]
    if policy.counts_runs or observation.signal(SignalName.REQUEST_RATE_60).health is not Health.EMPTY:
        required.append(SignalName.REQUEST_RATE_60)
    return Knowledge.PARTIAL if None in map(observation.value, required) else Knowledge.KNOWN


def _after_gap(gap: float, ctx: DecisionContext) -> ControllerState:
    """Return the state adjusted for a gap between decisions, after which scale-in waits for a full window.

    The current replica count then counts as needed, as it does for an HPA without history. If the clock moved
    backwards, timestamps from its future are dropped or reset, so that they neither block nor allow anything.
    """
    state = ctx.state
    if gap < 0:
        kills = replace(state.pod_limit, killed_at=min(state.pod_limit.killed_at, ctx.now), cut_at=ctx.now)
        state = replace(with_transient_fields(state, ControllerState()), pod_limit=kills, changes=(), tuned_at=ctx.now)
        state = replace(state, routing=replace(state.routing, stuck=None))
        state = replace(state, misses=(), experiment=replace(state.experiment, subject=""))
        state = replace(state, partial_since=None, upstream_bad_since=None, upstream_calm_since=None)
    interrupted = gap > max(2 * ctx.policy.interval_seconds, ctx.policy.window_seconds)
    if interrupted or not state.needs:
        state = replace(state, needs=(*state.needs, Sample(ctx.now, float(ctx.target.replicas))))
    return replace(state, known_since=None, partial_since=None) if interrupted else state


def _note_knowledge(ctx: DecisionContext) -> ControllerState:
    """Track since when the load has been known.

    A starting or terminating pod is not scraped for a while, so partial metrics count as a gap only if they last.
    """
    state = ctx.state
    in_part = ctx.knowledge is Knowledge.PARTIAL or queue.is_partial(ctx)
    partial = (state.partial_since or ctx.now) if in_part else None
    passing = partial is not None and ctx.now - partial <= state.startup.seconds + RATE_SECONDS
    complete = not in_part and not ctx.is_load_unknown
    known = (state.known_since or ctx.now) if complete or passing else None
    is_expected = ctx.target.replicas or ctx.policy.replicas.queue  # A queue has metrics even without pods.
    is_blind = ctx.is_load_unknown and is_expected and not sleep.is_unscraped(ctx)
    blind = state.blind_observations + 1 if is_blind else 0
    recalled = None if known is None else state.recalled_since
    return replace(state, known_since=known, partial_since=partial, recalled_since=recalled, blind_observations=blind)


def _learn_capacity(ctx: DecisionContext) -> ControllerState:
    capacity = learn_capacity(ctx)
    if ctx.has_unknown_capacity and capacity.counted is not True:
        earned = min(earned_runs(ctx.state.served), ctx.policy.workers.usual_max)
        capacity = replace(capacity, assumed_concurrency=earned if earned > DEFAULT_WORKERS else None)
    return replace(ctx.state, capacity=capacity, recent_runs=remember_runs(ctx, capacity))


UPDATES: tuple[tuple[str, Callable[[DecisionContext], Any]], ...] = (
    ("startup", learn_startup),
    ("footprint", learn_footprint),
    ("lateness", count_late),
    ("cohort", gather_cohort),
    ("", _learn_capacity),
    ("", _note_knowledge),
    ("reporting_image", queue.reporting_image),
    ("usage", learn_usage),  # before `learn_kills` marks new kills as counted
    ("pod_limit", learn_kills),
    ("climb", watch_climb),
    ("leak", learn_leak),
    ("ended", count_ended),
    ("", track_replica_requests),
    ("", watch_provider),
    ("", note_outage),
    ("work", measure_work),
    ("grown", watch_growth),
    ("routing", learn_routing),
    ("backlog", learn_backlog),
    ("crashed_at", watch_crashes),
    ("misses", watch_misses),
    ("", learn_experiment),
    ("peak", learn_peak),
    ("served", learn_served_load),
    ("scrape_timeouts", watch_timeouts),
    ("", note_needs),
)
"""Each estimator with the field of the state that it returns. A step without a field returns the whole state.

The order matters: a replica request or the end of an outage discards past load, and later steps read `work`.
"""


def restore(
    policy: Policy,
    target: Target,
    history: tuple[Observation, ...],
    stored: ControllerState,
    applied: Settings | None = None,
) -> ControllerState:
    """Rebuild the state after a restart, so that scale-in happens no earlier and scale-out no later than without it.

    `history` holds the observations that Prometheus still has, oldest first. Only its load is added to the state that
    was `stored` in status. The settings `applied` in the pods take precedence over status, which may be one decision
    behind.
    """
    state = stored = replace(stored, settings=applied or stored.settings)
    for past in history:
        # Pods that started later must not count as missing from an earlier scrape.
        ready = min(target.ready_replicas, int(past.value(SignalName.PODS_REPORTING) or 0))
        ctx = build_context(policy, replace(target, ready_replicas=ready, pods=()), past, state, past.evaluated_at)
        state = replace(
            with_transient_fields(stored, ctx.state), decided_at=ctx.now, partial_since=ctx.state.partial_since
        )
    needs = (Sample(history[-1].evaluated_at, float(target.replicas)),) if history else ()
    return replace(
        with_transient_fields(stored, state),
        needs=needs,
        known_since=None,
        recalled_since=state.known_since,
    )
