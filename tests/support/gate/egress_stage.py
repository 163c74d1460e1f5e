"""Calls through an egress proxy whose provider fails."""

from __future__ import annotations

import asyncio
import json
import subprocess
import time
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import ClientSession, TCPConnector, web

from harness.environments import ensure
from tests.support import ROOT
from tests.support.gate.egress import EgressGate, Provider, Responder, well
from tests.support.gate.stage import Server, always_runs, metric, until

BREAKER = 'agent_provider_breaker_state{provider="openai"}'
SDK_PROGRAM = """
import asyncio, sys, openai

async def main():
    client = openai.AsyncOpenAI(base_url=sys.argv[1], api_key="key")

    async def chat(model, client=client, **options):
        try:
            response = await client.chat.completions.create(model=model, messages=[], **options)
            return [each.choices[0].delta.content async for each in response] if options else 200
        except openai.APIStatusError as error:
            return error.status_code

    print(STATEMENT)

asyncio.run(main())
"""


@dataclass
class EgressCalls:
    gate: EgressGate
    provider: Provider
    session: ClientSession

    async def call(
        self, model: str, key: str = "key", path: str = "chat/completions", headers: dict[str, str] | None = None
    ) -> int:
        url = f"{self.gate.egress_url}/openai/v1/{path}"
        headers = {"Authorization": f"Bearer {key}", **(headers or {})}
        async with self.session.post(url, json={"model": model}, headers=headers) as response:
            await response.read()
            return response.status

    async def run(self, path: str = "plain") -> int:
        async with self.session.post(f"{self.gate.url}/{path}") as response:
            return response.status

    async def sdk(self, expression: str) -> str:
        """Evaluate an expression with the OpenAI SDK, and return its printed value. This needs the real clock."""
        python = await asyncio.to_thread(ensure, "openai", ROOT / "benchmarks/gate/openai.lock")
        program = SDK_PROGRAM.replace("STATEMENT", expression)
        process = await asyncio.create_subprocess_exec(
            python, "-c", program, f"{self.gate.egress_url}/openai/v1", stdout=subprocess.PIPE
        )
        [value] = (await process.communicate())[0].decode().splitlines()
        return value

    def respond(self, **by_model: Responder) -> None:
        async def answer(request: web.Request) -> web.StreamResponse:
            return await by_model.get((await request.json())["model"], well)(request)

        self.provider.answers = [answer] * 1000

    def sent(self) -> Counter[str]:
        return Counter(json.loads(body)["model"] for _, body in self.provider.seen)


@pytest.fixture
async def stage(tmp_path: Path) -> AsyncIterator[EgressCalls]:
    """A gate with three runs in flight, so that provider calls count as calls of runs."""
    provider, agent = Provider(), Server()
    await provider.start()
    gate = EgressGate(tmp_path, provider.port, *always_runs("plain", "fails"))
    await agent.start(gate.agent_port)
    gate.process.start()
    try:
        async with ClientSession(connector=TCPConnector(limit=0)) as session:
            await until(session, f"{gate.admin_url}/readyz", 200)
            runs = [asyncio.create_task(session.post(f"{gate.url}/waits")) for _ in range(3)]
            await metric(session, gate, "agent_inflight_requests", 3)
            try:
                yield EgressCalls(gate, provider, session)
            finally:
                agent.go_on.set()
                for each in runs:
                    (await each).close()
    finally:
        gate.process.stop()
        await agent.stop()
        await provider.stop()


def body(code: int, content: bytes, content_type: str = "application/json") -> Responder:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(status=code, body=content, content_type=content_type)

    return answer


def for_seconds(seconds: float, failure: Responder, then: Responder = well) -> Responder:
    began: list[float] = []

    async def answer(request: web.Request) -> web.StreamResponse:
        began.append(time.monotonic())
        return await (failure if began[-1] - began[0] < seconds else then)(request)

    return answer
