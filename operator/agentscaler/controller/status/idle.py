"""The conditions of a service that scales to zero, as far as they do not follow from a decision."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from agentscaler.api.conditions import Condition, ConditionType, Reason, find_condition
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.core.estimators.demand.queue import is_waking
from agentscaler.kube.client.errors import Problem

_SIGNS_OF_NO_PODS = frozenset({Reason.NOT_SCRAPED, Reason.SIGNALS_EMPTY, Reason.SIGNALS_STALE, Reason.TARGETS_DOWN})


def sleep_while_blocked(inputs: Inputs, problem: Problem) -> Iterator[Condition]:
    """Yield the Sleeping condition of an object that has one, if it gets no decisions until the user acts."""
    kind = ConditionType.SLEEPING
    if problem.stalled and find_condition(inputs.stored_conditions, kind, Reason.AWAKE):
        why = "The service does not sleep while the operator cannot scale it. See the Stalled condition."
        yield Condition(kind, False, Reason.CANNOT_SLEEP, why)


def metrics_while_stopped(inputs: Inputs, decided: Mapping[ConditionType, Condition]) -> Iterator[Condition]:
    """Yield the MetricsAvailable condition of a stopped service, unless Prometheus itself has a problem."""
    active, metrics = decided.get(ConditionType.SCALING_ACTIVE), decided.get(ConditionType.METRICS_AVAILABLE)
    is_stopped = inputs.live_replicas == 0 and active is not None and active.reason is Reason.SCALED_TO_ZERO
    if is_stopped and metrics is not None and metrics.reason in _SIGNS_OF_NO_PODS:
        yield Condition(metrics.type, True, Reason.SCALED_TO_ZERO, "The service has no pods to export metrics.")


def failed_wake(inputs: Inputs) -> Condition | None:
    """Return the Ready condition of a service whose first pod after sleep does not start, else None."""
    why = inputs.wake_failure
    return Condition(ConditionType.READY, False, Reason.WAKE_FAILED, why) if why else None


def ready_without_pods(inputs: Inputs, outcome: Outcome, metrics: Condition | None) -> Condition | None:
    """Return the Ready condition of a service that is idle or waking, or None if it is neither.

    Such a service is healthy if a request or a message starts a pod. A message depends on the metrics of its queue.
    """
    kind, live, decision = ConditionType.READY, inputs.live, inputs.decision
    replicas = inputs.policy.replicas if inputs.policy is not None else None
    idles = replicas is not None and (replicas.sleep is not None or bool(replicas.queue and replicas.queue.idles))
    if not idles or live.workload is None:
        return None
    if decision is None or metrics is None:  # Status does not show a brief outage of Prometheus.
        stored = find_condition(inputs.stored_conditions, kind, Reason.AVAILABLE)
        return stored if stored is not None and stored.reason is Reason.IDLE and not live.workload.replicas else None
    if live.workload.replicas and (live.ready_replicas or live.workload.available):
        return None
    is_failing = any(pod.stuck or pod.was_ready for pod in live.pods if not pod.terminating)
    if is_waking(outcome.replicas or 0, outcome.state, inputs.now) and not is_failing:
        waking = Condition(kind, True, Reason.WAKING, "The first pod is starting.")
        return waking if metrics.status else replace(metrics, type=kind)
    if outcome.replicas:
        return None
    active = next(each for each in decision.conditions if each.type is ConditionType.SCALING_ACTIVE)
    if active.reason is Reason.HOLDING_UNKNOWN:
        return replace(metrics, type=kind, status=False)
    return replace(active, type=kind) if active.reason is Reason.IDLE else None
