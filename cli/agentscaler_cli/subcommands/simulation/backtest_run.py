"""The implementation of `agentscaler backtest`. It is separate from the options because it needs the optional extra."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.wording import counted
from agentscaler.files import limits
from agentscaler.policy.resolve import resolve
from agentscaler.signals.client.servers import Server
from agentscaler_cli.access.archive import Archive, Period, period
from agentscaler_cli.access.outcomes import read_outcomes
from agentscaler_cli.access.service import Service, signal_request
from agentscaler_cli.simulate.backtest import Bools, History, Span, holes, judged, max_requests
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.world import TooManyPodsError
from agentscaler_cli.simulate.report.ranking import Report
from agentscaler_cli.subcommands.simulation.backtest_capacity import (
    Capacity,
    missed_latency,
    observed_capacities,
    reported_limit,
)
from agentscaler_cli.subcommands.simulation.backtest_history import read_history
from agentscaler_cli.subcommands.simulation.backtest_policies import RECORDED_PODS
from agentscaler_cli.subcommands.simulation.backtest_recorded import RECORDED
from agentscaler_cli.subcommands.simulation.backtest_simulation import (
    CURRENT,
    HPA,
    is_interpreted,
    proven,
    setup,
    simulate,
)
from agentscaler_cli.subcommands.simulation.progress import bar
from agentscaler_cli.subcommands.simulation.ranking_output import screen, table, write_report, write_rows
from agentscaler_cli.subcommands.simulation.simulate_variant import routing_note
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import clock
from agentscaler_cli.terminal.manifest import read_manifest, spec_of
from agentscaler_cli.terminal.output_files import writable


def run(
    of: Service,
    where: Server,
    base: Variant,
    *,
    seconds: float,
    end: float,
    changed: Path | None,
    seeds: int,
    json_file: str | None,
    report: Path | None,
) -> None:
    """Read the history, simulate the periods with complete metrics, print the table and write the output files.

    Args:
        of: The service.
        where: The server that stores its history.
        base: A variant with the routing to simulate.
        seconds: Length of the period.
        end: End of the period, in Unix seconds.
        changed: A manifest to compare with the current one.
        seeds: Number of seeds.
        json_file: File for the result rows; `-` is standard output.
        report: File for the HTML report.

    Raises:
        CliError: An input cannot be read, the period has no usable metrics, or a pod's capacity is unknown.
    """
    writable(json_file, report)
    policies = _policies(of, changed)
    moments = [end - share * seconds for share in (0, 0.25, 0.5, 0.75)]
    with Archive(where, signal_request(of), moments) as archive, bar(1) as shown:
        when = period(archive.server, end, seconds)
        shown.describe("history")
        outcomes = read_outcomes(archive, when, whole_runs=True)
        history = read_history(archive, outcomes)
    spans = judged(history)
    if not spans:
        raise CliError(_no_history_message(history, when, of))
    if (requests := max_requests(history, spans)) > limits.MAX_REQUESTS:
        raise CliError(
            f"The history has {requests / 1e6:.0f} million consecutive requests, which is too many to simulate. Use a "
            f"--since that is {requests / limits.MAX_REQUESTS:.1f} times shorter.",
            exit_code=2,
        )
    base = replace(base, scrape_seconds=float(archive.server.interval_seconds))
    capacities = _capacities(history, missed_latency(outcomes, of.policy.objectives.latency), policies)
    setups = (setup(of, history, outcomes, spans, capacity=each, base=base) for each in capacities)
    interpreted = is_interpreted(history, spans, seeds * len(policies) + 1)
    try:
        chosen, rejections = proven(setups, interpreted=interpreted)
        simulated, courses = simulate(chosen, policies, seeds=seeds, plots=report is not None, interpreted=interpreted)
    except TooManyPodsError as error:
        raise CliError(str(error), exit_code=2) from error
    rows = [chosen.recorded.row(history.name), *simulated]
    notes = [
        *_notes(history, spans, when, seeds),
        *_left_out(policies),
        *rejections,
        *chosen.notes,
        routing_note(chosen.variant),
        *(f"Prometheus warning: {each}." for each in archive.remarks),
        _legend(chosen.recorded.disagreement(simulated[0])),
    ]
    output = screen(json_file)
    for note in notes:
        output.print(note, style="dim")
    output.print()
    output.print(table(rows))
    if json_file is not None:
        write_rows(json_file, rows)
    if report is not None:
        write_report(report, Report(f"Backtest of {of.label}", rows, courses, notes))


def _policies(of: Service, changed: Path | None) -> dict[str, Policy | None]:
    """Return the rows to simulate, by name, each with the operator's policy if it has one."""
    found: dict[str, Policy | None] = {RECORDED_PODS: None, CURRENT: _as_active(of.policy), HPA: None}
    if changed is not None:
        name = f"./{changed.name}" if changed.name in {RECORDED, *found} else changed.name
        found[name] = _as_active(resolve(spec_of(read_manifest(changed, of.name)), of.found_metrics).policy)
    return found


def _capacities(history: History, missed: Bools, policies: Mapping[str, Policy | None]) -> Iterator[Capacity]:
    """Yield the possible capacities of the recorded pods, in their order of precedence."""
    if (limit := reported_limit(history)) is not None:
        yield limit
    stated: dict[int, str] = {}
    for name, policy in reversed(list(policies.items())):
        if policy is not None and policy.workers.initial is not None:
            stated.setdefault(policy.workers.initial, "the manifest" if name == CURRENT else name)
    yield from (Capacity(runs, f"spec.tuning.workers.initial in {place}") for runs, place in stated.items())
    yield from (each for each in observed_capacities(history, missed) if each.runs not in stated)


def _as_active(policy: Policy) -> Policy:
    """Return the policy with autoscaling switched on, even if it only recommends today."""
    return replace(
        policy,
        replicas=replace(policy.replicas, mode=Mode.AUTO, manual=max(policy.replicas.manual, 1)),
        paused_scale_in=False,
        paused_scale_out=False,
    )


def _notes(history: History, spans: Sequence[Span], when: Period, seeds: int) -> list[str]:
    """Say which periods were simulated and which were not."""
    step = history.step_seconds
    hours, whole = sum(span.steps for span in spans) * step / 3600.0, len(history) * step / 3600.0
    judged_part = (
        f"{clock(when.start)} to {clock(when.end)}: {hours:.1f} of {whole:.1f} hours have complete metrics, and "
        f"all rows cover only those. Arrival times and run durations are drawn with {seeds} seed{'s' * (seeds > 1)}."
    )
    notes = [judged_part]
    gaps = holes(history, spans)
    for first, last in gaps[:10]:
        notes.append(f"Not simulated: {clock(when.start + first)} to {clock(when.start + last)}.")
    if len(gaps) > 10:
        notes.append(f"Not simulated: {counted(len(gaps) - 10, 'more period')}.")
    refusing = float((history.refused_by_breaker > 0).sum()) * step / 60.0
    if refusing:
        notes.append(
            f"Open circuit breakers rejected runs for {counted(refusing, 'minute')}. "
            "The true demand in that time is unknown, "
            "so only the admitted runs are simulated."
        )
    if not history.durations:
        notes.append(
            "There is no duration histogram. Durations follow typical model calls, scaled to the measured mean."
        )
    return notes


def _legend(disagreement: str) -> str:
    """Explain the first two rows, whose difference is the error of the simulation."""
    rows = f"The row {RECORDED} is what happened. The row {RECORDED_PODS} simulates the same pods"
    if disagreement:
        return f"{rows}, and in it {disagreement}. Check --routing, and compare the other rows only with that row."
    return f"{rows}, and so shows how accurate the other rows are."


def _left_out(policies: Mapping[str, Policy | None]) -> list[str]:
    if any(policy is not None and policy.replicas.external_target is not None for policy in policies.values()):
        return ["External demand is not part of the history, so the simulation ignores it."]
    return []


def _no_history_message(history: History, when: Period, of: Service) -> str:
    where = f"{of.label} between {clock(when.start)} and {clock(when.end)}"
    if not history.known.any():
        return (
            f"Prometheus has no metrics for {where}. Check that this is the right server, that it scraped the pods of "
            f"workload {of.workload} at that time, and that its retention covers the period."
        )
    return f"The history of {where} has no 15 minutes with complete metrics and at least one run. Use a longer --since."
