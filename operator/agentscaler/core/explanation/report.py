"""Reports on a decision: diagnosis, conditions, reason, summary and HPA comparison. None of it affects scaling."""

from __future__ import annotations

from math import ceil, inf

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.constraints.behavior import HPA_TOLERANCE, REPLICA_COUNT_BOUND
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import is_above_assumed_maximum
from agentscaler.core.constraints.schedules import unknown_zone
from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.concurrency.capacity import ceiling, trusted_runs, worker_cap
from agentscaler.core.estimators.demand import background, queue, sleep
from agentscaler.core.estimators.memory import crowding
from agentscaler.core.estimators.memory.fit import fit, is_memory_fixed, is_sized_above_objective
from agentscaler.core.estimators.provider import hides_demand
from agentscaler.core.estimators.slo import experiment, misses
from agentscaler.core.estimators.startup import late_pod
from agentscaler.core.explanation.leak import memory_leak
from agentscaler.core.explanation.objectives import lacks_memory, objective_unreachable, objectives_met
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.decision import Diagnosis, Step
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import Settings, changed_settings, describe
from agentscaler.core.model.state import ControllerState, Work
from agentscaler.core.sizing.proposal import Proposal
from agentscaler.core.sizing.workers import background_runs_per_pod

IDLE_SHARE = 0.4
"""The diagnosis is Oversized if the runs are below this share of what the pods can take. It does not affect scaling."""
UNMEASURED = (
    "The pods' metrics do not show how many runs a pod can serve at once. "
    "Unless their capacity is stated, they are sized for what they were seen to hold, and scale in by small steps. "
    "Set spec.tuning.workers.initial to the runs that a pod serves at full speed, "
    "or use a current gate or client library."
)
_SCRAPES_TIME_OUT = (
    "The scrapes of most pods time out. If they wait behind runs, the pods are overloaded, so the operator tests "
    "whether more pods help. Otherwise, check that no NetworkPolicy blocks Prometheus, and that it is not overloaded."
)
NO_CHANGE_SUMMARIES = {
    Diagnosis.IDLE: "no traffic",
    Diagnosis.STEADY: "capacity matches the load",
    Diagnosis.OVERSIZED: "capacity exceeds the load",
    Diagnosis.UNKNOWN: "load metrics are missing, so all settings are held",
    Diagnosis.DEAD: "all scrape targets are down, so all settings are held",
    Diagnosis.WORKER_BOUND: "all workers are busy",
    Diagnosis.REPLICA_BOUND: "all workers of all replicas are busy",
    Diagnosis.DEPENDENCY_BOUND: "the model provider or another shared dependency limits throughput",
    Diagnosis.UNEVEN: "runs are queued at some pods while others are idle",
    Diagnosis.SLOW: "runs may be waiting inside the agent",
    Diagnosis.MEMORY_BOUND: "memory use is above the objective",
    Diagnosis.DEGRADED: "the load fits, but the ObjectivesMet condition reports a problem",
}


def diagnose(ctx: DecisionContext) -> Diagnosis:
    """Return the bottleneck of the service, or else its state."""
    found, is_degraded = _diagnose_capacity(ctx), misses.missed(ctx) or misses.has_crashed(ctx)
    return Diagnosis.DEGRADED if is_degraded and found in {Diagnosis.STEADY, Diagnosis.OVERSIZED} else found


def _diagnose_capacity(ctx: DecisionContext) -> Diagnosis:
    """Return the first diagnosis that applies."""
    work, workers = ctx.work, ctx.applied_workers or 1
    if not ctx.target.replicas and sleep.needs_no_pods(ctx):
        return Diagnosis.IDLE
    if ctx.bytes_above_objective > 0:
        return Diagnosis.MEMORY_BOUND
    if ctx.knowledge is Knowledge.DEAD:
        return Diagnosis.DEAD
    if ctx.knowledge is Knowledge.EXTERNAL:
        return _diagnose_queue(ctx)
    if work is None:
        return Diagnosis.UNKNOWN
    if bottleneck.is_shared(ctx) or (ctx.state.replicas_before_outage and hides_demand(ctx)):
        return Diagnosis.DEPENDENCY_BOUND
    if ctx.state.routing.uneven:
        return Diagnosis.UNEVEN
    if work.surge:
        allowed = min(ctx.policy.workers.max, worker_cap(ctx) or ctx.policy.workers.max)
        more = min(fit(ctx, conservative=True) or 0, allowed) > workers
        return Diagnosis.WORKER_BOUND if more else Diagnosis.REPLICA_BOUND
    if ctx.state.backlog is not None or work.lasting > (ceiling(ctx) or inf) * ctx.serving_pods:
        return Diagnosis.SLOW
    return _diagnose_utilization(ctx, work, min(workers, trusted_runs(ctx)))


def _diagnose_utilization(ctx: DecisionContext, work: Work, workers: int) -> Diagnosis:
    if (unseen := background.runs(ctx)) > work.load:
        capacity = background_runs_per_pod(ctx) * ctx.serving_pods
        return Diagnosis.OVERSIZED if unseen < IDLE_SHARE * capacity else Diagnosis.STEADY
    if work.load == 0 and (ctx.has_only_gauge or ctx.value(SignalName.REQUEST_RATE_60) == 0):
        return Diagnosis.IDLE
    if max(experiment.replicas(ctx), crowding.memory_replicas(ctx)) > max(IDLE_SHARE * ctx.serving_pods, 1):
        return Diagnosis.STEADY  # the objectives need these pods, although they are not full
    return Diagnosis.OVERSIZED if work.running < IDLE_SHARE * workers * ctx.serving_pods else Diagnosis.STEADY


def _diagnose_queue(ctx: DecisionContext) -> Diagnosis:
    jobs, capacity = queue.demand(ctx), (ctx.policy.replicas.external_target or 0.0) * ctx.target.ready_replicas
    if not jobs:
        return Diagnosis.IDLE
    if jobs > capacity:
        return Diagnosis.REPLICA_BOUND
    return Diagnosis.OVERSIZED if jobs < IDLE_SHARE * capacity else Diagnosis.STEADY


def conditions(
    ctx: DecisionContext, proposal: Proposal, state: ControllerState, replicas: int
) -> tuple[Condition, ...]:
    """Return the conditions that follow from the decision alone. Their messages contain no numbers that drift."""
    found: tuple[Condition, ...] = (
        _scaling_active(ctx, proposal),
        queue.metrics_available(ctx) or sleep.metrics_available(ctx) or _metrics_available(ctx),
        _scaling_limited(ctx, proposal, state),
    )
    found += (objectives_met(ctx), objective_unreachable(ctx), _uneven_load(ctx))
    found += tuple(filter(None, (queue.grace_period(ctx), memory_leak(ctx), sleep.sleeping(ctx, replicas))))
    if late := late_pod(ctx):
        why = f"Requested pods are not becoming ready ({late.problem_kind}). Run `kubectl describe pod` for details."
        return *found, Condition(ConditionType.STALLED, True, Reason.PODS_NOT_COMING, why)
    invalid = unknown_zone(ctx.policy)
    return (*found, Condition(ConditionType.STALLED, True, Reason.INVALID_SCHEDULE, invalid)) if invalid else found


def _scaling_limited(ctx: DecisionContext, proposal: Proposal, state: ControllerState) -> Condition:
    kind = ConditionType.SCALING_LIMITED
    lasting = (
        (is_above_assumed_maximum(ctx), Cause.UNSTATED_MAXIMUM),
        (state.open_order is not None, Cause.NAMED_SIZE),
        (bottleneck.is_shared(ctx), Cause.SHARED_BOTTLENECK),
        (is_sized_above_objective(ctx) or (ctx.bytes_above_objective and is_memory_fixed(ctx)), Cause.FIXED_MEMORY),
        (ctx.bytes_above_objective, Cause.MEMORY_PRESSURE),
    )
    if cause := next((cause for applies, cause in lasting if applies), None):
        return Condition(kind, True, cause.reason, cause.message)
    if reported := [limit for limit in proposal.limiting if limit.reported]:
        return Condition(kind, True, reported[-1].cause.reason, reported[-1].condition)
    why = "No maximum or policy limits scaling. If there are more pods than expected, `agentscaler explain` shows why."
    return Condition(kind, False, Reason.WITHIN_RANGE, why)


def _scaling_active(ctx: DecisionContext, proposal: Proposal) -> Condition:
    kind, policy = ConditionType.SCALING_ACTIVE, ctx.policy
    if policy.replicas.manual == 0:
        return Condition(
            kind, False, Reason.SCALED_TO_ZERO, "spec.replicas is 0. Set it to 1 or more to start scaling."
        )
    if ctx.state.stopped and policy.replicas.mode is Mode.AUTO:
        why = "The Deployment was scaled to 0 outside the operator. Scale it to 1 or more to resume autoscaling."
        return Condition(kind, False, Reason.SCALED_TO_ZERO, why)
    if ctx.is_paused:
        return Condition(kind, False, Reason.PAUSED, "Tuning is paused. Set spec.paused to false to resume.")
    requested = policy.replicas.mode is Mode.AUTO or ctx.state.manual_takes_precedence or ctx.target.conflict
    size = "" if requested else " The replica count changes only when spec.replicas changes."
    modes = policy.modes.values()
    if Mode.AUTO not in modes:
        reason = Reason.RECOMMEND_ONLY if Mode.RECOMMEND in modes else Reason.SWITCHED_OFF
        return Condition(kind, False, reason, f"No setting is in Auto mode.{size}")
    if proposal.settings.replicas == 0 and _wakes_on_demand(ctx):
        if policy.replicas.sleep is not None:
            return Condition(kind, True, Reason.IDLE, "The service has no pods until a request arrives.")
        if not queue.has_lower_bound(policy, ctx.observation):
            why = "The queue's metrics are missing, so a message would not start a pod."
            return Condition(kind, False, Reason.HOLDING_UNKNOWN, why)
        return Condition(kind, True, Reason.IDLE, "The service has no pods until a message arrives in its queue.")
    if proposal.settings.replicas == 0 and policy.replicas.mode is Mode.AUTO:
        return Condition(
            kind, False, Reason.SCALED_TO_ZERO, "The idle service is scaled to zero, as a schedule allows."
        )
    if ctx.is_load_unknown and not sleep.is_unscraped(ctx):
        return Condition(kind, False, Reason.HOLDING_UNKNOWN, "Load metrics are missing, so capacity is not reduced.")
    return Condition(kind, True, Reason.SIGNALS_FRESH, f"Settings in Auto mode are tuned from metrics.{size}")


def _wakes_on_demand(ctx: DecisionContext) -> bool:
    """Return whether a service without pods is idle, as opposed to kept there by the user or another controller."""
    return (queue.idles(ctx) or ctx.policy.replicas.sleep is not None) and sleep.may_wake(ctx)


def _metrics_available(ctx: DecisionContext) -> Condition:
    kind = ConditionType.METRICS_AVAILABLE
    if scrapes.most_time_out(ctx):
        extent = Reason.TARGETS_DOWN if ctx.knowledge is Knowledge.DEAD else Reason.SIGNALS_PARTIAL
        return Condition(kind, False, extent, _SCRAPES_TIME_OUT)
    if ctx.knowledge is Knowledge.DEAD:
        return Condition(
            kind, False, Reason.TARGETS_DOWN, "Prometheus reports all scrape targets of these pods as down."
        )
    if ctx.observation.problems:
        reason, message = ctx.observation.problems[0]
        return Condition(kind, ctx.knowledge is Knowledge.KNOWN, Reason(reason), message)
    if ctx.knowledge is Knowledge.PARTIAL and ctx.state.known_since is None:
        why = (
            "Some ready pods have reported no metrics for a while, so capacity is not reduced. "
            "Check that Prometheus scrapes every pod."
        )
        return Condition(kind, False, Reason.SIGNALS_PARTIAL, why)
    if ctx.knowledge is Knowledge.UNKNOWN:
        why = "No metric of in-flight runs was found. Check that Prometheus scrapes the agent's pods."
        return Condition(kind, False, Reason.SIGNALS_EMPTY, why)
    # The memory limit is read from the pods, not from the template.
    unlimited = ctx.target.memory_limit_bytes is None and ctx.target.ready_replicas > 0
    if unlimited and ctx.policy.objectives.memory_ratio is not None:
        why = "The container has no memory limit, so the memory objective is ignored. Set resources.limits.memory."
        return Condition(kind, True, Reason.NO_MEMORY_LIMIT, why)
    if lacks_memory(ctx):
        why = (
            "The pods' memory use is unknown, so the memory objective is not enforced. Check that Prometheus has "
            "container_memory_working_set_bytes for the container or its pod, or set spec.signals.overrides.memory."
        )
        return Condition(kind, True, Reason.MEMORY_UNKNOWN, why)
    return Condition(kind, True, Reason.SIGNALS_FRESH, "All required metrics are available.")


def _uneven_load(ctx: DecisionContext) -> Condition:
    kind = ConditionType.UNEVEN_LOAD
    if ctx.state.routing.uneven:
        why = (
            "Runs stay queued at some pods while other pods are idle, so more pods would not help. "
            "Clients probably keep their connections, or the Service has session affinity. "
            "Limit the lifetime of client connections, turn session affinity off, "
            "or use a load balancer that balances requests instead of connections."
        )
        return Condition(kind, True, Reason.PINNED_CLIENTS, why)
    return Condition(kind, False, Reason.BALANCED, "No pod has a persistent queue while other pods are idle.")


def reason_and_summary(
    ctx: DecisionContext, proposal: Proposal, settings: Settings, diagnosis: Diagnosis
) -> tuple[Reason, str]:
    """Return the reason for the most important change, and a summary such as `replicas 2 -> 5: ...`."""
    moves: list[str] = []
    causes: list[tuple[Reason, str]] = []
    for setting in changed_settings(ctx.live, settings):
        before, after = (describe(each, setting) for each in (ctx.live, settings))
        moves.append(f"{setting} {'unset' if before is None else before} -> {'unset' if after is None else after}")
        # Outside Auto mode, the steps are only recommendations, so any change comes from the user.
        acts = ctx.policy.modes[setting] is Mode.AUTO or ctx.is_stopped
        steps = _causes([step for step in proposal.steps if acts and step.knob is setting], before, after)
        causes += [(step.reason, step.message) for step in steps] or [(Reason.MANUAL, "set in the spec")]
    if not moves:
        why = NO_CHANGE_SUMMARIES[diagnosis] + (f"; {proposal.kept[0].message}" if proposal.kept else "")
        return _hold_reason(
            ctx, proposal, diagnosis
        ), f"no change: {why if settings.replicas else 'the service is scaled to zero'}"
    return causes[0][0], f"{', '.join(moves)}: {'; '.join(dict.fromkeys(clause for _, clause in causes))}"


def _hold_reason(ctx: DecisionContext, proposal: Proposal, diagnosis: Diagnosis) -> Reason:
    """Return the first reason that explains why nothing changes."""
    holds = (
        (ctx.policy.replicas.manual == 0, Reason.SCALED_TO_ZERO),
        (ctx.is_paused, Reason.PAUSED),
        (ctx.target.conflict and ctx.policy.replicas.mode is not Mode.OFF, Reason.HOLDING_CONFLICT),
        (ctx.live.replicas == 0 and diagnosis is Diagnosis.IDLE and _wakes_on_demand(ctx), Reason.IDLE),
        (ctx.live.replicas == 0, Reason.SCALED_TO_ZERO),
        (ctx.is_load_unknown, Reason.HOLDING_UNKNOWN),
        (bottleneck.is_shared(ctx), Reason.SHARED_BOTTLENECK),
        (diagnosis is Diagnosis.DEPENDENCY_BOUND, Reason.HOLDING_DEPENDENCY),
    )
    unheld = Reason.OBJECTIVE_MISSED if misses.missed(ctx) else Reason.STEADY
    return next((reason for fits, reason in holds if fits), proposal.kept[0].reason if proposal.kept else unheld)


def _causes(steps: list[Step], before: int | str | None, after: int | str | None) -> list[Step]:
    """Return a setting's first step in the direction of its final change, and its last step, which may cap it."""
    if not isinstance(before, int) or not isinstance(after, int):
        return steps[-1:]
    same_way = [step for step in steps if isinstance(step.after, int) and (step.after > before) == (after > before)]
    return same_way[:1] + steps[-1:]


def hpa_replicas(ctx: DecisionContext, workers: int) -> int | None:
    """Return the replicas that an HPA would request for 70 % busy workers. This is only for comparison."""
    running, bounds = ctx.value(SignalName.IN_FLIGHT), ctx.policy.replicas
    ready = ctx.target.ready_replicas + ctx.target.old_ready_replicas
    if running is None or ready < 1:
        return None if running is None else ctx.target.replicas
    ratio = (
        round(1000 * min(running, REPLICA_COUNT_BOUND * workers)) // ready / round(700 * workers)
    )  # the HPA counts in thousandths
    wanted = ctx.target.replicas if abs(ratio - 1.0) <= HPA_TOLERANCE else ceil(ratio * ready)
    return min(max(wanted, bounds.min), bounds.max)
