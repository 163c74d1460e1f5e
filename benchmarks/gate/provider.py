"""Runs of several calls against a provider that limits or fails them, with the SDK alone and behind the gate.

The gates and the OpenAI SDK are real. The provider, the agents and the Service's random choice of a pod are mocks.
"""

from __future__ import annotations

import asyncio
import json
import random
import time
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from aiohttp import ClientError, ClientSession, ClientTimeout

from benchmarks.gate.mock_provider import Answer, Call, MockProvider, TokenBucket
from benchmarks.gate.pods import client, gate_process
from harness.environments import ensure
from harness.process import Process, free_port, serves

HERE: Final = Path(__file__).parent
CALLS_PER_SECOND, CALLS, PODS = 12.0, 6, 3
OUTAGE: Final = (30.0, 90.0)
ALONE, GATE, PATIENT = "SDK alone", "Behind the gate", "SDK with 12 retries"
_TENANT: Final = "x-portkey-virtual-key"
_ANSWER: Final = {"choices": [{"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "!"}}]}


@dataclass(frozen=True, slots=True)
class Scenario:
    """A provider's behavior, and the load on it.

    Attributes:
        name: The name in the report.
        phases: The seconds of each phase, and its load relative to `CALLS_PER_SECOND`.
        status: Returns a call's status, given the call, its arm and the seconds since the start.
        limit_share: The rate of each arm's token bucket, relative to `CALLS_PER_SECOND`.
        marked: How two thirds of the runs differ from the others, if they do. Only the others are reported then.
        names_users: Whether each run names its own `user`.
        arms: The paths to the provider.
        pods: The pods of each arm.
        workers: The workers of each gate.
        patience_seconds: When a client gives up.
    """

    name: str
    phases: tuple[tuple[float, float], ...]
    status: Callable[[Call, Arm, float], int]
    marked: dict[str, Any] | None = None
    names_users: bool = False
    arms: tuple[str, ...] = (ALONE, GATE)
    pods: int = 1
    workers: int = 64
    patience_seconds: float = 60.0
    limit_share: float = 1.0


@dataclass(slots=True)
class Arm:
    """One path to the provider, with a token bucket of its own."""

    name: str
    bucket: TokenBucket
    urls: list[str] = field(default_factory=list)
    paid: Counter[str] = field(default_factory=Counter)
    seconds: dict[str, float | None] = field(default_factory=dict)
    """The duration of each run, or None if it failed."""

    def take_token(self, now: float) -> int:
        """Return 200 if the bucket has a token, and else 429."""
        return 200 if self.bucket.take(now) else 429


@dataclass(frozen=True, slots=True)
class Row:
    """The result of one arm."""

    scenario: str
    arm: str
    runs: int
    finished: int
    wasted_share: float
    p50_seconds: float
    p95_seconds: float


_OVERLOAD: Final = ((30.0, 0.7), (150.0, 1.5), (40.0, 0.7))
_PARTIAL: Final = ((60.0, 0.7),)
SCENARIOS: Final = (
    Scenario(
        "150% of a rate limit",
        _OVERLOAD,
        lambda _, arm, now: arm.take_token(now),
        pods=PODS,
    ),
    Scenario(
        "The same, with a `user` for each run",
        _OVERLOAD,
        lambda _, arm, now: arm.take_token(now),
        names_users=True,
        pods=PODS,
    ),
    Scenario(
        "503 for 60 s",
        ((150, 0.7),),
        lambda _, __, now: 503 if OUTAGE[0] <= now < OUTAGE[1] else 200,
        arms=(ALONE, PATIENT, GATE),
        pods=PODS,
        patience_seconds=180,
    ),
    Scenario("429 for a fifth of all calls", ((60, 1.0),), lambda *_: random.choices((200, 429), (4, 1))[0]),
    Scenario(
        "Another tenant is over its limit",
        _PARTIAL,
        lambda call, arm, now: arm.take_token(now) if _TENANT in call.headers else 200,
        {"options": {"extra_headers": {_TENANT: "limited"}}},
        workers=16,
        limit_share=0.1,
    ),
    Scenario(
        "Another tier becomes unavailable",
        _PARTIAL,
        lambda call, _, now: 429 if "service_tier" in call.body and now > 10 else 200,
        {"options": {"service_tier": "flex"}},
        workers=16,
    ),
    Scenario(
        "Other prompts are too large",
        _PARTIAL,
        lambda call, *_: 429 if len(call.body["messages"][0]["content"]) > 1000 else 200,
        {"padding": 2000},
        workers=16,
    ),
)


class _ProviderAndAgents:
    """The provider, the agents and the gates of one scenario."""

    def __init__(self, scenario: Scenario, directory: Path) -> None:
        self._scenario = scenario
        self._directory = directory
        rate = scenario.limit_share * CALLS_PER_SECOND
        self._arms = [Arm(each, TokenBucket(rate, 2 * rate)) for each in scenario.arms]
        self._began = time.monotonic()

    async def start(self, stack: AsyncExitStack, python: Path) -> None:
        provider = await stack.enter_async_context(MockProvider(self._answer, "127.0.0.1"))
        agents, ready = [], []
        for number, arm in enumerate(self._arms):
            for _ in range(self._scenario.pods):
                url, agent = f"{provider.url}/{number}", free_port()
                arm.urls.append(f"http://127.0.0.2:{agent}")
                if arm.name == GATE:
                    listen, admin, egress = free_port(), free_port(), free_port()
                    options = (f"--egress-listen=127.0.0.1:{egress}", f"--provider=own={url}")
                    gate = gate_process(
                        self._directory, arm.urls[-1], listen, admin, f"--workers={self._scenario.workers}", *options
                    )
                    gate.start()
                    stack.callback(gate.kill)
                    url, arm.urls[-1] = f"http://127.0.0.1:{egress}/own", f"http://127.0.0.1:{listen}"
                    ready.append(f"http://127.0.0.1:{admin}/readyz")
                agents.append((agent, url, 12 if arm.name == PATIENT else 2))
        argv = [str(python), str(HERE / "provider_agent.py"), json.dumps(agents)]
        process = Process(argv, self._directory / f"agents-{agents[0][0]}.log")
        process.start()
        stack.callback(process.kill)
        await asyncio.to_thread(process.wait_for, lambda: all(map(serves, ready)), 120, "the gates")

    async def measure(self) -> list[Row]:
        scenario, chance, reported = self._scenario, random.Random(1), []
        self._began = time.monotonic()
        async with client() as session, asyncio.TaskGroup() as runs:
            at = until = 0.0
            for seconds, load in scenario.phases:
                until += seconds
                while (at := at + chance.expovariate(load * CALLS_PER_SECOND / CALLS)) < until:
                    await asyncio.sleep(self._began + at - time.monotonic())
                    run = {"name": f"{at:.6f}", "calls": CALLS, "options": {}, "padding": 0}
                    if scenario.names_users:
                        run["options"] = {"user": run["name"]}
                    if scenario.marked is not None and chance.random() < 2 / 3:
                        run |= scenario.marked
                    else:
                        reported.append(str(run["name"]))
                    pod = chance.randrange(scenario.pods)
                    for arm in self._arms:
                        runs.create_task(self._send(session, arm, pod, run))
        return [self._row(arm, reported) for arm in self._arms]

    async def _send(self, session: ClientSession, arm: Arm, pod: int, run: dict[str, Any]) -> None:
        began, arm.seconds[run["name"]] = time.monotonic(), None
        with suppress(TimeoutError, ClientError):
            timeout = ClientTimeout(total=self._scenario.patience_seconds)
            async with session.post(arm.urls[pod], json=run, timeout=timeout) as response:
                if response.status == 200:
                    arm.seconds[run["name"]] = time.monotonic() - began

    def _answer(self, call: Call) -> Answer:
        arm = self._arms[int(call.path.split("/")[1])]
        status = self._scenario.status(call, arm, time.monotonic() - self._began)
        if status != 200:
            headers = {"Retry-After": "1"} if status == 429 else {}
            return Answer(status, body={"error": {"message": "Try again later."}}, headers=headers)
        run, step, _ = call.body["messages"][0]["content"].split(" ")
        arm.paid[run] += 1
        return Answer(200, random.Random(f"{run}-{step}").lognormvariate(-0.125, 0.5), _ANSWER)

    def _row(self, arm: Arm, runs: list[str]) -> Row:
        good = sorted(seconds for each in runs if (seconds := arm.seconds[each]) is not None)
        wasted = sum(arm.paid[each] for each in runs if arm.seconds[each] is None) / sum(
            arm.paid[each] for each in runs
        )
        p50, p95 = (good[int(share * len(good))] if good else 0.0 for share in (0.5, 0.95))
        return Row(self._scenario.name, arm.name, len(runs), len(good), wasted, p50, p95)


async def measure_all(directory: Path) -> list[Row]:
    """Run all scenarios at the same time. They wait far more than they compute."""
    python = ensure("openai", HERE / "openai.lock")
    async with AsyncExitStack() as stack:
        stages = [_ProviderAndAgents(each, directory) for each in SCENARIOS]
        for each in stages:
            await each.start(stack, python)
        return [row for rows in await asyncio.gather(*(each.measure() for each in stages)) for row in rows]
