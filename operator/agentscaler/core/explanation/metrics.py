"""The MetricsAvailable condition, and the advice for pods whose metrics do not show their capacity.

The condition tells the user whether the operator can read the metrics that it scales on, and what to check if not. Its
message names only the first problem. For example, if no pod exports its runs in flight, the status is false, and the
message asks the user to check that Prometheus scrapes the pods.

Terms:

- The *cohort counters* are metrics of the gate and the client libraries. They record how long runs took at each
  concurrency, from which the operator measures how many runs a pod can serve.
- A *queue worker* is a service whose pods take *jobs* from a message broker, such as Redis, instead of receiving
  requests.
- The *memory objective* is the share of its memory limit that the user allows a pod to use.
- `Knowledge` says how much of the load the metrics show: all (`KNOWN`), a part (`PARTIAL`), or none (`UNKNOWN`, or
  `DEAD` if Prometheus cannot scrape any pod).
"""

from __future__ import annotations

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.demand import queue_conditions, sleep_conditions
from agentscaler.core.explanation.objectives import lacks_memory
from agentscaler.core.model.context import DecisionContext, Knowledge

UNMEASURED = (
    "The pods' metrics do not show how many runs a pod can serve at once. "
    "Unless their capacity is stated, they are sized for the runs that they have had, and scale in by small steps. "
    "Set spec.tuning.workers.initial to the runs that a pod serves at full speed, "
    "or use a current gate or client library."
)
"""The message in the status and in `explain` for pods without cohort counters."""
_SCRAPES_TIME_OUT = (
    "The scrapes of most pods time out. If they wait behind runs, the pods are overloaded, so the operator tests "
    "whether more pods help. Otherwise, check that no NetworkPolicy blocks Prometheus, and that it is not overloaded."
)
"""The message for a service whose load is hidden because most scrapes time out."""


def metrics_available(ctx: DecisionContext) -> Condition:
    """Return the MetricsAvailable condition.

    A queue worker, or a service that has no pods while it is unused, can be healthy without any metrics of pods. The
    modules for those two cases therefore answer first, and return None if they do not apply.
    """
    return (
        queue_conditions.metrics_available(ctx)
        or sleep_conditions.metrics_available(ctx)
        or _pod_metrics_available(ctx)
    )


def _pod_metrics_available(ctx: DecisionContext) -> Condition:
    """Return the condition for the first problem with the pods' metrics."""
    kind = ConditionType.METRICS_AVAILABLE
    if scrapes.most_time_out(ctx):
        all_down = ctx.knowledge is Knowledge.DEAD
        return Condition(kind, False, Reason.TARGETS_DOWN if all_down else Reason.SIGNALS_PARTIAL, _SCRAPES_TIME_OUT)
    if ctx.knowledge is Knowledge.DEAD:
        why = "Prometheus reports all scrape targets of these pods as down."
        return Condition(kind, False, Reason.TARGETS_DOWN, why)
    if ctx.observation.problems:
        # Some metric is not trusted. If the load is known without it, the condition stays true, and only warns.
        reason, message = ctx.observation.problems[0]
        is_load_known = ctx.knowledge is Knowledge.KNOWN
        # This warning lasts, and explains no gap. It must not make the service unready whenever a pod starts.
        if is_load_known or reason != Reason.UNCOUNTED_REQUESTS:
            return Condition(kind, is_load_known, Reason(reason), message)
    # Metrics are briefly incomplete whenever a pod starts or stops. `known_since` is cleared only if that lasts.
    has_been_partial_for_long = ctx.knowledge is Knowledge.PARTIAL and ctx.state.known_since is None
    if has_been_partial_for_long:
        why = (
            "Some ready pods have reported no metrics for a while, so capacity is not reduced. "
            "Check that Prometheus scrapes every pod."
        )
        return Condition(kind, False, Reason.SIGNALS_PARTIAL, why)
    if ctx.knowledge is Knowledge.UNKNOWN:
        why = "No metric of in-flight runs was found. Check that Prometheus scrapes the agent's pods."
        return Condition(kind, False, Reason.SIGNALS_EMPTY, why)

    # The load is known, so the condition is true. It can still warn about the memory objective.
    # The memory limit is read from the pods and not from their template, so it is unknown until a pod is ready.
    has_no_memory_limit = ctx.target.memory_limit_bytes is None and ctx.target.ready_replicas > 0
    if has_no_memory_limit and ctx.policy.objectives.memory_ratio is not None:
        why = "The container has no memory limit, so the memory objective is ignored. Set resources.limits.memory."
        return Condition(kind, True, Reason.NO_MEMORY_LIMIT, why)
    if lacks_memory(ctx):
        why = (
            "The pods' memory use is unknown, so the memory objective is not enforced. Check that Prometheus has "
            "container_memory_working_set_bytes for the container or its pod, or set spec.signals.overrides.memory."
        )
        return Condition(kind, True, Reason.MEMORY_UNKNOWN, why)
    return Condition(kind, True, Reason.SIGNALS_FRESH, "All required metrics are available.")
