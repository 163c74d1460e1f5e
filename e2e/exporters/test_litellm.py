"""The load of LiteLLM's real proxy is exactly its open calls, also while a key is at its rate limit."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import aiohttp
import pytest
import yaml

from agentscaler.core.model.observation import Observation
from agentscaler.core.model.observation import SignalName as S
from e2e.exporters.programs import litellm as command_of
from e2e.support import litellm
from harness import tools
from harness.process import Process, free_port, wait_until
from harness.prometheus import Prometheus
from tests.support.signals.recognized import observe_recognized
from tests.support.signals.stage import pod_name

START_SECONDS = 600.0
OPEN_CALLS, REFUSED_CALLS = 5, 30
CALLS = "litellm_proxy_total_requests_metric_total"
KEYS = f"""
from litellm.proxy._types import UserAPIKeyAuth

async def authenticate(request, api_key):
    return UserAPIKeyAuth(api_key=api_key, rpm_limit=1 if api_key == "{litellm.LIMITED_KEY}" else None)
"""
"""A module for the proxy. Keys with limits would otherwise need a database."""


@pytest.fixture
def proxy(tmp_path: Path) -> Iterator[str]:
    """The address of the service that plays the proxy's clients and its provider."""
    configuration = yaml.safe_load(litellm.CONFIGURATION.read_text())
    configuration["general_settings"] = {"custom_auth": "keys.authenticate"}
    (tmp_path / "config.yaml").write_text(yaml.safe_dump(configuration))
    (tmp_path / "keys.py").write_text(KEYS)
    port = free_port()
    process = Process([*command_of(tmp_path), tmp_path / "config.yaml"], tmp_path / "log", env={"PORT": str(port)})
    try:
        process.start_serving(f"http://127.0.0.1:{port}/health", "LiteLLM", START_SECONDS)
        yield f"127.0.0.1:{port}"
    finally:
        process.stop()


@pytest.fixture
def prometheus(proxy: str) -> Iterator[Prometheus]:
    labels = {"namespace": "agents", "pod": pod_name("proxy")}
    with Prometheus(static_targets=[(proxy, labels)], program=tools.quickest("prometheus")) as server:
        wait_until(lambda: server.query("litellm_in_flight_requests"), START_SECONDS, "a scrape")
        yield server


async def test_the_load_is_the_open_calls_without_the_scrape_and_the_refusals(
    proxy: str, prometheus: Prometheus
) -> None:
    async def call(path: str, seconds: float = 0.0) -> int:
        async with session.post(f"http://{proxy}{path}?status=200&seconds={seconds}") as response:
            return response.status

    async def observed_when(condition: Callable[[], object], what: str) -> Observation:
        await asyncio.to_thread(wait_until, condition, START_SECONDS, what)
        seen, _ = await observe_recognized(prometheus.url, "proxy", time.time())
        return seen

    def refusals() -> float:
        return sum(float(each["value"][1]) for each in prometheus.query(f'{CALLS}{{status_code="429"}}'))

    idle = await observed_when(lambda: prometheus.query("litellm_in_flight_requests == 1"), "an idle proxy")
    assert (idle.value(S.IN_FLIGHT), idle.signal(S.IN_FLIGHT).derived) == (0, False)

    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=None)) as session:
        assert await call("/run") == 200
        open_calls = [asyncio.create_task(call("/stream", 2 * START_SECONDS)) for _ in range(OPEN_CALLS)]
        refused = 0
        for _ in range(2):  # A rate needs a scrape before the increase.
            assert await call("/run") == 200
            refused += [await call("/limited") for _ in range(REFUSED_CALLS)].count(429)
            await observed_when(lambda at_least=refused: refusals() >= at_least, "the refusals")
        steady = f"max_over_time(litellm_in_flight_requests[15s]) == {OPEN_CALLS + 1}"
        busy = await observed_when(lambda: prometheus.query(steady), "only the open calls")
        for each in open_calls:
            each.cancel()
    assert refused > REFUSED_CALLS
    assert (busy.value(S.IN_FLIGHT), busy.value(S.ERROR_RATIO), busy.problems) == (OPEN_CALLS, 0, ())
    assert 0 < busy.value(S.REQUEST_RATE_600) * 600 < REFUSED_CALLS / 2
