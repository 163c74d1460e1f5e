"""The gate exports the cohort counters."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import pytest

from agentscaler.core.model import cohort, open_calls
from agentscaler_runtime import MeasurementSettings, cohorts
from agentscaler_runtime.open_calls import WARM_UP_SECONDS
from tests.support.gate.peers_stage import PeerGates, stage  # noqa: F401 - fixture
from tests.support.gate.stage import metrics

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

RUNS = 'agent_cohort_runs_total{concurrency="1"}'
SQUARES = "agent_cohort_log_speed_squares_total"


def test_the_runtime_and_the_core_agree_on_the_constants() -> None:
    assert (cohorts.LEVELS, cohorts.MAX_SPEED) == (cohort.LEVELS, cohort.MAX_SPEED)
    assert cohorts.QUICK_SPEED == cohort.QUICK_SPEED
    assert open_calls.WARM_UP_SECONDS == WARM_UP_SECONDS
    assert MeasurementSettings().horizon_seconds == cohort.DEFAULT_HORIZON_SECONDS


async def test_a_run_counts_only_in_the_pod_that_executes_it(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    assert [value for name, value in (await metrics(stage.client, a)).items() if "cohort" in name] == [0] * 74
    for pod in (a, b):
        await pod.tune(measurement={"horizonSeconds": 2})
    await a.occupy()
    for _ in range(3):
        assert (await a.request("/who")).text == "b"
    await b.reaches(RUNS, 3)
    assert await b.value('agent_cohort_log_speed_total{concurrency="1"}') > 0
    assert (await a.value(RUNS), await a.value(SQUARES)) == (1, 0)  # still in flight at the horizon


async def test_failed_and_abandoned_runs_have_the_speed_1(stage: PeerGates) -> None:
    [pod] = stage.create("a")
    await stage.start([pod], [])
    await pod.tune(measurement={"horizonSeconds": 2})
    assert (await pod.request("/health?status=500")).status == 500
    (await pod.occupy()).cancel()
    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call"}
    async with stage.client.post(f"{pod.url}/sse", json=call) as response:  # the result never arrives
        await response.content.readuntil(b"\n\n")
        response.close()
    await pod.reaches(RUNS, 3)
    assert (await pod.value('agent_requests_total{status="success"}'), await pod.value(SQUARES)) == (1, 0)
