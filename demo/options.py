"""The demo's options, read from environment variables and validated before anything starts."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.simulation_extra import extra
from demo.plan import PHASES, SHORT_PHASES, Script


@dataclass(frozen=True)
class Options:
    """How the demo runs and what it saves."""

    operator_on: bool
    keep_running: bool
    """Whether everything keeps running after the last phase."""
    json: str | None
    report: Path | None
    """Path of the HTML report."""
    script: Script


def options(environment: Mapping[str, str]) -> Options:
    """Read the options from the environment.

    Raises:
        CliError: The trace cannot be replayed, or the report cannot be written.
    """
    report = Path(environment["REPORT"]) if environment.get("REPORT") else None
    if report is not None:
        _check_writable(report)
        extra("demo.page")
    trace, column = environment.get("TRACE"), environment.get("COLUMN")
    if column and not trace:
        raise CliError("COLUMN selects a column of a trace file. Set TRACE=file too.", exit_code=2)
    operator_on = environment.get("OPERATOR", "on") != "off"
    phases = SHORT_PHASES if environment.get("FULL", "") in {"", "0"} else PHASES
    return Options(
        operator_on=operator_on,
        keep_running=environment.get("KEEP", "") not in {"", "0"},
        json=environment.get("JSON") or None,
        report=report,
        script=extra("demo.replay").load(trace, column or None) if trace else Script(phases),
    )


def _check_writable(report: Path) -> None:
    """Check that the report can be written, before the demo spends minutes on producing it."""
    if report.is_dir():
        raise CliError(f"REPORT={report} is a directory. Set it to the path of a file.", exit_code=2)
    try:
        report.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise CliError(
            f"REPORT={report}: Cannot create its directory: {error.strerror or error}", exit_code=2
        ) from error
