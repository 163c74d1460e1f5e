"""Playing a demo phase, against a fake stage that records its calls, on a clock that only its sleeps advance."""

from __future__ import annotations

from collections.abc import Sequence
from io import StringIO
from pathlib import Path
from typing import Any, cast

import pytest
from rich.console import Console

from demo import __main__ as demo
from demo.observed import Observations, Replicas
from demo.plan import GOAL_TIMEOUT_SECONDS, Event, Goal, Phase
from demo.stage import DemoComponents
from demo.view import View


class Clock:
    """A fake of the module `time`."""

    def __init__(self):
        self.now = 1_000.0

    def time(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monkeypatch.setattr(demo, "time", fake := Clock())
    return fake


class Recorded:
    """A fake of the stage and its load."""

    def __init__(self, *, operator_on: bool = True) -> None:
        self.rates: list[float] = []
        self.load = self
        self.operator = self if operator_on else None

    def set_rate(self, rate: float) -> None:
        self.rates.append(rate)

    def perform(self, event: Event) -> None:
        assert event is Event.LOAD_FALLS
        self.rates.append(2.0)

    def check(self) -> None:
        """No process exits in these tests."""

    def stats(self, *_: object, **__: object) -> dict[str, Any]:
        return {}


def rates_of(*phases: Phase) -> Sequence[float]:
    stage, observed = Recorded(), Observations()
    with Path("/dev/null").open("w") as nowhere:
        view = View(observed, Console(file=nowhere), operator_on=True)
        for number in range(len(phases)):
            span = demo._run_phase(number, phases, cast("DemoComponents", stage), observed, view, late_seconds=3.0)
            assert span.phase is phases[number]
            assert span.ended - span.began >= phases[number].seconds
    return stage.rates


def test_the_load_changes_when_the_curve_does() -> None:
    assert rates_of(Phase("part", 1.2, 2, curve=(5.0, 5.0, 15.0))) == [5.0, 15.0]


def test_load_changed_by_an_action_is_not_overridden() -> None:
    assert rates_of(Phase("gone", 0.7, 3, ((0.0, Event.LOAD_FALLS),)), Phase("next", 0.1, 1)) == [6.0, 2.0, 2.0]


@pytest.mark.parametrize(
    ("operator_on", "scales_in", "reached", "seconds"),
    [(True, True, True, 40), (True, False, False, GOAL_TIMEOUT_SECONDS), (False, False, None, 10)],
    ids=["goal reached", "goal missed", "no operator"],
)
def test_a_phase_waits_for_its_goal(
    clock: Clock, operator_on: bool, scales_in: bool, reached: bool | None, seconds: float
) -> None:
    now = clock.time()
    observed = Observations(sizes=[Replicas(0, 4, 4), Replicas(now + 40, 2 if scales_in else 4, 4)])
    view = View(observed, Console(file=StringIO()), operator_on=operator_on)
    stage, phases = (
        cast("DemoComponents", Recorded(operator_on=operator_on)),
        (Phase("quiet", 10, 1, goal=Goal.SCALED_IN),),
    )
    span = demo._run_phase(0, phases, stage, observed, view, late_seconds=3.0)
    assert span.reached is reached
    assert span.ended - now == seconds


def test_invalid_trace_exits_before_anything_starts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    file = tmp_path / "bad.csv"
    file.write_text("t_seconds,rps\n0,1\n-1,1\n")
    monkeypatch.setenv("TRACE", str(file))
    monkeypatch.setattr("harness.tools.ensure", lambda *_: pytest.fail("something was started"))
    assert demo.main() == 2
    assert "row 3: time -1 is negative" in capsys.readouterr().out
