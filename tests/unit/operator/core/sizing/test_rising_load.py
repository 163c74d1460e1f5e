"""Slow pods are requested ahead of a rising load."""

from dataclasses import replace

import pytest

from agentscaler.core.model.state import Startup
from tests.support.core.worlds import HAS_SHOWN_RUNS, START, Loop

STEADY = {"in_flight": 400.0, "worker_limit": 4.0, "request_rate_60": 800.0, "request_rate_300": 800.0}


def growth(*, startup_seconds, recent_rate, known_seconds=600):
    """Return the pods for this rate of the last minute, relative to those for the same load at a steady rate."""

    def needed(rate):
        loop = Loop(state=replace(HAS_SHOWN_RUNS, startup=Startup(startup_seconds, START)))
        loop.ticks(known_seconds // 5, **STEADY)
        return loop.tick(**STEADY | {"request_rate_60": rate}).needed

    return needed(recent_rate) / needed(STEADY["request_rate_300"])


@pytest.mark.parametrize(("recent_rate", "expected"), [(600.0, 1.0), (805.0, 1.0), (920.0, 1.14), (1600.0, 1.25)])
def test_slow_pods_are_planned_for_a_rise_beyond_chance_of_up_to_a_quarter(recent_rate, expected):
    assert growth(startup_seconds=120, recent_rate=recent_rate) == pytest.approx(expected, abs=0.01)


def test_quick_pods_follow_the_measured_load():
    assert growth(startup_seconds=45, recent_rate=920.0) == 1


def test_a_series_that_is_younger_than_five_minutes_shows_no_rise():
    assert growth(startup_seconds=120, recent_rate=920.0, known_seconds=120) == 1
