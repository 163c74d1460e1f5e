"""One case in one process: real gates between mocks of a provider, an agent with its SDK, and the agent's clients.

Every random choice of a mock depends only on the call that it is about, so all paths meet the same luck.
"""

from __future__ import annotations

import asyncio
import json
import logging
import random
import tempfile
import time
from collections import Counter, deque
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from aiohttp import ClientError, ClientSession, ClientTimeout, web
from yarl import URL

from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from benchmarks.gate.cases import Case, Result
from benchmarks.gate.mock_provider import Answer, Call, MockProvider, TokenBucket
from benchmarks.gate.pods import client, listen
from harness.process import free_port

PATIENCE_SECONDS: Final = 180.0
_HOST: Final = "127.0.0.2"
_LIMITS: Final = ("rate limit", "refusals count")
_CALM_LOAD, _WINDOW_SECONDS = 0.6, 20.0
_BAD_FAN, _BAD_SECONDS = 16, 20.0


class _Providers:
    """The main provider, which has the fault, and a backup, which has none."""

    def __init__(self, case: Case) -> None:
        self._case = case
        self._main = MockProvider(partial(self._answer, has_fault=True), _HOST, keeps_connections=False)
        self._backup = MockProvider(partial(self._answer, has_fault=False), _HOST, keeps_connections=False)
        self.urls = {"main": self._main.url, "backup": self._backup.url}
        self.began = time.monotonic()
        self.paid: Counter[int] = Counter()
        self.created: Counter[int] = Counter()
        self.failed_calls = 0
        self._attempts: Counter[str] = Counter()
        calls = 1 if case.agent == "optional calls" else case.calls * (case.fan if case.agent == "fans out" else 1)
        self._rate = case.runs_per_second * (1 - case.plain_share) * calls / _CALM_LOAD
        self._bucket = TokenBucket(self._rate, 2 * self._rate + 1)
        self._window: deque[float] = deque()

    async def serve(self) -> None:
        """Serve until canceled."""
        case = self._case
        async with self._backup:
            if case.fault == "no connection" and case.agent != "optional calls":
                async with self._main:
                    await asyncio.sleep(case.fault_seconds[0])
                await asyncio.sleep(case.fault_seconds[1] - case.fault_seconds[0])
            async with self._main:
                await asyncio.Event().wait()

    def _answer(self, call: Call, *, has_fault: bool) -> Answer:
        case = self._case
        self._attempts[prompt := call.body["prompt"]] += 1
        chance = random.Random(f"{case.seed} {prompt} {self._attempts[prompt]}")
        has_fault &= case.agent != "optional calls" or call.path.endswith("/embeddings")
        fault = self._fault(chance) if has_fault else None
        if call.body["bad"] and has_fault:
            fault = str(case.bad_input)
        self.failed_calls += fault is not None
        if fault in (None, "503 after the work"):
            creates = call.path.endswith("/batches")
            (self.created if creates else self.paid)[call.body["run"]] += 1
            work_seconds = random.Random(f"{case.seed} {prompt}").lognormvariate(-0.125, 0.5)
            seconds = 0.1 if creates else work_seconds if fault is None else 2 + work_seconds
        else:
            seconds = 1e6 if fault == "hangs" else 0.05
        status = 200 if fault is None else int(fault[:3]) if fault[0].isdigit() else 429
        body = {"code": "enforced_spend_limit_reached" * (fault == "spend cap")}
        return Answer(status, seconds, body, {"Retry-After": "1"} if fault == "429" and case.retry_after else {})

    def _fault(self, chance: random.Random) -> str | None:
        fault, now = self._case.fault, time.monotonic() - self.began
        if fault == "rate limit":
            return None if self._bucket.take(now) else "429"
        if fault == "refusals count":
            self._window.append(now)
            while self._window[0] < now - _WINDOW_SECONDS:
                self._window.popleft()
            return None if len(self._window) <= self._rate * _WINDOW_SECONDS else "429"
        if not self._case.fault_seconds[0] <= now < self._case.fault_seconds[1]:
            return None
        if fault == "passing 429":
            return "429" if chance.random() < 0.1 else None
        return "503" if fault == "no connection" else fault


class _Agent:
    """One pod's agent. `urls` has the base URL of each provider."""

    def __init__(self, case: Case, session: ClientSession, urls: dict[str, str]) -> None:
        self._case, self._session, self._urls = case, session, urls

    async def handle(self, request: web.BaseRequest) -> web.Response:
        run = await request.json()
        if is_plain := run.pop("plain"):
            await asyncio.sleep(0.2)
        succeeded = is_plain or await self._work(run)
        status = 200 if succeeded or self._case.agent == "streams errors" else 502
        return web.Response(status=status, text="done" if succeeded else "failed")

    async def _work(self, run: dict[str, Any]) -> bool:
        case = self._case
        if case.creates:  # the run goes on without its batch
            await self._call(run, "batch", path="batches", retries=0)
        if case.agent == "optional calls":
            await self._call(run, "search", path="embeddings")
        width = (_BAD_FAN if run["bad"] else case.fan) if case.agent == "fans out" else 1
        for step in range(case.calls):
            if not all(await asyncio.gather(*(self._generate(run, f"{step}.{each}") for each in range(width)))):
                return False
        return True

    async def _generate(self, run: dict[str, Any], step: str) -> bool:
        retries = {"does not retry": 0, "retries": 8}.get(self._case.agent, 2)
        if await self._call(run, step, retries=retries):
            return True
        return self._case.agent == "falls back" and await self._call(run, step, provider="backup")

    async def _call(
        self, run: dict[str, Any], step: str, *, provider: str = "main", path: str = "completions", retries: int = 2
    ) -> bool:
        """Send a call with the headers and the retries of the OpenAI SDK."""
        url, seconds = f"{self._urls[provider]}/v1/{path}", self._case.timeout_seconds
        call = {"model": f"{provider} {path}", "prompt": f"{run['run']} {step}", **run}
        chance = random.Random(f"{self._case.seed} {call}")
        for attempt in range(retries + 1):
            pause = min(0.5 * 2**attempt, 8) * chance.uniform(0.75, 1)
            headers = {"x-stainless-retry-count": str(attempt), "x-stainless-read-timeout": str(seconds)}
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(seconds), self._session.post(url, json=call, headers=headers) as response:
                    await response.read()
                if response.status == 200 or response.headers.get("x-should-retry") == "false":
                    return response.status == 200
                pause = float(response.headers.get("Retry-After", pause))
            await asyncio.sleep(pause if attempt < retries else 0)
        return False


async def _start_pod(stack: AsyncExitStack, case: Case, provider: _Providers, *, gated: bool) -> str:
    """Start an agent and its gate, and return the pod's URL."""
    session = await stack.enter_async_context(client(ClientTimeout()))
    urls, port = dict(provider.urls), free_port()
    stack.push_async_callback((await listen(_Agent(case, session, urls).handle, _HOST, port)).cleanup)
    if not gated:
        return f"http://{_HOST}:{port}"
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    breaker = dict(zip(("failureRateThresholdPercent", "waitDurationInOpenStateSeconds"), case.breaker, strict=True))
    (directory / "tuning.json").write_text(json.dumps({"generation": 1, "circuitBreaker": breaker}))
    inbound, admin, egress = (Address(_HOST, free_port()) for _ in range(3))
    options = Options(URL(f"http://{_HOST}:{port}"), inbound, admin, directory, case.workers, egress_listen=egress)
    options = replace(options, providers={name: URL(url) for name, url in urls.items()}, memory_limit_bytes=2**32)
    if case.never_hold:
        options = replace(options, never_hold=case.never_hold)
    stack.push_async_callback(_stop, asyncio.create_task(serve(options)))
    urls |= {name: f"http://{egress}/{name}" for name in urls}
    return f"http://{inbound}"


async def _stop(task: asyncio.Task[None]) -> None:
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


async def play(case: Case, *, gated: bool) -> Result:
    """Send a case's load, and wait for the end of all runs."""
    logging.disable(logging.WARNING)
    random.seed(case.seed)  # the gate's jitter
    provider, chance = _Providers(case), random.Random(case.seed)
    seconds: dict[int, float] = {}
    plain_seconds = [0.0]

    async def send(url: str, run: dict[str, Any]) -> None:
        began = time.monotonic()
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(PATIENCE_SECONDS), session.post(url, json=run) as response:
                if await response.text() == "done":
                    seconds[run["run"]] = time.monotonic() - began
        plain_seconds.append((time.monotonic() - began) * run["plain"])

    async with AsyncExitStack() as stack:
        pods = [await _start_pod(stack, case, provider, gated=gated) for _ in range(case.pods)]
        session = await stack.enter_async_context(client(ClientTimeout()))
        await asyncio.sleep(2)
        provider.began, at, bad_at, runs = time.monotonic(), 0.0, 5.0, 0
        stack.push_async_callback(_stop, asyncio.create_task(provider.serve()))
        async with asyncio.TaskGroup() as tasks:
            while at < case.seconds:
                is_high = case.fault in _LIMITS and case.fault_seconds[0] <= at < case.fault_seconds[1]
                at += chance.expovariate(case.runs_per_second * (case.overload / _CALM_LOAD if is_high else 1))
                await asyncio.sleep(provider.began + at - time.monotonic())
                is_plain, is_bad = chance.random() < case.plain_share, case.bad_input and at > bad_at
                bad_at, runs = bad_at + _BAD_SECONDS * bool(is_bad), runs + 1
                url = f"{chance.choice(pods)}/{'search' if is_plain and not case.one_path else 'run'}"
                tasks.create_task(send(url, {"run": runs, "bad": bool(is_bad), "plain": is_plain}))
    good = sorted(seconds.values()) or [0.0]
    wasted = sum(calls for run, calls in provider.paid.items() if run not in seconds) / max(1, provider.paid.total())
    p50, p95 = (good[int(share * len(good))] for share in (0.5, 0.95))
    copies = max(provider.created.values(), default=0)
    return Result(runs, len(seconds), p50, p95, provider.failed_calls, wasted, copies, max(plain_seconds))
