"""One provider incident, for an agent behind a real gate or with the runtime's own breaker.

The provider, the agent and its SDK are mocks. Each of their random choices depends only on the attempt that it is
about, so all arms meet the same luck.
"""

from __future__ import annotations

import asyncio
import json
import random
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any, Final, NamedTuple

from aiohttp import ClientError, ClientTimeout, web
from prometheus_client import generate_latest
from pydantic.alias_generators import to_camel
from yarl import URL

from agentscaler.core.model.settings import Breaker
from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from agentscaler_runtime import CircuitOpenError
from agentscaler_runtime.breaker import CircuitBreaker
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.settings import CircuitBreakerSettings
from benchmarks.gate.mock_provider import Answer, MockProvider
from benchmarks.gate.pods import client, listen
from benchmarks.gate.world import PATIENCE_SECONDS
from benchmarks.tuning.loop import INTERVAL_SECONDS, Loop
from harness.process import free_port

CALLS, CALL_SECONDS, WORKERS = 3, 3.0, 64
CALM_SECONDS, DELIVERY_SECONDS = 30, 8
_HOST: Final = "127.0.0.2"
_COUNTERS: Final = {
    "requestRate60": "agent_requests_total",
    "upstreamCallRate": "agent_upstream_calls_total",
    "upstream5xxRate": 'agent_upstream_errors_total{kind="5xx"',
    "upstreamTimeoutRate": 'agent_upstream_errors_total{kind="timeout"',
    "providerWaitRatio": "agent_provider_wait_seconds_total",
    "rejectedBreakerRate": 'agent_rejected_total{reason="breaker"',
}
_GAUGES: Final = {
    "inFlight": "agent_inflight_requests",
    "queueDepth": "agent_queue_depth",
    "breakerState": "agent_breaker_state",
}


class Agent(StrEnum):
    """Where the breaker is. While it is open, the first holds calls, and the others reject them."""

    HELD = "in the gate"
    FALLBACK = "in the gate, with `neverHold` and a fallback"
    REJECTING = "in the agent"


@dataclass(frozen=True)
class Incident:
    """A `share` of the attempts get `status`, or hang if that is None. A wave begins every `period_seconds`."""

    name: str
    status: int | None
    share: float
    seconds: float
    waves: int = 1
    period_seconds: float = 0.0
    runs_per_second: float = 0.4

    def lasts(self, second: float) -> bool:
        return any(0 <= second - CALM_SECONDS - n * self.period_seconds < self.seconds for n in range(self.waves))

    @property
    def timeout_seconds(self) -> int:
        """The SDK's timeout. With its default, no hanging call would fail before the client of its run has left."""
        return 600 if self.status else 20

    @property
    def load_seconds(self) -> float:
        return 2 * CALM_SECONDS + (self.waves - 1) * self.period_seconds + self.seconds


INCIDENTS: Final = (
    Incident("503 for 150 s", 503, 1.0, 150),
    Incident("30% get 500", 500, 0.3, 120),
    Incident("60% get 502", 502, 0.6, 120),
    Incident("Three waves of 502", 502, 1.0, 50, 3, 120),
    Incident("Three waves of 500", 500, 1.0, 50, 3, 120),
    Incident("All hang for 120 s", None, 1.0, 120),
    # A low threshold should lose here. With few calls, two failures in a minute can open the breaker.
    Incident("Healthy and busy: 4% get 500", 500, 0.04, 300),
    Incident("Healthy and quiet: 4% get 500", 500, 0.04, 1500, runs_per_second=0.07),
    Incident("Healthy and quiet: 4% hang", None, 0.04, 1500, runs_per_second=0.07),
)


class Result(NamedTuple):
    """`seconds` is the mean duration of the finished runs."""

    failed_percent: float
    seconds: float
    failed_calls: float


class _Provider:
    def __init__(self, incident: Incident, seed: int) -> None:
        self._incident, self._seed, self._attempts = incident, seed, Counter[str]()
        self.began, self.failed_calls, self.timeout_seconds = time.monotonic(), 0, incident.timeout_seconds

    def answer(self, prompt: str) -> Answer:
        self._attempts[prompt] += 1
        incident, chance = self._incident, random.Random(f"{self._seed} {prompt} {self._attempts[prompt]}")
        if chance.random() < incident.share and incident.lasts(time.monotonic() - self.began):
            self.failed_calls += 1
            return Answer(incident.status, 0.2) if incident.status else Answer(504, 1e6)
        return Answer(200, CALL_SECONDS * chance.lognormvariate(-0.125, 0.5))


class _Pod(NamedTuple):
    run: Callable[[str], Awaitable[bool]]
    scrape: Callable[[], Awaitable[str]]
    apply: Callable[[Breaker], object]


async def _work(run: str, attempt: Callable[[str, int], Awaitable[object]], *, falls_back: bool = False) -> bool:
    """Make the calls of a run, with the timeout and the two retries of an SDK."""
    for call in range(CALLS):
        for retries in range(3):
            await asyncio.sleep(0.45 * retries)
            with suppress(ClientError, ConnectionError, TimeoutError):
                await attempt(f"{run} {call}", retries)
                break
        else:
            if not falls_back:
                return False
            await asyncio.sleep(CALL_SECONDS)
    return True


async def _gated_pod(stack: AsyncExitStack, provider: _Provider, *, falls_back: bool) -> _Pod:
    mock = await stack.enter_async_context(MockProvider(lambda call: provider.answer(call.body["prompt"]), _HOST))
    session = await stack.enter_async_context(client(ClientTimeout()))
    own, inbound, admin, egress = (Address(_HOST, free_port()) for _ in range(4))
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))

    async def attempt(prompt: str, retries: int) -> None:
        headers = {"x-stainless-retry-count": str(retries), "x-stainless-read-timeout": str(provider.timeout_seconds)}
        url, call = f"http://{egress}/main/v1/completions", {"model": "m", "prompt": prompt}
        async with asyncio.timeout(provider.timeout_seconds), session.post(url, json=call, headers=headers) as response:
            await response.read()
            response.raise_for_status()

    async def handle(request: web.BaseRequest) -> web.Response:
        return web.Response(status=200 if await _work(await request.text(), attempt, falls_back=falls_back) else 500)

    async def run(name: str) -> bool:
        async with session.post(f"http://{inbound}/run", data=name) as response:
            return response.ok

    async def scrape() -> str:
        async with session.get(f"http://{admin}/metrics") as response:
            return await response.text()

    def apply(breaker: Breaker) -> None:
        values = {to_camel(name): value for name, value in vars(breaker).items()}
        (directory / "tuning.json").write_text(
            json.dumps({"generation": int(time.monotonic()), "circuitBreaker": values})
        )

    stack.push_async_callback((await listen(handle, _HOST, own.port)).cleanup)
    options = Options(URL(f"http://{own}"), inbound, admin, directory, WORKERS, egress_listen=egress)
    options = replace(options, providers={"main": URL(mock.url)}, memory_limit_bytes=2**32)
    _start(stack, serve(replace(options, never_hold=frozenset(["main"] if falls_back else []))))
    await asyncio.sleep(2)
    return _Pod(run, scrape, apply)


def _rejecting_pod(provider: _Provider) -> _Pod:
    metrics = Metrics(None, of_process=False)
    breaker = CircuitBreaker(CircuitBreakerSettings(), metrics)

    async def send(prompt: str) -> None:
        answer = provider.answer(prompt)
        await asyncio.wait_for(asyncio.sleep(answer.seconds), provider.timeout_seconds)
        if answer.status != 200:
            raise ConnectionError

    async def run(name: str) -> bool:
        try:
            succeeded = await _work(name, lambda prompt, _: breaker.call(partial(send, prompt)))
        except CircuitOpenError:
            metrics.rejected.labels("breaker").inc()
            return False
        metrics.requests.labels("success" if succeeded else "error").inc()
        return succeeded

    async def scrape() -> str:
        return generate_latest(metrics.registry).decode()

    return _Pod(run, scrape, lambda values: breaker.retune(CircuitBreakerSettings(**vars(values))))


async def _operate(pod: _Pod, agent: Agent) -> None:
    gate = {"providers": ["openai"], **({"neverHold": ["openai"]} if agent is Agent.FALLBACK else {})}
    loop = Loop(None if agent is Agent.REJECTING else gate, {}, window_seconds=60)
    while True:
        lines = (await pod.scrape()).splitlines()
        counters, gauges = (
            {name: sum(float(x.split()[-1]) for x in lines if x.startswith(series)) for name, series in each.items()}
            for each in (_COUNTERS, _GAUGES)
        )
        settings = loop.decide(gauges | loop.rates(counters))
        await asyncio.sleep(DELIVERY_SECONDS)
        pod.apply(settings.breaker)
        await asyncio.sleep(INTERVAL_SECONDS - DELIVERY_SECONDS)


def _start(stack: AsyncExitStack, work: Coroutine[Any, Any, None]) -> None:
    task = asyncio.create_task(work)

    @stack.push_async_callback
    async def stop() -> None:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def play(incident: Incident, agent: Agent, fixed: tuple[int, int] | None, seed: int) -> Result:
    """Play an incident with a fixed threshold and open wait, or else with tuning."""
    random.seed(seed)  # the gate's jitter
    chance, at, runs = random.Random(seed), 0.0, 0
    # With one duration for all seeds, a trial call of some arm would always happen to meet the recovery.
    incident = replace(incident, seconds=incident.seconds + 6 * (seed % 5 - 2))
    provider = _Provider(incident, seed)
    seconds: list[float] = []

    async def send(name: str) -> None:
        began = time.monotonic()
        with suppress(ClientError, TimeoutError):
            if await asyncio.wait_for(pod.run(name), PATIENCE_SECONDS):
                seconds.append(time.monotonic() - began)

    async with AsyncExitStack() as stack:
        if agent is Agent.REJECTING:
            pod = _rejecting_pod(provider)
        else:
            pod = await _gated_pod(stack, provider, falls_back=agent is Agent.FALLBACK)
        if fixed:
            pod.apply(Breaker(*fixed, 60, 10, 1))  # the window and the trials that the operator begins with
        else:
            _start(stack, _operate(pod, agent))
        provider.began = time.monotonic() + chance.uniform(0, INTERVAL_SECONDS)
        async with asyncio.TaskGroup() as tasks:
            while (at := at + chance.expovariate(incident.runs_per_second)) < incident.load_seconds:
                await asyncio.sleep(provider.began + at - time.monotonic())
                tasks.create_task(send(str(runs := runs + 1)))
    return Result(100 * (1 - len(seconds) / runs), fmean(seconds), provider.failed_calls)
