"""Signal health while pods fail, recover and disappear under a scraping Prometheus. Unknown is never read as zero."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable

import pytest
import pytest_asyncio
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.collector import Collector
from harness.process import WAIT_TIMEOUT_SECONDS
from harness.prometheus import Prometheus
from tests.support.signals.stage import collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

PODS = ("researcher-5d9c7b-ddddd", "researcher-5d9c7b-bbbbb")
UID = "agents/researcher"
BUSY_RUNS = 3


class Agents:
    """Pods with three runs in flight each. The test fails their scrapes or removes them from service discovery."""

    def __init__(self) -> None:
        self.listed = set(PODS)
        self.answering = set(PODS)
        self.address = ""

    async def discovery(self, _: web.Request) -> web.Response:
        return web.json_response(
            [
                {
                    "targets": [self.address],
                    "labels": {
                        "namespace": "agents",
                        "pod": pod,
                        "instance": pod,
                        "__metrics_path__": f"/metrics/{pod}",
                    },
                }
                for pod in sorted(self.listed)
            ]
        )

    async def metrics(self, received: web.Request) -> web.Response:
        if received.match_info["pod"] not in self.answering:
            raise web.HTTPServiceUnavailable
        return web.Response(
            text=f'agent_inflight_requests {BUSY_RUNS}\nagent_requests_total{{status="success"}} {time.time():.0f}\n'
        )


@pytest_asyncio.fixture
async def agents() -> AsyncIterator[Agents]:
    pods = Agents()
    application = web.Application()
    application.router.add_get("/sd", pods.discovery)
    application.router.add_get("/metrics/{pod}", pods.metrics)
    runner = web.AppRunner(application)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    pods.address = f"127.0.0.1:{runner.addresses[0][1]}"
    yield pods
    await runner.cleanup()


async def reaches(signals: Collector, state: Callable[[Observation], bool]) -> Observation:
    """Collect until the state is reached. Every trusted value on the way must match the responding pods."""
    end = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while True:
        observation = (await signals.collect([request(required=frozenset({SignalName.IN_FLIGHT}))], time.time()))[UID]
        assert observation.value(SignalName.IN_FLIGHT) in {None, BUSY_RUNS, 2 * BUSY_RUNS}
        if state(observation):
            return observation
        assert time.monotonic() < end, observation
        await asyncio.sleep(0.25)


def in_flight(observation: Observation) -> tuple[Health, float | None]:
    signal = observation.signal(SignalName.IN_FLIGHT)
    return signal.health, signal.value


def targets(observation: Observation) -> tuple[float | None, float | None]:
    return observation.value(SignalName.TARGETS), observation.value(SignalName.TARGETS_UP)


@pytest.mark.full
async def test_health_follows_pods_that_fail_recover_and_disappear(agents: Agents) -> None:
    prometheus = Prometheus(scrape_interval_seconds=1, http_sd_urls=[f"http://{agents.address}/sd"])
    await asyncio.to_thread(prometheus.start)
    signals = collector(prometheus.url, scrape_interval_seconds=1)
    try:
        complete = (Health.FRESH, 2.0 * BUSY_RUNS)
        await reaches(signals, lambda o: in_flight(o) == complete)

        agents.answering = {PODS[0]}
        # Check both in one observation, because a scrape can finish between two of its queries.
        await reaches(signals, lambda o: (in_flight(o), targets(o)) == ((Health.PARTIAL, float(BUSY_RUNS)), (2.0, 1.0)))

        agents.answering = set()
        await reaches(
            signals,
            lambda o: (
                o.value(SignalName.TARGETS_UP) == 0
                and Reason.TARGETS_DOWN in dict(o.problems)
                and o.value(SignalName.IN_FLIGHT) is None
            ),
        )

        agents.answering = set(PODS)
        await reaches(signals, lambda o: in_flight(o) == complete)

        agents.listed = set()
        # The window of a rate still contains samples after the series have ended.
        await reaches(
            signals,
            lambda o: (
                in_flight(o) == (Health.EMPTY, None)
                and o.signal(SignalName.REQUEST_RATE_60).health is Health.STALE
                and o.signal(SignalName.TARGETS).health is Health.EMPTY
            ),
        )

        agents.listed = {PODS[0]}
        await reaches(signals, lambda o: in_flight(o) == (Health.FRESH, BUSY_RUNS))

        # The pod disappears while Prometheus is down, so its series get no staleness markers. An instant query returns
        # their last values for minutes.
        await asyncio.to_thread(prometheus.process.kill)
        agents.listed = set()
        await reaches(signals, lambda o: in_flight(o) == (Health.ERROR, None))
        await asyncio.to_thread(prometheus.start)
        seen = await reaches(signals, lambda o: o.signal(SignalName.IN_FLIGHT).health is Health.STALE)
        assert seen.value(SignalName.IN_FLIGHT) is None
    finally:
        await signals.close()
        await asyncio.to_thread(prometheus.stop)
