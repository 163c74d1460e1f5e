"""The tables and targets that cover agents with and without a hidden wait, in all sections."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from statistics import geometric_mean
from typing import TypeVar

from benchmarks.control.bars import Line
from benchmarks.control.cells import PRODUCT
from benchmarks.control.objectives import report
from benchmarks.control.objectives.agents import PlainAgent
from benchmarks.control.objectives.arms import HPA, Comparison
from benchmarks.control.objectives.days import Incident, Varying
from benchmarks.control.objectives.report import MEETING_PERCENT
from benchmarks.control.objectives.scale_in import HARMFUL_RATIO, ScaleIn
from benchmarks.control.objectives.sections import FIRST_TOKEN, OUTAGE, SCALE_IN, SLOWDOWN, STEADY, VARYING, Outcome
from benchmarks.control.table import table_row

T = TypeVar("T", bound=Outcome)

UNREPORTED_PERCENT = 5
"""ObjectivesMet is True for less than this share of the time in which clients clearly miss an objective."""
LEFT_BEHIND_RATIO = 1.25
"""An incident leaves pods behind if the agent has more than this multiple of its usual pods afterwards."""
LEFT_BEHIND_PERCENT = 10
"""That happens to at most this share of the agents."""
VARYING_PODS = 1.1
"""The highest multiple of the tuned HPA's pods under a varying load."""


def _shows_wait(agent: PlainAgent) -> bool:
    """Return whether any signal shows how long the agent's runs wait."""
    return agent.scrapes_queue or not agent.hides_wait


Groups = Mapping[str, Callable[[PlainAgent], bool]]
BY_WAIT: Groups = {
    "visible wait": lambda agent: not agent.hides_wait,
    "hidden wait": lambda agent: agent.hides_wait,
}
BY_SIGNALS: Groups = {
    "visible wait": lambda agent: not agent.hides_wait,
    "visible wait, gauge": lambda agent: not agent.hides_wait and agent.has_gauge,
    "visible wait, no gauge": lambda agent: not agent.hides_wait and not agent.has_gauge,
    "hidden wait": lambda agent: agent.hides_wait,
    "hidden wait, scrapes queue, gauge": lambda agent: agent.scrapes_queue and agent.has_gauge,
    "hidden wait, scrapes queue, no gauge": lambda agent: agent.scrapes_queue and not agent.has_gauge,
    "hidden wait, scrapes bypass, gauge": lambda agent: not _shows_wait(agent) and agent.has_gauge,
    "hidden wait, scrapes bypass, no gauge": lambda agent: not _shows_wait(agent) and not agent.has_gauge,
    "all": lambda _: True,
}
BY_EVIDENCE: Groups = {
    "visible wait": lambda agent: not agent.hides_wait,
    "hidden wait, scrapes queue": lambda agent: agent.scrapes_queue,
    "both of these": _shows_wait,
    "hidden wait, scrapes bypass": lambda agent: not _shows_wait(agent),
}


@dataclass(frozen=True, slots=True)
class Finding:
    """A part of the report, and the targets that it checks."""

    text: str
    lines: list[Line]


def findings(found: Mapping[str, Sequence[Outcome]]) -> list[Finding]:
    """Report the outcomes of the sections that have run, which are given by the section's name."""

    def of(section: str, kind: type[T]) -> list[T]:
        return [each for each in found.get(section, ()) if isinstance(each, kind)]

    steady = of(STEADY.name, Comparison)
    visible = [each for each in steady if not each.agent.hides_wait]
    parts = [
        _scale_in(of(SCALE_IN.name, ScaleIn)),
        _curable([each for each in steady if not each.incurable]),
        _status([each for outcomes in found.values() for each in outcomes]),
        _incident("a slowdown", of(SLOWDOWN.name, Incident)),
        _incident("an outage", of(OUTAGE.name, Incident)),
        _varying([each for each in of(VARYING.name, Varying) if each.hpa]),
        _first_token([each for each in of(FIRST_TOKEN.name, Comparison) if not each.incurable]),
        Finding(report.markdown(visible), report.judge(visible)) if visible else None,
    ]
    return [part for part in parts if part is not None]


def _table(found: Sequence[T], groups: Groups, columns: Mapping[str, Callable[[list[T]], object]]) -> str:
    heads = ["group", "agents", *columns]
    rows = [
        [name, str(len(some)), *(str(column(some)) for column in columns.values())]
        for name, belongs in groups.items()
        if (some := [each for each in found if belongs(each.agent)])
    ]
    return "\n".join(map(table_row, [heads, ["---"] * len(heads), *rows]))


def _percent(part: float, whole: float) -> float:
    return 100 * part / whole if whole else 0.0


def _scale_in(found: list[ScaleIn]) -> Finding | None:
    if not found:
        return None
    table = _table(
        found,
        BY_SIGNALS,
        {
            "harmed": lambda some: sum(each.is_harmed for each in some),
            "worst five minutes": lambda some: f"{100 * max(each.worst_ratio for each in some):.1f} %",
            "miss at the end": lambda some: sum(bool(each.ours.missed(each.agent)) for each in some),
            "pods": lambda some: f"{geometric_mean(each.ours.pods / each.smallest_count for each in some):.2f}",
        },
    )
    harm = f"over {100 * HARMFUL_RATIO:g} % of the runs of five minutes"
    head = (
        "## Agents that start with spare pods\n\n"
        f"An agent is harmed if {harm} fail because of a scale-in.\n"
        "Pods are relative to the smallest count that meets the objectives."
    )
    harmed = sum(each.is_harmed for each in found)
    line = Line(f"Spare pods: no scale-in fails {harm}", f"{harmed} of {len(found)}", met=harmed == 0)
    return Finding(f"{head}\n\n{table}", [line])


def _curable(found: list[Comparison]) -> Finding | None:
    if not found:
        return None

    def meeting(some: list[Comparison]) -> int:
        return sum(not each.missed(PRODUCT) for each in some)

    def share(some: list[Comparison]) -> str:
        return f"{_percent(meeting(some), len(some)):.1f} % ({meeting(some)} of {len(some)})"

    table = _table(
        found,
        BY_SIGNALS,
        {
            "meet their objectives": share,
            "failed": lambda some: f"{_percent(sum(each.ours.failed_ratio for each in some), len(some)):.1f} %",
            "pods": lambda some: f"{geometric_mean(each.arms[PRODUCT].pods_ratio for each in some):.2f}",
        },
    )
    head = "## Curable agents under a steady load\n\nPods are relative to the smallest count that meets the objectives."
    text = f"Curable agents, including hidden waits: at least {MEETING_PERCENT} % meet their objectives"
    is_met = _percent(meeting(found), len(found)) >= MEETING_PERCENT
    return Finding(f"{head}\n\n{table}", [Line(text, share(found), met=is_met)])


def _first_token(found: list[Comparison]) -> Finding | None:
    if not found:
        return None
    meeting = {arm: sum(not each.missed(arm) for each in found) for arm in (PRODUCT, HPA)}
    rows = [
        [arm, f"{count} of {len(found)}", f"{geometric_mean(each.arms[arm].pods_ratio for each in found):.2f}"]
        for arm, count in meeting.items()
    ]
    table = "\n".join(map(table_row, [["autoscaler", "meet their objectives", "pods"], ["---"] * 3, *rows]))
    head = (
        "## An objective for the first token\n\n"
        "The agents have a pool, and a run sends its first token soon after it gets a place there.\n"
        "Pods are relative to the smallest count that meets the objectives."
    )
    text = f"First token: at least {MEETING_PERCENT} % of the curable agents meet their objectives"
    is_met = _percent(meeting[PRODUCT], len(found)) >= MEETING_PERCENT
    return Finding(f"{head}\n\n{table}", [Line(text, f"{meeting[PRODUCT]} of {len(found)}", met=is_met)])


def _status(found: list[Outcome]) -> Finding | None:
    if not found:
        return None

    def missed(some: list[Outcome]) -> float:
        return sum(each.ours.clear_miss_seconds for each in some)

    def unreported(some: list[Outcome]) -> float:
        return sum(each.ours.unreported_seconds for each in some)

    def total(some: list[Outcome]) -> float:
        return sum(each.agent.seconds for each in some)

    table = _table(
        found,
        BY_EVIDENCE,
        {
            "clear miss, of all time": lambda some: f"{_percent(missed(some), total(some)):.1f} %",
            "unreported, of all time": lambda some: f"{_percent(unreported(some), total(some)):.1f} %",
            "unreported, of the clear misses": lambda some: f"{_percent(unreported(some), missed(some)):.1f} %",
        },
    )
    head = (
        "## Misses that the status does not report\n\n"
        "A clear miss is unreported while ObjectivesMet is True. The table covers the whole load of all sections.\n"
        "If scrapes bypass the queue, no signal shows the wait, so the target leaves those agents out."
    )
    shown = [each for each in found if _shows_wait(each.agent)]
    percent = _percent(unreported(shown), missed(shown))
    text = f"Clear misses that a signal shows: ObjectivesMet is True for under {UNREPORTED_PERCENT} % of their time"
    lines = [Line(text, f"{percent:.1f} %", met=percent < UNREPORTED_PERCENT)] if shown else []
    return Finding(f"{head}\n\n{table}", lines)


def _incident(name: str, found: list[Incident]) -> Finding | None:
    if not found:
        return None

    def left_behind(some: list[Incident]) -> int:
        return sum(each.pods_ratio > LEFT_BEHIND_RATIO for each in some)

    table = _table(
        found,
        BY_WAIT,
        {
            f"over {LEFT_BEHIND_RATIO} x": left_behind,
            "pods": lambda some: f"{geometric_mean(each.pods_ratio for each in some):.2f}",
            "most pods": lambda some: f"{max(each.pods_ratio for each in some):.2f}",
        },
    )
    head = f"## The hour after {name} of the provider\n\nPods are relative to the same requests without the incident."
    visible = [each for each in found if not each.agent.hides_wait]
    text = f"After {name}, visible waits: at most {LEFT_BEHIND_PERCENT} % keep over {LEFT_BEHIND_RATIO} x their pods"
    is_met = _percent(left_behind(visible), len(visible)) <= LEFT_BEHIND_PERCENT
    lines = [Line(text, f"{left_behind(visible)} of {len(visible)}", met=is_met)] if visible else []
    return Finding(f"{head}\n\n{table}", lines)


def _varying(found: list[Varying]) -> Finding | None:
    if not found:
        return None

    def pods(some: list[Varying]) -> float:
        return geometric_mean(each.ours.replicas / each.hpa.replicas for each in some if each.hpa)

    def meeting(some: list[Varying]) -> int:
        return sum(each.meets for each in some)

    table = _table(found, BY_WAIT, {"meet their objectives": meeting, "pods": lambda some: f"{pods(some):.2f}"})
    head = (
        "## A varying load\n\n"
        "Pods are relative to an HPA on in-flight runs that was tuned in hindsight. The table leaves out the agents\n"
        "for which that HPA misses an objective with every target."
    )
    lines = []
    if visible := [each for each in found if not each.agent.hides_wait]:
        text = f"Varying load, visible waits: at most {VARYING_PODS} x the pods of the tuned HPA"
        measured = f"{pods(visible):.2f} x; {meeting(visible)} of {len(visible)} meet their objectives"
        lines.append(Line(text, measured, met=pods(visible) <= VARYING_PODS))
    return Finding(f"{head}\n\n{table}", lines)
