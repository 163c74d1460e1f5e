"""Scaling a recorded trace to a duration and a rate that the demo can play."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from agentscaler_cli.terminal.errors import CliError
from demo.judge import Span
from demo.numbers import numbers
from demo.observed import Observations
from demo.options import options
from demo.plan import PHASES, QUIET_RATE, Goal, Phase, Script
from demo.replay import LEAD_IN, PEAK_RATE, Curve, load, script

HOUR = 3600


def parts_of(found: Script) -> list[Phase]:
    assert found.phases[0] is LEAD_IN
    return list(found.phases[1:])


def written(path: Path, header: str, *rows: str) -> str:
    path.write_text("\n".join([header, *rows]) + "\n")
    return str(path)


def test_the_busiest_hour_is_played_in_six_parts_ten_times_as_fast() -> None:
    rates = np.full(4 * HOUR, 1.0)
    rates[2 * HOUR : 3 * HOUR] = 40.0
    rates[2 * HOUR : 2 * HOUR + 600] = 20.0
    found = script(Curve("day", 1.0, rates))
    parts = parts_of(found)
    assert [part.seconds for part in parts] == [60.0] * 6
    assert parts[0].name == "part 1 from 2:00:00"
    assert [part.rate * QUIET_RATE for part in parts] == pytest.approx([12.5, *[25.0] * 5])
    assert "10 times as fast" in found.notes[0]
    assert "All rates are multiplied by 0.625" in found.notes[1]


@pytest.mark.parametrize("rate", [0.001, 1.0, 5000.0])
def test_peak_is_scaled_to_the_capacity_of_the_machine(rate: float) -> None:
    curve = Curve("bursty", 1.0, rate * np.random.default_rng(1).pareto(1.5, 2 * HOUR))
    values = [value for part in parts_of(script(curve)) for value in part.curve]
    assert max(values) == PEAK_RATE
    assert min(values) >= 0


@pytest.mark.parametrize(
    ("step", "length", "seconds", "faster"),
    [
        (1.0, HOUR, 360.0, "10 times"),
        (600.0, 2016, 360.0, "60 times"),
        (1.0, 600, 120.0, "5 times"),
        (1.0, 1800, 180.0, "10 times"),
        (1.0, 30, 120.0, "0.25 times"),
    ],
)
def test_a_demo_takes_from_two_to_six_minutes(step: float, length: int, seconds: float, faster: str) -> None:
    found = script(Curve("some", step, np.linspace(1, 2, length)))
    assert sum(part.seconds for part in parts_of(found)) == seconds
    assert faster in found.notes[0]


def test_all_requests_of_the_window_are_in_the_curve() -> None:
    requests = np.random.default_rng(2).poisson(3.0, HOUR).astype(float)
    found = script(Curve("hour", 1.0, requests))
    values = np.array([part.curve for part in parts_of(found)])
    coarse = requests.reshape(72, 50).sum(axis=1)
    assert values.ravel() == pytest.approx(PEAK_RATE * coarse / coarse.max(), abs=1e-3)


def test_the_load_of_a_phase_follows_its_curve() -> None:
    phase = Phase("part", 20, 3, curve=(10.0, 20.0))
    assert [phase.runs_per_second(at) for at in (0, 9.9, 10, 19.9, 25)] == [10, 10, 20, 20, 20]
    assert phase.load == "10.0 to 20.0 runs/s"
    assert {PHASES[2].runs_per_second(at) for at in (0.0, 29.0)} == {8.0}


def test_counts_rates_and_lists_of_requests_are_read(tmp_path: Path) -> None:
    counts = written(tmp_path / "counts.csv", "t_seconds,requests", *(f"{t},{1 + t // 300}" for t in range(600)))
    rates = written(tmp_path / "rates.csv", "t_seconds,rps", *(f"{t},{1 + t // 300}" for t in range(600)))
    listed = [f"{at},10,10" for t in range(600) for at in [t, t + 0.5][: 1 + t // 300]]
    requests = written(tmp_path / "listed.csv", "t_seconds,input_tokens,output_tokens", *listed)
    for file in (counts, rates, requests):
        parts = parts_of(load(file, None))
        assert [part.rate * QUIET_RATE for part in parts] == pytest.approx([12.5] * 3 + [25.0] * 3)


def test_file_with_several_rates_requires_a_column(tmp_path: Path) -> None:
    file = written(tmp_path / "two.csv", "t_seconds,a_rps,b_rps", *(f"{t},1,{t}" for t in range(600)))
    with pytest.raises(CliError, match=r"Set COLUMN to one of: a_rps, b_rps"):
        load(file, None)
    assert load(file, "b_rps").trace == "two:b_rps"
    with pytest.raises(CliError, match="there is no rate column named c"):
        load(file, "c")


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (("0,1", "1,nan", "2,1"), "row 3.*finite"),
        (("0,1", "1,1", "2,1", "6,1"), "row 5.*gap of 4 s"),
        (("0,0", "1,0"), "zero requests"),
    ],
)
def test_invalid_trace_is_rejected_with_the_loader_message(
    tmp_path: Path, rows: tuple[str, ...], expected: str
) -> None:
    file = written(tmp_path / "bad.csv", "t_seconds,rps", *rows)
    with pytest.raises(CliError, match=expected) as refused:
        options({"TRACE": file})
    assert refused.value.exit_code == 2


def test_missing_trace_and_unwritable_report_are_rejected(tmp_path: Path) -> None:
    taken = tmp_path / "file"
    taken.touch()
    for environment, expected in (
        ({"TRACE": str(tmp_path / "none.csv")}, "cannot be read"),
        ({"COLUMN": "rps"}, "Set TRACE"),
        ({"REPORT": str(tmp_path)}, "is a directory"),
        ({"REPORT": str(taken / "out.html")}, "Cannot create its directory"),
    ):
        with pytest.raises(CliError, match=expected) as refused:
            options(environment)
        assert refused.value.exit_code == 2


def test_demo_plays_the_scripted_phases_by_default() -> None:
    assert options({"FULL": "1"}).script == Script(PHASES)
    assert {phase.goal for phase in options({}).script.phases} == {None, *Goal} - {Goal.SCALED_IN}
    assert options({"OPERATOR": "off", "KEEP": "0", "TRACE": "", "REPORT": ""}).operator_on is False


def test_figures_of_scripted_phases_are_omitted_for_a_trace() -> None:
    spans = [Span(Phase("part 1", 60, 5, curve=(25.0,)), 100, 160)]
    found = numbers(Observations(), spans, (), None)
    assert [number.what.split()[0] for number in found] == ["time", "requests", "pods"]
    assert [number.good for number in found] == [None, True, True]
