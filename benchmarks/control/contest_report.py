"""The report on the random agents, and the details that help to tune the core."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from statistics import geometric_mean

from agentscaler.simulate.product import Agentscaler
from agentscaler.simulate.run import Timeline, play
from benchmarks.control.bars import Line
from benchmarks.control.cells import case_of
from benchmarks.control.contest import Arm, Contest, group
from benchmarks.control.population import Agent, Kind
from benchmarks.control.table import table_row

TITLE = "Random agents"
INTRODUCTION = """\
Each agent runs under the operator with the defaults of a manifest (*untold*), under the operator with its capacity in
the manifest (*told*), and under an HPA whose target fits it. [README.md](README.md#random-agents) defines a loss. Pods
and p95 are geometric means of the ratios to the HPA. One agent can lose for several reasons."""
LOSING_PERCENT = {Arm.UNTOLD: 10, Arm.TOLD: 2}
EXCESS_POINTS = 1.0
COST_RATIO = 0.8
SEEN, UNSEEN, LONG = "calls seen", "calls unseen", ", runs of a minute or more"
GROUP_PERCENT = {SEEN: 12, SEEN + LONG: 15}


def judge(contests: Sequence[Contest]) -> list[Line]:
    """Check the targets."""
    lines = []
    targets = [(f"{arm}", arm, contests, most) for arm, most in LOSING_PERCENT.items()]
    targets += [(f"untold, {name}", Arm.UNTOLD, _groups(contests)[name], most) for name, most in GROUP_PERCENT.items()]
    for name, arm, found, most in (each for each in targets if each[2]):
        lost = sum(bool(each.losses(arm)) for each in found)
        percent = 100 * lost / len(found)
        text = f"{TITLE}, {name}: at most {most} % lose to the HPA"
        lines.append(Line(text=text, measured=f"{percent:.1f} % ({lost} of {len(found)})", met=percent <= most))
    unpooled = [x for x in contests if x.agent.load.quick_calls and not x.agent.variant.model.quick_calls_use_pool]
    lost = sum("quick" in each.losses(Arm.TOLD) for each in unpooled)
    text = f"{TITLE}, told: none loses on quick calls that do not need the agent's pool"
    lines.append(Line(text=text, measured=f"{lost} of {len(unpooled)}", met=not lost))
    excess = max(each.excess_failures(Arm.UNTOLD) for each in contests)
    text = f"{TITLE}, untold: failed runs at most {EXCESS_POINTS:g} point above the HPA's on every agent"
    lines.append(Line(text=text, measured=f"{excess:.1f} points", met=excess <= EXCESS_POINTS))
    cost = geometric_mean(each.cost_ratio(Arm.UNTOLD) for each in contests)
    text = f"{TITLE}, untold: pod-minutes at most {COST_RATIO:g} x the HPA's, as a geometric mean"
    return [*lines, Line(text=text, measured=f"{cost:.2f} x", met=cost <= COST_RATIO)]


def _groups(contests: Sequence[Contest]) -> dict[str, list[Contest]]:
    """Group the agents by whether their provider calls are seen, and by the length of their runs."""
    seen, unseen = ([x for x in contests if bool(x.agent.variant.calls) is each] for each in (True, False))
    long_seen, long_unseen = ([x for x in each if x.agent.load.run_seconds >= 60] for each in (seen, unseen))
    return {SEEN: seen, SEEN + LONG: long_seen, UNSEEN: unseen, UNSEEN + LONG: long_unseen}


def markdown(contests: Sequence[Contest]) -> str:
    """Render one row for each kind of agent, for each group, and for all."""
    heads = ["kind", "agents", *(f"{arm}: {name}" for arm in LOSING_PERCENT for name in ("lose", "pods", "p95"))]
    lines = [table_row(heads), table_row(["---"] * len(heads))]
    kinds = {kind.value: [each for each in contests if each.agent.kind is kind] for kind in Kind}
    for name, found in (kinds | _groups(contests) | {"all": list(contests)}).items():
        if found:
            lines.append(table_row([name, str(len(found)), *(x for arm in LOSING_PERCENT for x in _cells(found, arm))]))
    return "\n".join(lines)


def _cells(contests: Sequence[Contest], arm: Arm) -> tuple[str, ...]:
    losses = [found for each in contests if (found := each.losses(arm))]
    reasons = Counter(reason for found in losses for reason in found).most_common()
    return (
        f"{len(losses)} ({', '.join(f'{reason} {count}' for reason, count in reasons)})" if losses else "0",
        f"{geometric_mean(each.cost_ratio(arm) for each in contests):.2f}",
        f"{geometric_mean(each.p95_ratio(arm) for each in contests):.2f}",
    )


def line(contest: Contest, arm: Arm) -> str:
    """Describe one arm on one agent. Each figure is followed by the HPA's."""
    ours, hpa = contest.figures(arm), contest.figures(Arm.HPA)
    quick = f", quick {ours.quick_p95_seconds:.1f}/{hpa.quick_p95_seconds:.1f} s" if hpa.quick_p95_seconds else ""
    return (
        f"{arm} [{' '.join(contest.losses(arm)) or 'holds'}] p95 {ours.p95_seconds:.0f}/{hpa.p95_seconds:.0f} s{quick}"
        f", failed {ours.failed_percent:.1f}/{hpa.failed_percent:.1f} %, pods {ours.pods:.1f}/{hpa.pods:.1f}"
        f": {contest.agent}"
    )


def losers(contests: Sequence[Contest]) -> list[str]:
    """Return one line for each loss, ordered by arm and kind."""
    ordered = sorted(contests, key=lambda each: list(Kind).index(each.agent.kind))
    return [line(each, arm) for arm in LOSING_PERCENT for each in ordered if each.losses(arm)]


def decisions(agent: Agent, arm: Arm, seed: int) -> Iterator[str]:
    """Yield the state of the service and the operator's decision in each pass. Failures are cumulative."""
    cell, timeline = group(agent, arm, seed), Timeline()
    operator = Agentscaler(keep=True, **dict(cell.entries[0].parameters))
    play(case_of(cell), operator, timeline)
    yield "second running queued failed ready wanted workers preferred trial horizon"
    failures = (timeline.timed_out, timeline.failed, timeline.lost, timeline.refused)
    for i, each in enumerate(operator.decisions):
        yield (
            f"{timeline.seconds[i]:6.0f} {timeline.running[i]:7} {timeline.queued[i]:6} "
            f"{sum(counts[i] for counts in failures):6} {timeline.ready[i]:5} {each.settings.replicas:6} "
            f"{each.settings.workers or '-':>7} {each.preferred_runs or '-':>9} {each.trial_runs or '-':>5} "
            f"{each.horizon_seconds or '-':>7}  {each.summary}"
        )
