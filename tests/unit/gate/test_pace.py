"""A pod that ends its runs far sooner than its peer takes only trials."""

from __future__ import annotations

import pytest

from agentscaler_gate.peers.pace import Pace


class Pod(Pace):
    def __init__(self, *durations, route="/chat"):
        super().__init__(lambda: self.now)
        self.now = 0.0
        for seconds in durations:
            ended = self.started(route)
            self.now += seconds
            ended(True)

    def takes(self, usual, seconds=100):
        """Return how many offers it accepts, of one per second."""
        taken = 0
        for _ in range(seconds):
            taken += self.admits(usual)
            self.now += 1
        return taken


def test_trials_become_rarer_and_one_long_run_clears_the_pod():
    pod, usual = Pod(600, 600, 0.2, 0.2, 6), Pod(600).usual("/chat")
    assert pod.takes(usual) == 4
    pod.started("/chat")
    assert pod.takes(usual) == 90


def test_a_new_pod_takes_its_open_runs_for_long():
    sender = Pod(0.01)
    sender.started("/chat")
    assert Pod(0.2, 0.2, 0.2).takes(sender.usual("/chat"), 5) == 1


@pytest.mark.parametrize(
    ("sender", "peer"),
    [
        (Pod(10), Pod(0.1, 0.1)),
        (Pod(10), Pod(0.1, 0.1, 0.1, route="/login")),
        (Pod(10), Pod(0.1, 9, 0.1, 0.1)),
        (Pod(10, 0.1, 0.1), Pod(0.1, 0.1, 0.1)),
        (Pod(0.5), Pod(0.01, 0.01, 0.01)),
        (Pod(), Pod(0.1, 0.1, 0.1)),
    ],
    ids=["few runs", "other route", "some cache hits", "mostly cache hits", "quick service", "unknown"],
)
def test_a_healthy_pod_takes_every_offer(sender, peer):
    assert peer.takes(sender.usual("/chat")) == 100
