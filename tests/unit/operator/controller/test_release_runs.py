"""Which pods the operator asks for the proof of a release, and from which time on."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.controller.observe.release_runs import COLD_SECONDS, with_release_runs
from agentscaler.core.model.runs import NO_RUNS
from agentscaler.core.model.state import ControllerState, Release
from agentscaler.kube.read.live_state import Owner, PodName, ReleasePods
from agentscaler.signals.query.promql import RANDOM_SUFFIX
from agentscaler.signals.query.request import SignalRequest
from tests.support.controller.status import inputs
from tests.support.core.worlds import START, observe

OWNER = Owner("ReplicaSet", "one-5d")
PODS = ReleasePods((PodName("one-5d-bbbbb", OWNER), PodName("one-5d-ccccc", OWNER)), ready_at=START)


class Collector:
    def __init__(self):
        self.asked = []

    async def release_runs(self, request, since, _now):
        self.asked.append((request.pods, since))
        return NO_RUNS


@pytest.mark.parametrize(
    ("state", "since"),
    [(ControllerState(), 0.0), (ControllerState(release=Release(follows_proof=True)), START + COLD_SECONDS)],
    ids=["no release has had runs", "an earlier release has"],
)
async def test_the_cold_start_of_a_later_release_is_no_proof(state, since):
    given = inputs(observation=observe(service_time=8.0))
    given = replace(given, live=replace(given.live, release_pods=PODS), previous_state=state)
    collector = Collector()
    await with_release_runs(given, SignalRequest("uid", "agents", "one", "default", "generic"), collector)
    assert collector.asked == [(f"one-5d{RANDOM_SUFFIX}", since)]
