"""Which readiness probes the gate counts, and which of them are slow."""

from __future__ import annotations

import pytest
from prometheus_client import CollectorRegistry

from agentscaler_gate.inbound.probes import RECENT_PROBES, Probes
from clients.python.tests.support import Clock

FAST = (0.002, 200)


def counted(*results: tuple[float, int | None], draining: bool = False) -> tuple[float | None, ...]:
    """Return the number of probes and of slow ones, after probes with these durations and statuses."""
    registry, clock = CollectorRegistry(), Clock()
    probes = Probes(registry, lambda: not draining, clock)
    for seconds, status in results:
        with probes.probe(lambda status=status: status):  # type: ignore[misc]
            clock.now += seconds
    return tuple(registry.get_sample_value(f"agent_{name}_total") for name in ("probes", "slow_probes"))


@pytest.mark.parametrize(
    ("result", "slow"), [((0.053, 200), 0), ((0.055, 200), 1), ((0.003, 503), 0), ((0.2, 503), 1), ((1, None), 1)]
)
def test_a_probe_is_slow_beside_the_fastest_one(result: tuple[float, int | None], slow: int) -> None:
    assert counted(FAST, result) == (2, slow)


def test_a_handler_that_always_takes_long_is_slow_only_when_it_times_out() -> None:
    usual = [(0.3, 200), (0.001, 503), (0.4, 200), (0.6, 200)]
    assert counted(*usual) == (4, 0)
    assert counted((0.6, 200), (1, None)) == (2, 1)


def test_a_handler_that_becomes_slower_for_good_is_soon_the_new_normal() -> None:
    assert counted(FAST, *[(0.3, 200)] * 2 * RECENT_PROBES) == (2 * RECENT_PROBES + 1, RECENT_PROBES - 1)


def test_probes_of_a_starting_or_draining_pod_are_not_counted() -> None:
    assert counted((1, None), (0.5, 503), FAST) == (1, 0)
    assert counted(FAST, (1, None), draining=True) == (0, 0)
