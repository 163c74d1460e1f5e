"""The results as Markdown."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from agentscaler import __version__
from benchmarks.tuning.outcomes import Case, Outcome, Part

_COLUMNS = ["Without tuning", "Best fixed value in hindsight", "Tuned"]


def page(parts: Sequence[Part], seeds: int) -> str:
    """Format the whole report."""
    introduction = f"""# The tuning of each setting against fixed values

`python -m benchmarks.tuning` wrote this page with version {__version__}. All results are simulated. Caches and breakers
ran on {seeds} seeds. [What tuning earns](README.md#what-tuning-earns) describes the method.

Lower figures are better. The best fixed value is bold if it beats tuning clearly in at least one figure.

## Summary
"""
    return "\n".join([introduction, summary(parts), *map(section, parts)])


def summary(parts: Sequence[Part]) -> str:
    """Format one row for each part, with the means over its loads."""
    rows = []
    for part in parts:
        today, best, tuned = _cells(part, part.cases)
        rows.append([part.title, f"{part.today}: {today}", best, tuned])
    return _table(["Setting", *_COLUMNS], rows)


def section(part: Part) -> str:
    """Format the loads of one part, and then each fixed value on all loads. Loads with the same name share a row."""
    by_name: dict[str, list[Case]] = defaultdict(list)
    for case in part.cases:
        by_name[case.name].append(case)
    rows = []
    for name, cases in by_name.items():
        today, best, tuned = _cells(part, cases)
        if len(cases) == 1:
            rows.append([name, today, f"{part.best(cases[0])}: {best}", tuned])
        else:
            rows.append([f"{name} ({len(cases)} agents)", today, best, tuned])
    values = [[name, _format(part, part.mean(case.fixed[name] for case in part.cases))] for name in part.cases[0].fixed]
    equals = part.as_good_as_tuning()
    verdict = f"As good as tuning on every load: {'; '.join(equals) or 'no fixed value'}.\n"
    tables = [_table(["Load", *_COLUMNS], rows), _table(["One value for all loads", "Mean outcome"], values)]
    return "\n".join([f"## {part.title}\n", f"Without tuning, the value is {part.today}.\n", *tables, verdict])


def _cells(part: Part, cases: Sequence[Case]) -> tuple[str, str, str]:
    today = part.mean(case.fixed[part.today] for case in cases)
    best = part.mean(case.fixed[part.best(case)] for case in cases)
    tuned = part.mean(case.tuned for case in cases)
    emphasis = "**" if part.is_worse(tuned, best) else ""
    return _format(part, today), f"{emphasis}{_format(part, best)}{emphasis}", _format(part, tuned)


def _format(part: Part, outcome: Outcome) -> str:
    return ", ".join(measure.template.format(figure) for measure, figure in zip(part.measures, outcome, strict=True))


def _table(header: list[str], rows: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in [header, ["---"] * len(header), *rows])
