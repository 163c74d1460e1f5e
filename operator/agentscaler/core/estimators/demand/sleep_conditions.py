"""What should the status of an AgentDeployment say about a service that may sleep?

A service that *sleeps* has no pods. In their place runs the *standby*, a gate without an agent, which parks a request
until a pod has started for it. That start is the *wake*. `sleep` makes the decisions, and this module reports them in
two conditions:

- Sleeping says whether the service sleeps, and if it does not, why not.
- MetricsAvailable stays true while there are no pods to scrape, so that sleep does not look like a failure.

Example: an idle service has no pods, so Sleeping is true. A request arrives, and Sleeping becomes false with the reason
Waking. Once the first pod is ready, the reason is Awake.
"""

from __future__ import annotations

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.estimators.demand.sleep import is_unscraped, may_wake, obstacle, standby
from agentscaler.core.model.context import DecisionContext, Knowledge


def metrics_available(ctx: DecisionContext) -> Condition | None:
    """Return the MetricsAvailable condition while no metrics are expected, else None."""
    if not is_unscraped(ctx):
        return None
    if not ctx.target.replicas:
        return Condition(ConditionType.METRICS_AVAILABLE, True, Reason.IDLE, "A service without pods needs no metrics.")
    if ctx.knowledge is Knowledge.KNOWN:  # The new pods report their load already, so the usual condition applies.
        return None
    return Condition(ConditionType.METRICS_AVAILABLE, True, Reason.WAKING, "The new pods are not scraped yet.")


def sleeping(ctx: DecisionContext, replicas: int) -> Condition | None:
    """Return the Sleeping condition for this many pods, or None for a service that neither sleeps nor has a standby."""
    kind = ConditionType.SLEEPING
    policy = ctx.policy.replicas.sleep
    standby_state = standby(ctx)

    if policy is None:  # Sleep is not enabled, but a standby may be left from the time when it was.
        message = "The service no longer sleeps. Its standby stops once a pod is ready."
        return Condition(kind, False, Reason.AWAKE, message) if standby_state.is_running else None

    if not replicas:
        if may_wake(ctx):
            return Condition(kind, True, Reason.IDLE, "The service has no pods until a request arrives.")
        message = "Requests do not wake the service, because of spec.replicas, a schedule, the mode or a conflict."
        return Condition(kind, False, Reason.SCALED_TO_ZERO, message)

    if standby_state.wake_failure:
        return Condition(kind, False, Reason.WAKE_FAILED, standby_state.wake_failure)
    if message := obstacle(ctx):
        return Condition(kind, False, Reason.CANNOT_SLEEP, message)
    if not ctx.target.ready_replicas and is_unscraped(ctx):
        return Condition(kind, False, Reason.WAKING, "The first pod is starting.")
    return Condition(kind, False, Reason.AWAKE, f"The service may sleep after {policy.idle_seconds} s without use.")
