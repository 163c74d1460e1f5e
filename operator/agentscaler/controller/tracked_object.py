"""What the controller keeps in memory for one object between reconcile passes."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from agentscaler.controller.status.facts import Inputs
from agentscaler.controller.tick_schedule import Due
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.rest.record import Rest
from agentscaler.frameworks.defaults import DEFAULT_INTERVAL_SECONDS
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.policy.mapping import FoundMetrics
from agentscaler.policy.resolve import Resolved
from agentscaler.signals.query.request import SignalRequest


@dataclass(slots=True)
class Resting:
    """The rest of an unused object, or the calm period before it."""

    rest: Rest
    inputs: Inputs
    """The inputs of the decision that is repeated."""
    read_at: float | None
    """When a pass last read the live state and the signals, in Unix seconds; None if the next one must."""


@dataclass(slots=True)
class TrackedObject:
    """The in-memory state of one object, grouped by the stage that writes it. It is rebuilt after a restart."""

    # Scheduler
    record: AgentDeploymentRecord
    due: Due = field(default_factory=Due)
    changing_since: float | None = None
    """When the change in progress began; None if there is none."""
    has_undecided_change: bool = False
    """Whether its pods have changed since the last decision. A start or a restart can end before the next one."""
    is_starting: bool = False
    """Whether its first pods are running but have not reported everything."""
    is_in_burst: bool = False
    """Whether its arrivals call for a decision in the next pass."""

    # Loop
    pass_task: asyncio.Task[None] | None = None
    """The task of its latest pass."""
    task: asyncio.Task[None] | None = None
    """The latest task that has begun to reconcile it: that of a pass, or an urgent one."""

    # Resolve
    resolved_generation: int = -1
    resolved: Resolved | None = None
    """None while the spec is invalid."""
    request: SignalRequest | None = None

    # Observe
    found_metrics: FoundMetrics | None = None
    """The pods' exporter, and what their metrics cannot show. After a restart, it is read from the status."""

    # Decide
    state: ControllerState | None = None
    """None until it has been restored."""
    decision: Decision | None = None
    """The latest decision."""
    is_unapplied: bool = False
    """Whether the latest pass had no effect, because of a problem."""

    # Rests
    resting: Resting | None = None
    """None while the object is in use or may still change."""

    # Apply, report and sleep
    reported_at: float | None = None
    """When a decision was last made or repeated, in Unix seconds."""
    has_problems: bool = False
    """Whether the latest pass has exported a problem that rules out a rest. Some problems end after a time."""
    progress: WriteProgress = field(default_factory=WriteProgress)

    @property
    def policy(self) -> Policy | None:
        """The resolved policy; None while the spec is invalid."""
        return self.resolved.policy if self.resolved is not None else None

    @property
    def interval_seconds(self) -> int:
        """The time between two decisions."""
        return self.policy.interval_seconds if self.policy is not None else DEFAULT_INTERVAL_SECONDS

    @property
    def is_being_written(self) -> bool:
        """Whether its latest reconciliation has not ended, usually because it waits for the write rate limit."""
        return self.task is not None and not self.task.done()

    @property
    def is_busy(self) -> bool:
        """Whether it skips the next pass, because its reads or its writes have not ended."""
        return self.is_being_written or (self.pass_task is not None and not self.pass_task.done())

    @property
    def is_scaled_to_zero(self) -> bool:
        """Whether the object is scaled to zero, so that no signals are expected."""
        return self.decision is not None and self.decision.settings.replicas == 0


@dataclass(slots=True)
class WorkItem:
    """An object that the current pass reconciles."""

    tracked: TrackedObject
    is_decision_due: bool
    """If not, the pass only continues to apply the previous decision, and updates status."""
    is_changing: bool = False
    """Whether the pass follows a change that is in progress, or that no decision has seen yet."""
    has_failed: bool = False
    """Whether a stage raised an exception. Later stages then only report the error."""
    _previous_task: asyncio.Task[None] | None = field(init=False)

    def __post_init__(self) -> None:
        self._previous_task = self.tracked.task

    @property
    def is_overtaken(self) -> bool:
        """Whether an urgent reconciliation has begun since the item was selected, so that its reads are outdated."""
        return self.tracked.task is not self._previous_task

    @property
    def uid(self) -> str:
        """The uid of the AgentDeployment."""
        return self.tracked.record.uid
