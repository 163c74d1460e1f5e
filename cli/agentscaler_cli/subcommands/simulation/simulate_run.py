"""The implementation of `agentscaler simulate`. It is separate from the options because it needs the optional extra."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from agentscaler.core.model.wording import counted
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.world import TooManyPodsError
from agentscaler_cli.simulate.hindsight import LIMITS, SLO_PERCENT, Pair
from agentscaler_cli.simulate.ranking import SEARCH_SIMULATIONS, Contestant, compare, hindsight, recording, traces
from agentscaler_cli.simulate.report.ranking import Course, Report
from agentscaler_cli.simulate.traces.columns import Hints, Values
from agentscaler_cli.simulate.traces.recording import Recording, Trace
from agentscaler_cli.simulate.traces.synthetic import SHAPES
from agentscaler_cli.simulate.traces.trace import TraceError
from agentscaler_cli.subcommands.simulation.progress import Bar, bar, chooses_interpreter
from agentscaler_cli.subcommands.simulation.ranking_output import (
    contestants,
    screen,
    table,
    write_report,
    write_rows,
)
from agentscaler_cli.subcommands.simulation.simulate_options import DecimalMark, ServiceOptions, TraceOptions
from agentscaler_cli.subcommands.simulation.simulate_variant import agent_notes, for_trace, routing_note, variant_of
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.output_files import writable

MAX_NAMED: Final = 3


def run(
    files: TraceOptions,
    policies: Sequence[str],
    options: ServiceOptions,
    *,
    seeds: int,
    pairs: bool,
    json_file: str | None,
    report: Path | None,
) -> None:
    """Run the simulations, print the table and write the output files.

    Args:
        files: The traces.
        policies: Policy names or manifest files.
        options: The simulated service.
        seeds: Number of seeds, starting at 0.
        pairs: Whether to search for the best fixed pair on each trace.
        json_file: File for the result rows; `-` is standard output.
        report: File for the HTML report.

    Raises:
        CliError: A file, a name or a value is invalid.
    """
    writable(json_file, report)
    service = variant_of(options)
    chosen, recordings = contestants(policies), [_recording(source, files) for source in dict.fromkeys(files.trace)]
    rows: list[dict[str, Any]] = []
    courses: list[Course] = []
    loads = sum(len(each.names) for each in recordings)
    found_pairs: dict[str, Pair | None] = {}
    with bar(loads * (seeds * len(chosen) + (len(LIMITS) if pairs else 0))) as shown:
        try:
            simulations = seeds * len(chosen) + (SEARCH_SIMULATIONS if pairs else 0)
            interpreted = chooses_interpreter(simulations * _requests(recordings, files.scale))
            for found in recordings:
                for seed in range(seeds):
                    for trace in traces(found, seed=seed, scale=files.scale):
                        variant = for_trace(service, options, trace.duration_seconds)
                        plots = report is not None and seed == 0
                        if pairs and trace.name not in found_pairs:
                            describe = partial(_show_progress, shown, trace.name)
                            found_pairs[trace.name] = hindsight(
                                trace, variant, seed, started=describe, advance=shown.advance, interpreted=interpreted
                            )
                        pair = found_pairs.get(trace.name)
                        course = _cell(
                            trace,
                            chosen,
                            variant,
                            seed,
                            rows=rows,
                            plots=plots,
                            shown=shown,
                            pair=pair,
                            interpreted=interpreted,
                        )
                        courses += [course] if plots else []
        except (TraceError, TooManyPodsError) as error:
            raise CliError(str(error), exit_code=2) from error
    output = screen(json_file)
    output.print(table(rows))
    notes = [routing_note(service), *agent_notes(options), *(each.summary() for each in recordings)]
    notes += [_pair_note(*each) for each in found_pairs.items()]
    output.print()
    for note in notes:
        output.print(note)
    if json_file is not None:
        write_rows(json_file, rows)
    if report is not None:
        names = list(dict.fromkeys(str(row["trace"]) for row in rows))
        title = f"Simulated: {', '.join(names[:MAX_NAMED])}" + (", ..." if len(names) > MAX_NAMED else "")
        note = f"{counted(seeds, 'seed')}, scale {files.scale:g}. The plots show seed 0."
        write_report(report, Report(title, rows, courses, [note, *notes]))


def _requests(recordings: Sequence[Recording], scale: float) -> int:
    """Count the requests that the first seed draws from all recordings."""
    return sum(len(trace) for found in recordings for trace in traces(found, seed=0, scale=scale))


def _pair_note(trace: str, pair: Pair | None) -> str:
    if pair is None:
        return f"Best fixed pair on {trace}: none keeps violations within {SLO_PERCENT:g} %."
    return (
        f"Best fixed pair on {trace}: {counted(pair.limit, 'worker')}, "
        f"and an HPA target of {counted(pair.level, 'in-flight run')} per pod."
    )


def _cell(
    trace: Trace,
    chosen: Sequence[Contestant],
    variant: Variant,
    seed: int,
    *,
    rows: list[dict[str, Any]],
    plots: bool,
    shown: Bar,
    pair: Pair | None,
    interpreted: bool,
) -> Course:
    """Run all policies on one draw of a trace, and append their results to `rows`."""
    runs = {}
    describe = partial(_show_progress, shown, f"{trace.name}, seed {seed}")
    for done in compare(
        trace,
        chosen,
        variant,
        seed,
        with_steps=plots,
        started=describe,
        progress=shown.advance_partly,
        pair=pair,
        interpreted=interpreted,
    ):
        rows.append(done.row.published())
        if done.steps is not None:
            runs[done.row.policy] = done.steps
        shown.advance()
    return Course(trace.name, runs)


def _show_progress(shown: Bar, where: str, what: str) -> None:
    shown.describe(f"{where}: {what}")


def _recording(source: str, files: TraceOptions) -> Recording:
    mark = files.decimal_mark and {DecimalMark.POINT: ".", DecimalMark.COMMA: ","}[files.decimal_mark]
    hints = Hints(files.column, None if files.values is None else Values(files.values.value), mark)
    try:
        return recording(source, hints)
    except TraceError as error:
        raise CliError(str(error), exit_code=2) from error
    except KeyError as error:
        known = ", ".join(SHAPES)
        raise CliError(f"Unknown synthetic load {source!r}. Use one of: {known}.", exit_code=2) from error
