"""How outcomes compare. An outcome has one figure for each measure, and a lower figure is always better."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

Outcome = tuple[float, ...]


@dataclass(frozen=True, slots=True)
class Measure:
    """One aspect of an outcome. A difference within the margins is a tie."""

    template: str
    margin: float = 0.0
    relative_margin: float = 0.0
    mean: Callable[[Iterable[float]], float] = fmean

    def is_worse(self, figure: float, other: float) -> bool:
        return figure > other * (1 + self.relative_margin) + self.margin


@dataclass(frozen=True, slots=True)
class Case:
    """The outcomes of one load."""

    name: str
    tuned: Outcome
    fixed: Mapping[str, Outcome]


@dataclass(frozen=True, slots=True)
class Part:
    """One setting on all of its loads."""

    title: str
    measures: Sequence[Measure]
    """In the order of their priority."""
    today: str
    """The fixed value that a user has without the operator."""
    cases: Sequence[Case]

    def best(self, case: Case) -> str:
        """Return the best fixed value for a load. Each measure decides the ties of those before it."""
        left = dict(case.fixed)
        for index, measure in enumerate(self.measures):
            lowest = min(outcome[index] for outcome in left.values())
            left = {name: outcome for name, outcome in left.items() if not measure.is_worse(outcome[index], lowest)}
        return min(left, key=lambda name: left[name][-1])

    def is_worse(self, outcome: Outcome, other: Outcome) -> bool:
        """Return whether an outcome is clearly worse than another in at least one measure."""
        return any(measure.is_worse(*pair) for measure, *pair in zip(self.measures, outcome, other, strict=True))

    def as_good_as_tuning(self) -> list[str]:
        """Return the fixed values that are worse than tuning in no measure, on any load."""
        names = self.cases[0].fixed
        return [name for name in names if not any(self.is_worse(case.fixed[name], case.tuned) for case in self.cases)]

    def mean(self, outcomes: Iterable[Outcome]) -> Outcome:
        columns = zip(*outcomes, strict=True)
        return tuple(measure.mean(column) for measure, column in zip(self.measures, columns, strict=True))
