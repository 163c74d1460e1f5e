"""The results of many services, and their totals.

A total has only the figures that the user can rely on: those of dry runs that are ready, and those of switches with a
similar load before and after. The other services are listed, but not added.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from agentscaler_cli.compare.readiness import Missing
from agentscaler_cli.compare.switch import Change, Load
from agentscaler_cli.compare.usage import Usage, total


class Prospect(NamedTuple):
    """What a dry run has used, and what mode Auto would have saved of that."""

    used: Usage
    least_saved: Usage
    most_saved: Usage
    saved_as_recommended: Usage


class Achievement(NamedTuple):
    """What has been used since a switch, and what has been saved."""

    used: Usage
    saved: Usage

    @property
    def baseline(self) -> Usage:
        """What would have been used without the switch."""
        return total([self.used, self.saved])


class DryRun(NamedTuple):
    """A service that has not switched."""

    label: str
    hours: float
    prospect: Prospect | None
    """None if nothing was compared."""
    missing: Sequence[Missing]
    has_hidden_saving: bool


class Switched(NamedTuple):
    """A service whose count the operator sets."""

    label: str
    change: Change

    @property
    def achievement(self) -> Achievement | None:
        """None if the time before the switch is not recorded."""
        saved = self.change.saved
        return Achievement(self.change.after.usage, saved) if saved else None


class Failure(NamedTuple):
    """A service that could not be read."""

    label: str
    message: str


@dataclass(frozen=True, slots=True)
class Fleet:
    """The selected services. Times are Unix seconds."""

    start: float
    end: float
    dry_runs: Sequence[DryRun]
    switched: Sequence[Switched]
    failures: Sequence[Failure]
    server_warnings: Sequence[str] = ()

    @property
    def ready(self) -> list[Prospect]:
        """The dry runs that count."""
        return [each.prospect for each in self.dry_runs if each.prospect and not each.missing]

    @property
    def comparable(self) -> list[Achievement]:
        """The switches that count."""
        return [each.achievement for each in self.switched if each.achievement and each.change.load is Load.SIMILAR]

    @property
    def prospect(self) -> Prospect | None:
        """The total of `ready`."""
        return Prospect(*map(total, zip(*self.ready, strict=True))) if self.ready else None

    @property
    def achievement(self) -> Achievement | None:
        """The total of `comparable`."""
        return Achievement(*map(total, zip(*self.comparable, strict=True))) if self.comparable else None
