"""Two copies of one service and its provider: one with gates, one without. Gates find each other in a mock DNS."""

import asyncio
import json
import sys
from collections import Counter, defaultdict
from contextlib import suppress

from aiohttp import ClientError, web

from benchmarks.gate.mock_provider import Answer, MockProvider
from benchmarks.gate.pods import listen
from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.gate.stage import metrics

SESSION = "X-Chat"
KINDS = ("plain", "picky", "flex", "limited", "broken", "stateful")
WITH_MOCK_DNS = """
import pathlib, socket, sys
records, real = pathlib.Path(sys.argv.pop(1)), socket.getaddrinfo
def look_up(name, *more, **options):
    names = records.read_text().split() if name == "peers.test" else [name]
    return [found for each in names for found in real(each, *more, **options)]
socket.getaddrinfo = look_up
from agentscaler.__main__ import main
main()
"""


class Service:
    """The provider of one copy, and what its agents have seen."""

    def __init__(self, client):
        self.client = client
        self.provider = MockProvider(self._answer, "127.0.0.1")
        self.executions = defaultdict(list)
        self.owners = defaultdict(set)
        self.answered = Counter()

    def _answer(self, call):
        if "service_tier" in call.body or call.headers.get("X-Tenant") == "limited":
            return Answer(429)
        if call.body["model"] == "broken":
            return Answer(500)
        self.answered[prompt := call.body["prompt"]] += 1
        text = "wrong" if prompt.startswith("picky") and self.answered[prompt] == 1 else prompt.upper()
        return Answer(200, 0.1, {"choices": [{"text": text, "finish_reason": "stop"}]})


class Pod:
    """An agent that retries as SDKs do, and falls back or asks again as frameworks do."""

    def __init__(self, service, number):
        self.service, self.number = service, number
        self.agent_port = free_port()
        self.url, self.provider_url = f"http://127.0.0.1:{self.agent_port}", service.provider.url
        self._runner = None

    async def start_agent(self):
        self._runner = await listen(self._run, "127.0.0.1", self.agent_port)

    async def stop_agent(self):
        if self._runner is not None:
            runner, self._runner = self._runner, None
            await runner.cleanup()

    async def _run(self, request):
        run = await request.json()
        self.service.executions[run["name"]].append(self.number)
        if SESSION in request.headers:
            self.service.owners[request.headers[SESSION]].add(self.number)
        prompt = f"{run['kind']} {run['name']}"
        succeeded = await self._ask(f"popular {run['name'] % 3}") and await self._steps(run["kind"], prompt)
        return web.Response(status=200 if succeeded else 422)

    async def _steps(self, kind, prompt):
        match kind:
            case "picky":
                return await self._ask(prompt) or await self._ask(prompt)
            case "flex":
                return await self._ask(prompt, service_tier="flex") or await self._ask(prompt)
            case "broken":
                return await self._ask(prompt, model="broken") or await self._ask(prompt)
            case "limited":
                return await self._ask(prompt, {"X-Tenant": "limited"})
            case "stateful":
                asked = [await self._ask(prompt, conversation_id=prompt) for _ in range(2)]
                return all(asked) and self.service.answered[prompt] == 2
        return await self._ask(prompt)

    async def _ask(self, prompt, headers=None, **members):
        call = {"model": "any", "temperature": 0, "prompt": prompt, **members}
        for _ in range(3):
            with suppress(ClientError):
                url = f"{self.provider_url}/v1/completions"
                async with self.service.client.post(url, json=call, headers=headers) as response:
                    if response.status == 200:
                        return (await response.json())["choices"][0]["text"] == prompt.upper()
            await asyncio.sleep(0.02)
        return False


class GatedPod(Pod):
    """The same agent behind a gate with a cache, peers and circuit breakers."""

    def __init__(self, service, number, directory, port):
        super().__init__(service, number)
        self.host, admin, egress = f"127.0.0.{10 + number}", free_port(), free_port()
        self._records = directory / f"dns-{number}"
        options = [f"--agent={self.url}", f"--listen={self.host}:{port}", f"--admin=127.0.0.1:{admin}", "--workers=2"]
        options += [f"--egress-listen=127.0.0.1:{egress}", f"--provider=own={self.provider_url}", "--cache"]
        options += [f"--peers=peers.test:{port}", f"--session-header={SESSION}", f"--settings-dir={directory}/{number}"]
        argv = [sys.executable, "-c", WITH_MOCK_DNS, str(self._records), "gate", *options]
        self.process = ForkedProcess(argv, directory / f"gate-{number}.log", cwd=ROOT)
        self.url, self.provider_url = f"http://{self.host}:{port}", f"http://127.0.0.1:{egress}/own"
        self.admin_url = f"http://127.0.0.1:{admin}"

    def resolve_to(self, pods):
        new = self._records.with_suffix(".new")
        new.write_text(" ".join(each.host for each in pods))
        new.rename(self._records)

    async def is_ready(self):
        with suppress(ClientError):
            async with self.service.client.get(f"{self.admin_url}/readyz") as response:
                await response.read()
                return response.status == 200
        return False

    async def wait_ready(self):
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while not await self.is_ready():  # noqa: ASYNC110 (the state is in another process)
                await asyncio.sleep(0.05)

    async def metrics(self):
        return await metrics(self.service.client, self)


async def send(pod, run, session):
    """Send a run without retries, and return None if it succeeds, or else what went wrong."""
    headers = {"Content-Type": "application/json"} | ({SESSION: session} if session else {})
    try:
        async with pod.service.client.post(pod.url, data=json.dumps(run), headers=headers) as response:
            text = await response.text()
            return None if response.status == 200 else f"{response.status} {text}"
    except ClientError as error:
        return repr(error)
