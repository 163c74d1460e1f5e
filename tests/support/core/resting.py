"""Decides as the controller does: it repeats the decision on an unused service instead of computing it again."""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.rest import catch_up, lifecycle
from agentscaler.core.rest.record import Rest


class RestingDecider:
    """Makes the decisions on one service, whose settings are applied at once.

    Attributes:
        repeats: The number of decisions that were repeated.
    """

    def __init__(self) -> None:
        self.repeats = 0
        self._rest: Rest | None = None

    def decide(
        self, policy: Policy, target: Target, observation: Observation, state: ControllerState, now: float
    ) -> Decision:
        """Return one decision, computed or repeated. The arguments are those of `core.decide.decide`."""
        rest = self._rest
        is_same = rest is not None and rest.policy == policy and rest.target == target
        if rest is not None and is_same and lifecycle.may_repeat(rest, observation, now):
            self._rest = lifecycle.after_repeat(rest, observation, now)
            self.repeats += 1
            return replace(rest.decision, state=self._rest.state)
        if rest is not None and rest.is_in_progress:
            state = catch_up.state_after(rest)
        decision = decide(policy, target, observation, state, now)
        self._rest = lifecycle.after_decision(rest if is_same else None, policy, target, observation, decision)
        return decision
