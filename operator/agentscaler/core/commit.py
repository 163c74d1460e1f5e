"""What does the operator remember if it could not apply the replica count that it decided?

The *controller state* is what the operator remembers about a service from one decision to the next. `decide` returns a
state which assumes that the new replica count will be written to Kubernetes. That write can fail, and the operator can
crash before it. This module corrects the state for both cases.

Example: a decision scales from 5 to 3 replicas, but the write fails. The next state keeps what the decision has learned
from the metrics. It forgets the scale-in, which would otherwise count against two allowances: the rate limits of
`behavior`, and the number of runs that scale-ins may interrupt (`cut_budget_runs`).
"""

from __future__ import annotations

from agentscaler.core.model.decision import Decision
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace


def commit(before: ControllerState, decision: Decision, replicas: int) -> ControllerState:
    """Return the state for the next decision.

    Args:
        before: The state that `decide` was given.
        decision: Its result.
        replicas: The workload's replica count afterwards. If it is not the decided one, the change is decided again.
    """
    if replicas == decision.settings.replicas:
        return decision.state
    return replace(
        announce(before, decision),
        settings=replace(decision.settings, replicas=replicas),
        changes=before.changes,
        cut_budget_runs=before.cut_budget_runs,
    )


def announce(before: ControllerState, decision: Decision) -> ControllerState:
    """Return the state to store before a replica change, which is safe whether or not the change follows.

    The operator may crash after it has stored this state, and the next operator cannot tell whether the count was
    written. The state therefore errs on the safe side in two ways. The change already counts against the rate limits of
    `behavior`, so that they are not exceeded. An edit of `spec.replicas` does not count as processed yet, so that the
    next operator still applies that edit.
    """
    return replace(
        decision.state, manual_replicas=before.manual_replicas, pending_replica_request=before.pending_replica_request
    )
