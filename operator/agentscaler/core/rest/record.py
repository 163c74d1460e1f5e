"""What the operator remembers about a *rest*, in which it repeats its last decision for an unused service.

A decision that only repeats the last one is *skipped*: the operator reads the metrics, but does not learn from them.
The record keeps the little that is needed to learn from them later.

A record also exists during the calm minute before a rest, to remember when that minute began. `is_in_progress` tells
the two cases apart.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from agentscaler.core.model.cohort import Cohort
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target


class SkippedDecision(NamedTuple):
    """The two things that differ between the skipped decisions of a rest, and that the operator learns from."""

    scraped_at: float
    """When Prometheus scraped the runs in flight that were read for this decision, in Unix seconds."""
    cohort: Cohort | None
    """The span of time for which the pods have reported their run times for this decision. It has no runs, but its
    start and end decide where later cohorts begin.
    """


@dataclass(frozen=True)
class Rest:
    """A decision on an unused service, with its inputs and its repetitions. Times are Unix seconds."""

    policy: Policy
    target: Target
    observation: Observation
    """The metrics of the decision. Those of later decisions are compared with them."""
    decision: Decision
    calm_since: float
    """Since when decisions have had the same inputs."""
    until: float
    """When the rest ends. It is the time of the decision if that may not be repeated."""
    state: ControllerState
    """What the operator has learned about the service, not counting the `skipped_decisions`."""
    latest: Observation
    """The metrics of the latest decision, computed or skipped."""
    latest_at: float
    """The time of the latest decision, computed or skipped."""
    skipped_decisions: tuple[SkippedDecision, ...] = ()
    """The decisions that `state` has not learned from yet, oldest first. The last one, if any, is `latest`."""

    @property
    def is_in_progress(self) -> bool:
        """Whether the decision may be repeated."""
        return self.until > self.decision.state.decided_at


def skipped_decision(observation: Observation) -> SkippedDecision:
    """Return what has to be remembered about a skipped decision with these metrics."""
    scraped_at = observation.signal(SignalName.IN_FLIGHT).observed_at or observation.evaluated_at
    return SkippedDecision(scraped_at, observation.cohort)
