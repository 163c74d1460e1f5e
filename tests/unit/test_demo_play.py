"""Playing a demo phase, against a fake stage that records its calls."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, cast

import pytest
from rich.console import Console

from demo import __main__ as demo
from demo.observed import Ceiling, Observations
from demo.plan import Event, Phase
from demo.stage import Stage
from demo.view import View


class Recorded:
    """A fake of the stage, its load and its memory pressure."""

    def __init__(self) -> None:
        self.rates: list[float] = []
        self.load = self.pressure = self

    def set_rate(self, rate: float) -> None:
        self.rates.append(rate)

    def perform(self, event: Event) -> None:
        assert event is Event.LOAD_FALLS
        self.rates.append(5.0)

    def check(self) -> None:
        """No process exits in these tests."""

    def step(self, *_: object) -> str:
        return ""

    def stats(self, *_: object, **__: object) -> dict[str, Any]:
        return {}


def rates_of(*phases: Phase) -> Sequence[float]:
    stage, observed = Recorded(), Observations()
    with Path("/dev/null").open("w") as nowhere:
        view = View(observed, Console(file=nowhere), operator_on=True)
        for number in range(len(phases)):
            span = demo._run_phase(number, phases, cast("Stage", stage), observed, view, late_seconds=3.0)
            assert span.phase is phases[number]
            assert span.ended - span.began >= phases[number].seconds
    return stage.rates


def test_the_load_changes_when_the_curve_does() -> None:
    assert rates_of(Phase("part", 1.2, 2, curve=(5.0, 5.0, 15.0))) == [5.0, 15.0]


def test_load_changed_by_an_action_is_not_overridden() -> None:
    assert rates_of(Phase("gone", 0.7, 3, ((0.0, Event.LOAD_FALLS),)), Phase("next", 0.1, 1)) == [15.0, 5.0, 5.0]


@pytest.mark.parametrize(
    ("has_operator", "ceiling_age", "seconds"),
    [(True, None, 600), (True, 5, 600), (True, 60, 260), (False, None, 260)],
    ids=["no ceiling", "new ceiling", "ceiling in effect", "no operator"],
)
def test_the_saturation_phase_waits_for_a_ceiling(has_operator: bool, ceiling_age: int | None, seconds: int) -> None:
    observed = Observations()
    if has_operator:
        observed.objects.append((0.0, {}))
    if ceiling_age is not None:
        observed.ceilings.append(Ceiling(time.time() - ceiling_age, 4))
    assert demo._duration(Phase("saturation", 260, 1, max_seconds=600), observed) == seconds
    assert demo._duration(Phase("quiet", 70, 1), observed) == 70


def test_invalid_trace_exits_before_anything_starts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    file = tmp_path / "bad.csv"
    file.write_text("t_seconds,rps\n0,1\n-1,1\n")
    monkeypatch.setenv("TRACE", str(file))
    monkeypatch.setattr("harness.tools.ensure", lambda *_: pytest.fail("something was started"))
    assert demo.main() == 2
    assert "row 3: time -1 is negative" in capsys.readouterr().out
