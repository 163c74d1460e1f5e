"""A *constraint*: a lower or upper bound on one setting, with the cause that the user is shown.

The operator first computes what the load needs, and then applies the constraints in order (see `sizing.proposal`).
Because each constraint has a cause, `agentscaler explain` can say why a setting differs from what the load needs.

Example: `Constraint(Cause.MAXIMUM, max=10)` lowers 12 replicas to 10, and the user reads "the maximum is 10".
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.wording import pluralized, size


class Constraint(NamedTuple):
    """A bound on replicas, workers or cache size. The circuit breaker is bounded only by the user's ranges."""

    cause: Cause
    min: int | None = None
    """The lowest allowed value; None for no lower bound."""
    max: int | None = None
    """The highest allowed value; None for no upper bound."""
    setting: SettingName = SettingName.REPLICAS
    """The setting that is bounded. For the cache, the bounds are its size in bytes."""
    numbers: Mapping[str, object] = {}
    """Values for the placeholders in the cause's texts, in addition to `min` and `max`."""
    reported: bool = False
    """Whether the ScalingLimited condition reports this constraint when it changes a value."""

    @property
    def why(self) -> str:
        """The clause for summaries and `explain`, with current numbers."""
        return self._format(self.cause.clause)

    @property
    def condition(self) -> str:
        """The condition message. It is stable across decisions, because every change causes a status write."""
        return self._format(self.cause.message)

    def _format(self, template: str) -> str:
        return pluralized(template.format(min=self._shown(self.min), max=self._shown(self.max), **self.numbers))

    def _shown(self, bound: int | None) -> str:
        return size(bound) if self.setting is SettingName.CACHE and bound is not None else str(bound)


def no_reduction(ctx: DecisionContext, cause: Cause, **numbers: object) -> Iterator[Constraint]:
    """Forbid reducing replicas and workers. The cache may still shrink, because that interrupts no run."""
    yield Constraint(cause, min=ctx.current.replicas, numbers=numbers)
    yield Constraint(cause, min=ctx.current.workers, setting=SettingName.WORKERS, numbers=numbers)
