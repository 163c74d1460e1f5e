"""Range query responses whose timestamps differ from the requested ones."""

from __future__ import annotations

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.history import Past
from agentscaler.signals.query.plan import plan
from agentscaler.signals.query.promql import OBJECT, SIGNAL
from tests.support.signals.asked import GENERIC, SERVER, asked

pytestmark = pytest.mark.varies

ALIGNED = 1_500_000_000
"""A multiple of the step."""


def history(start: float, times: list[float]) -> list[tuple[float, float | None]]:
    """Return the times and values of a minute, for a response in which each value is the sample's position."""
    request = asked(0)
    past = Past(plan(SERVER, GENERIC, [request]), [request], start=start, end=start + 60, step_seconds=15)
    labels = {"namespace": request.namespace, OBJECT: request.workload, SIGNAL: SignalName.IN_FLIGHT.value}
    values = [(at, str(position)) for position, at in enumerate(times)]
    past.take(past.queries[0], QueryResponse([{"metric": labels, "values": values}]))
    return [(round(each.evaluated_at, 2), each.value(SignalName.IN_FLIGHT)) for each in past[request.uid]]


@pytest.mark.parametrize("shift", [0, 0.0004, -0.0004, 3, 7.5, 11, 14.9])
def test_range_that_the_server_aligned_to_the_step_keeps_its_order_and_times(shift: float) -> None:
    times = [ALIGNED + 15.0 * step for step in range(5)]
    assert history(ALIGNED + shift, times) == [(at, position) for position, at in enumerate(times)]


def test_samples_outside_the_range_are_ignored() -> None:
    found = history(ALIGNED, [ALIGNED - 15, ALIGNED, ALIGNED + 75])
    assert [value for _, value in found] == [1, None, None, None, None]
