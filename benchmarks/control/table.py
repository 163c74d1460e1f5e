"""Means, intervals and tables of rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from agentscaler_cli.simulate.score import Row

RESAMPLES = 2000
SLO_PERCENT = 1.0


@dataclass(frozen=True, slots=True)
class Estimate:
    """A value and its 95 % bootstrap interval."""

    value: float
    low: float
    high: float

    def __str__(self) -> str:
        return f"{self.value:.3f} [{self.low:.3f}, {self.high:.3f}]"


@dataclass(frozen=True, slots=True)
class Results:
    """Rows of one variant."""

    title: str
    rows: tuple[Row, ...]

    @property
    def traces(self) -> list[str]:
        return list(dict.fromkeys(row.trace for row in self.rows))

    @property
    def policies(self) -> list[str]:
        return list(dict.fromkeys(row.policy for row in self.rows))

    def of(self, policy: str, trace: str | None = None) -> list[Row]:
        return [row for row in self.rows if row.policy == policy and trace in {None, row.trace}]

    def mean(self, policy: str, trace: str, value: Callable[[Row], float]) -> float:
        return float(np.mean([value(row) for row in self.of(policy, trace)]))

    def cost(self, policy: str, trace: str) -> float:
        return self.mean(policy, trace, _cost)

    def late_traces(self, policy: str) -> int:
        """Count the traces on which the policy has more than 1 % of violations."""
        traces = (trace for trace in self.traces if self.of(policy, trace))
        return sum(self.mean(policy, trace, lambda row: row.violation_percent) > SLO_PERCENT for trace in traces)

    def worst(self, policy: str, value: Callable[[Row], float]) -> tuple[str, float]:
        """Return the trace with the highest mean, and that mean."""
        return max(((trace, self.mean(policy, trace, value)) for trace in self.traces), key=lambda found: found[1])

    def geometric(self, policy: str, value: Callable[[Row], float] | None = None) -> Estimate:
        """Return the geometric mean over traces of the mean over seeds. The bootstrap resamples whole seeds."""
        value = value or _cost
        found = [[value(row) for row in self.of(policy, trace)] for trace in self.traces]
        table = np.array([values for values in found if values])
        drawn = np.random.default_rng(0).integers(0, table.shape[1], (RESAMPLES, table.shape[1]))
        spread = np.exp(np.log(table[:, drawn].mean(axis=2)).mean(axis=0))
        low, high = np.percentile(spread, [2.5, 97.5])
        return Estimate(float(np.exp(np.log(table.mean(axis=1)).mean())), float(low), float(high))


def _cost(row: Row) -> float:
    assert row.cost_ratio is not None
    return row.cost_ratio


def markdown(results: Results) -> str:
    """Render cost @ violations in percent / replica changes per hour. A cost with too many violations is struck out."""
    policies = results.policies
    lines = [table_row(["trace", *policies]), table_row(["---"] * (len(policies) + 1))]
    lines += [table_row([trace, *(_cell(results, policy, trace) for policy in policies)]) for trace in results.traces]
    lines.append(table_row(["**geometric mean**", *(str(results.geometric(policy)) for policy in policies)]))
    lines.append(table_row(["traces above 1 %", *(str(results.late_traces(policy)) for policy in policies)]))
    return "\n".join(lines)


def headline(variants: Sequence[Results]) -> str:
    """Render one row per variant and policy. Changes and reversals are those of the worst trace."""
    columns = ["variant", "policy", "cost", "cost / best pair", "traces above 1 %", "changes/h", "reversals/h"]
    columns += ["violations %"]
    if any(row.outages for each in variants for row in each.rows):  # The default parts have no outages or caches.
        columns += ["wasted calls %", "tokens billed %"]
    lines = [table_row(columns), table_row(["---"] * len(columns))]
    lines += [
        table_row([each.title, policy, *_summed_up(each, policy)][: len(columns)])
        for each in variants
        for policy in each.policies
    ]
    return "\n".join(lines)


def _summed_up(results: Results, policy: str) -> list[str]:
    missing = [trace for trace in results.traces if not results.of(policy, trace)]
    partial = f" (without {', '.join(missing)})" if missing else ""
    results = Results(results.title, tuple(results.of(policy)))  # A tuned policy may be missing on some traces.
    paired = Results(results.title, tuple(row for row in results.of(policy) if row.cost_ratio_hindsight))
    late = {trace: results.mean(policy, trace, lambda row: row.violation_percent) for trace in results.traces}
    rows = results.of(policy)
    billed = [row.tokens_billed_percent for row in rows if row.tokens_billed_percent is not None]
    return [
        f"{results.geometric(policy).value:.3f}{partial}",
        f"{paired.geometric(policy, lambda row: row.cost_ratio_hindsight or 1.0).value:.3f}" if paired.rows else "-",
        ", ".join(f"{trace} {percent:.2f}" for trace, percent in late.items() if percent > SLO_PERCENT) or "none",
        f"{results.worst(policy, lambda row: row.actions_per_hour)[1]:.1f}",
        f"{results.worst(policy, lambda row: row.reversals_per_hour)[1]:.1f}",
        f"{np.mean(list(late.values())):.2f}",
        f"{np.mean([row.wasted_calls_percent for row in rows]):.2f}",
        f"{np.mean(billed):.1f}" if billed else "-",
    ]


def details(results: Results, policy: str) -> str:
    """Render all figures of one policy."""
    columns: dict[str, Callable[[Row], float]] = {
        "violations %": lambda row: row.violation_percent,
        "late %": lambda row: row.late_percent,
        "lost %": lambda row: row.lost_percent,
        "OOM kills": lambda row: row.oom_kills,
        "lost run-seconds": lambda row: row.lost_seconds,
        "changes/h": lambda row: row.actions_per_hour,
        "reversals/h": lambda row: row.reversals_per_hour,
        "worker changes/h": lambda row: row.worker_changes_per_hour,
        "recovery s": lambda row: row.recovery_seconds or 0.0,
        "tokens billed %": lambda row: row.tokens_billed_percent or 0.0,
    }
    lines = [table_row(["trace", "cost", *columns]), table_row(["---"] * (len(columns) + 2))]
    for trace in results.traces:
        values = [f"{results.mean(policy, trace, value):.2f}" for value in columns.values()]
        lines.append(table_row([trace, str(_interval([_cost(row) for row in results.of(policy, trace)])), *values]))
    return "\n".join(lines)


def _interval(values: Sequence[float]) -> Estimate:
    found = np.array(values)
    drawn = np.random.default_rng(0).integers(0, len(found), (RESAMPLES, len(found)))
    low, high = np.percentile(found[drawn].mean(axis=1), [2.5, 97.5])
    return Estimate(float(found.mean()), float(low), float(high))


def _cell(results: Results, policy: str, trace: str) -> str:
    if not results.of(policy, trace):
        return "-"
    cost, late = results.cost(policy, trace), results.mean(policy, trace, lambda row: row.violation_percent)
    actions = results.mean(policy, trace, lambda row: row.actions_per_hour)
    shown = f"{cost:.2f}" if late <= SLO_PERCENT else f"~~{cost:.2f}~~"
    return f"{shown} @{late:.2f} /{actions:.0f}"


def table_row(cells: Iterable[str]) -> str:
    """Render one row of a Markdown table."""
    return f"| {' | '.join(cells)} |"
