"""Which sample times show a delay."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from agentscaler.signals.delays import IngestionDelays
from tests.support.signals.stage import request

INTERVAL, SECONDS = 15, 240
MARKER_SECONDS = 35
"""How long the last sample of a removed target stays visible. Its staleness marker waits for two more scrapes."""


def measured(pods, pass_seconds, delay_seconds=0):
    """Return the delay after each pass. A pod is the time of its first scrape and that of its removal."""
    delays, service, found = IngestionDelays(None, lambda _: INTERVAL), request("one"), []
    for now in range(90, SECONDS, pass_seconds):
        stored = now - delay_seconds
        last = (max(range(first, min(end, stored) + 1, INTERVAL)) for first, end in pods)
        times = [at for at in last if stored - at <= MARKER_SECONDS]
        delays.note([service], {service.key: {"oldest": min(times), "newest": max(times)}}, now)
        found.append(delays.of(service))
    return found


@given(st.lists(st.tuples(st.integers(0, 14), st.integers(90, SECONDS)), max_size=10), st.sampled_from([5, 10, 15]))
@example([(3, 100), (3, 115)], 15)
def test_removed_pods_are_no_delay(removed, pass_seconds):
    assert set(measured([(13, SECONDS), *removed], pass_seconds)) == {0}


@pytest.mark.parametrize("pass_seconds", [5, 10, 15, 60])
@pytest.mark.parametrize("delay_seconds", [20, 40])
def test_late_samples_are_a_delay_at_any_interval(pass_seconds, delay_seconds):
    pods = [(first, SECONDS) for first in range(INTERVAL)]
    assert measured(pods, pass_seconds, delay_seconds)[-1] == delay_seconds
