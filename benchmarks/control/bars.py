"""The targets of the control benchmark."""

from __future__ import annotations

from dataclasses import dataclass, replace

from benchmarks.control.table import Results

RAMP, RAMP_PERCENT = "r1_ramp2h", 1.5
"""The load on this trace doubles without warning, so about 1 % of its runs arrive before new pods can be ready."""
OURS = "agentscaler"


@dataclass(frozen=True, slots=True)
class Line:
    """One target and its measured value."""

    text: str
    measured: str
    met: bool

    def __str__(self) -> str:
        return f"{'met   ' if self.met else 'MISSED'}  {self.text}: {self.measured}"


@dataclass(frozen=True, slots=True)
class Bar:
    """The targets of one part."""

    cost: float | None = None
    target: float | None = None
    ramp_percent: float = 1.0
    lost_percent: float | None = None
    pair: float | None = None
    each_pair: bool = False
    actions: bool = True
    late_traces: int = 0
    """How many traces may have more than 1 % of violations."""
    rivals: tuple[str, ...] = ()
    """Labels of policies. The operator must cost less than the cheapest of them that is late on no more traces."""


def judge(results: Results, bar: Bar) -> list[Line]:
    """Check the targets of one part."""
    title = results.title
    over = {
        trace: late
        for trace in results.traces
        if (late := results.mean(OURS, trace, lambda row: row.violation_percent))
        > (bar.ramp_percent if trace == RAMP else 1.0)
    }
    worst = results.worst(OURS, lambda row: row.violation_percent)
    measured = (
        ", ".join(f"{trace} {late:.2f} %" for trace, late in over.items()) or f"worst {worst[0]} {worst[1]:.2f} %"
    )
    exception = f" ({RAMP}: {bar.ramp_percent:g} %)" if bar.ramp_percent > 1.0 else ""
    where = f"all but {bar.late_traces} traces" if bar.late_traces else "every trace"
    lines = [Line(f"{title}: violations at most 1 % on {where}{exception}", measured, len(over) <= bar.late_traces)]
    if bar.rivals:
        lines.append(_against_rivals(results, bar.rivals))
    if bar.cost is not None:
        cost = results.geometric(OURS)
        lines.append(Line(f"{title}: cost at most {bar.cost} x clairvoyant", str(cost), cost.value <= bar.cost))
        if bar.target is not None:
            lines.append(
                Line(
                    f"{title}: stretch target for cost of {bar.target} x clairvoyant",
                    str(cost),
                    cost.value <= bar.target,
                )
            )
    if bar.lost_percent is not None:
        lost = results.worst(OURS, lambda row: row.lost_percent)
        text = f"{title}: at most {bar.lost_percent} % of runs lost"
        lines.append(Line(text, f"worst {lost[0]} {lost[1]:.3f} %", lost[1] <= bar.lost_percent))
    if bar.pair is not None:
        lines += _pairs(results, bar)
    if bar.actions:
        actions = results.worst(OURS, lambda row: row.actions_per_hour)
        text = f"{title}: at most 20 replica changes per hour"
        lines.append(Line(text, f"worst {actions[0]} {actions[1]:.1f}", actions[1] <= 20))
    return lines


def _against_rivals(results: Results, rivals: tuple[str, ...]) -> Line:
    """Compare with the cheapest rival that misses 1 % on no more traces, or else with the one that misses it least."""
    late, cost = results.late_traces(OURS), results.geometric(OURS).value
    rival = min(rivals, key=lambda name: (max(results.late_traces(name), late), results.geometric(name).value))
    theirs = results.geometric(rival).value
    return Line(
        f"{results.title}: cheaper than an HPA with one target for all traces that is as punctual",
        f"{cost:.3f} with {late} traces above 1 %; {rival}: {theirs:.3f} with {results.late_traces(rival)}",
        cost < theirs,
    )


def _pairs(results: Results, bar: Bar) -> list[Line]:
    text = f"{results.title}: cost at most {bar.pair} x the best fixed pair in hindsight"
    with_pair = tuple(row for row in results.rows if row.cost_ratio_hindsight is not None)
    if not with_pair:
        return [Line(text, "no pair stays within 1 % on any trace", met=True)]
    without = [trace for trace in results.traces if all(row.trace != trace for row in with_pair)]
    if without:
        text += f" (no pair stays within 1 % on {', '.join(without)})"
    results = replace(results, rows=with_pair)
    ratio = results.geometric(OURS, lambda row: row.cost_ratio_hindsight or 1.0)
    lines = [Line(f"{text}, geometric mean", str(ratio), ratio.value <= (bar.pair or 0))]
    if bar.each_pair:
        worst = results.worst(OURS, lambda row: row.cost_ratio_hindsight or 1.0)
        lines.append(Line(f"{text}, each trace", f"worst {worst[0]} {worst[1]:.3f}", worst[1] <= (bar.pair or 0)))
    return lines


def judge_outages(results: Results, fixed: str) -> list[Line]:
    """Check the calls that the tuned breaker saves in outages, compared with resilience4j's default settings."""

    def total(policy: str, name: str) -> float:
        return float(sum(getattr(row, name) for row in results.of(policy)))

    ours, theirs = total(OURS, "wasted_calls"), total(fixed, "wasted_calls")
    fewer = 100.0 * (1 - ours / theirs) if theirs else 0.0
    base = total(fixed, "wasted_calls_when_down")
    down = 100.0 * (1 - total(OURS, "wasted_calls_when_down") / base) if base else 0.0
    refused, before = total(OURS, "healthy_refusals"), total(fixed, "healthy_refusals")
    return [
        Line(
            f"{results.title}: at least 90 % fewer wasted calls than resilience4j's defaults",
            f"{fewer:.1f} % fewer ({ours:.0f} of {theirs:.0f})",
            fewer >= 90,
        ),
        Line(
            f"{results.title}: at least 90 % fewer wasted calls during total outages",
            f"{down:.1f} % fewer ({total(OURS, 'wasted_calls_when_down'):.0f})",
            down >= 90,
        ),
        Line(
            f"{results.title}: no more rejections than resilience4j's defaults while the provider is healthy",
            f"{refused:.0f} against {before:.0f}",
            refused <= before,
        ),
    ]
