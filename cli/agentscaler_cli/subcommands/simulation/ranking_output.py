"""What `simulate` and `backtest` share: policy names, the table and the output files."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.table import Table

from agentscaler_cli.simulate.ranking import Contestant, UnknownPolicyError, contestant, operator_contestant, usual
from agentscaler_cli.simulate.report.ranking import Report, figure_text, means
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import DASH, PIPE_WIDTH, console, plain_table
from agentscaler_cli.terminal.manifest import is_manifest, policy_of, read_manifest
from agentscaler_cli.terminal.output_files import write

_COLUMNS: Final = (
    ("violation_percent", "VIOLATIONS %"),
    ("late_percent", "LATE %"),
    ("cost_ratio", "COST"),
    ("cost_ratio_hindsight", "OVER PAIR"),
    ("replica_hours", "REPLICA-HOURS"),
    ("actions_per_hour", "ACTIONS/H"),
    ("reversals_per_hour", "REVERSALS/H"),
    ("worker_changes_per_hour", "WORKERS/H"),
    ("oom_kills", "OOM KILLS"),
    ("lost_percent", "LOST %"),
    ("wasted_calls_percent", "WASTED %"),
    ("p95_seconds", "P95 S"),
    ("failed_percent", "FAILED %"),
)


def contestants(names: Sequence[str]) -> list[Contestant]:
    """Return the policies that the user named, or the default ones.

    Raises:
        CliError: A policy is unknown.
    """
    if not names:
        return usual()
    try:
        return [
            operator_contestant(Path(name).stem, policy_of(read_manifest(Path(name))))
            if is_manifest(name)
            else contestant(name)
            for name in dict.fromkeys(names)
        ]
    except UnknownPolicyError as error:
        raise CliError(str(error), exit_code=2) from error


def table(rows: Sequence[Mapping[str, Any]]) -> Table:
    """Return a table with one line per trace and policy, with means over the seeds."""
    lines = means(rows)
    outages = any(line["outages"] for line in lines)
    shown = [
        (name, title)
        for name, title in _COLUMNS
        if any(line[name] is not None for line in lines) and (outages or name != "wasted_calls_percent")
    ]
    result_table = plain_table("TRACE", "POLICY", *(title for _, title in shown))
    for column in result_table.columns[2:]:
        column.justify = "right"
    for line in lines:
        values = [DASH if line[name] is None else figure_text(line, name) for name, _ in shown]
        result_table.add_row(line["trace"], line["policy"], *values)
    return result_table


def screen(json_file: str | None) -> Console:
    """Return the console for human-readable output: standard error if the JSON goes to standard output."""
    if json_file != "-":
        return console()
    return Console(stderr=True, width=None if sys.stderr.isatty() else PIPE_WIDTH, highlight=False, markup=False)


def write_rows(file: str, rows: Sequence[Mapping[str, Any]]) -> None:
    """Write the rows as a JSON array, one row per line.

    Raises:
        CliError: The file cannot be written.
    """
    text = "[\n" + ",\n".join(json.dumps(row) for row in rows) + "\n]\n"
    if file == "-":
        print(text, end="")
    else:
        write(Path(file), text)


def write_report(file: Path, report: Report) -> None:
    """Write the HTML report.

    Raises:
        CliError: The file cannot be written.
    """
    write(file, report.html())
