"""The state after a decision, given how much of it was applied.

`decide` returns the state for the case that its replica count is applied. The controller reports any other case here,
so that it need not know which parts of the state a replica change affects.

Example: a decision scales from 5 to 3 replicas, but the write fails. The next state keeps what the decision has
learned. It does not count the change against the rate policies or the budget of interrupted runs.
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

    The operator may crash between storing this state and writing the count. The change therefore already counts against
    the rate policies, but a request in `spec.replicas` stays open, so that the next operator still applies it.
    """
    return replace(
        decision.state, manual_replicas=before.manual_replicas, pending_replica_request=before.pending_replica_request
    )
