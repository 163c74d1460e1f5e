"""Which sample times show a delay."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from agentscaler.signals.delays import IngestionDelays
from agentscaler.signals.query.templates import LOAD_GAP
from tests.support.signals.stage import request

INTERVAL, SECONDS = 15, 240
MARKER_SECONDS = 35
"""How long the last sample of a removed target stays visible. Its staleness marker waits for two more scrapes."""


def measured(pods, pass_seconds, delay_seconds=0, gap_seconds=INTERVAL):
    """Return the delay after each pass. A pod is the time of its first scrape and that of its removal."""
    delays, service, found = IngestionDelays(None, lambda _: INTERVAL), request("one"), []
    for now in range(90, SECONDS, pass_seconds):
        stored = now - delay_seconds
        last = (max(range(first, min(end, stored) + 1, gap_seconds)) for first, end in pods)
        times = [at for at in last if stored - at <= MARKER_SECONDS]
        rows = {"oldest": min(times), "newest": max(times), LOAD_GAP: gap_seconds}
        delays.note([service], {service.key: rows}, now)
        found.append(delays.of(service))
    return found


@given(
    st.lists(st.tuples(st.integers(0, 14), st.integers(90, SECONDS)), max_size=10),
    st.sampled_from([5, 10, 15]),
    st.sampled_from([5, INTERVAL]),
)
@example([(3, 100), (3, 115)], 15, INTERVAL)
@example([(3, 94), (3, 109)], 15, 5)
def test_removed_pods_are_no_delay(removed, pass_seconds, gap_seconds):
    assert set(measured([(13, SECONDS), *removed], pass_seconds, gap_seconds=gap_seconds)) == {0}


@pytest.mark.parametrize("first", range(5))
@pytest.mark.parametrize("delay_seconds", [11, 15, 30, 60])
def test_the_delay_of_a_single_gate_is_followed_to_within_one_scrape_of_its_load(first, delay_seconds):
    assert measured([(first, SECONDS)], 15, delay_seconds, gap_seconds=5)[-1] >= delay_seconds - 5


@pytest.mark.parametrize("pass_seconds", [5, 10, 15, 60])
@pytest.mark.parametrize("delay_seconds", [20, 40])
def test_late_samples_are_a_delay_at_any_interval(pass_seconds, delay_seconds):
    pods = [(first, SECONDS) for first in range(INTERVAL)]
    assert measured(pods, pass_seconds, delay_seconds)[-1] == delay_seconds
