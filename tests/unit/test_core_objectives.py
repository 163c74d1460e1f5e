"""How many runs are late: reserve and hold follow from it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.memory import Lateness
from agentscaler.core.objectives import count_late, late_share
from agentscaler.core.observation import Health
from agentscaler.core.policy import Objectives, QuantileObjective
from tests.worlds import observe

OBJECTIVES = Objectives(queue_wait=QuantileObjective(0.99, 1.0))
HOUR = 3600.0


def after(hours: float, wait: float, lateness: Lateness | None = None, rate: float = 4.0) -> Lateness:
    lateness = lateness or Lateness()
    for _ in range(round(hours * 240)):
        lateness = count_late(lateness, OBJECTIVES, observe(queue_wait=wait, request_rate_60=rate), 15.0)
    return lateness


@pytest.mark.parametrize(("wait", "share"), [(0.0, 0.0), (1.0, 0.0), (2.0, 0.04), (1000.0, 0.5)])
def test_the_share_of_late_runs_follows_from_the_quantile(wait: float, share: float) -> None:
    assert late_share(OBJECTIVES, observe(queue_wait=wait)) == pytest.approx(share)


def test_the_share_of_late_runs_is_as_counted_where_it_is_known() -> None:
    """Half of a minute's runs may wait for a backlog of four seconds: no tail of a power law."""
    assert late_share(OBJECTIVES, observe(queue_wait=4.0, late_ratio=0.5)) == 0.5
    assert late_share(OBJECTIVES, observe(queue_wait=4.0, late_ratio=Health.EMPTY)) == pytest.approx(0.16)


def test_what_is_not_known_or_not_promised_teaches_nothing() -> None:
    before = after(1, 5.0)
    assert count_late(before, OBJECTIVES, observe(queue_wait=Health.STALE), 15.0) == before
    assert count_late(before, OBJECTIVES, observe(queue_wait=9.0, request_rate_60=Health.ERROR), 15.0) == before
    assert count_late(before, replace(OBJECTIVES, queue_wait=None), observe(queue_wait=9.0), 15.0) == before


def test_what_is_remembered_of_years_is_finite() -> None:
    assert after(240, 0.1).seconds < 48 * HOUR
