"""A real standby, whose list of pods the test writes as the operator and the kubelet would."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace

import pytest

from agentscaler_gate.defaults import PODS_VARIABLE, UID_VARIABLE
from agentscaler_gate.standby_messages import Backends, Report
from agentscaler_gate.transport.address import Address
from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.event_loop import is_clock_virtual
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.gate.in_process import GateTask
from tests.support.gate.stage import until

OPTIONS = ("--ignore-path=/status/*", "--probe-path=/health", "--probe-path=/.well-known/agent-card.json")


class Standby:
    def __init__(self, directory, client, *options, pods=None):
        directory.mkdir()
        self.client, self.file = client, directory / "backends"
        self.listen_port, admin = free_port(), free_port()
        self.url, self.admin_url = f"http://127.0.0.1:{self.listen_port}", f"http://127.0.0.1:{admin}"
        argv = [sys.executable, "-m", "agentscaler", "gate", f"--standby={self.file}", "--drain-seconds=0.5"]
        argv += [f"--listen=127.0.0.1:{self.listen_port}", f"--admin=127.0.0.1:{admin}", *options]
        env = {PODS_VARIABLE: f"localhost:{pods.listen_port}", UID_VARIABLE: "pod-uid"} if pods else {}
        launcher = GateTask if is_clock_virtual() else ForkedProcess
        self.process = launcher(argv, log=directory / "gate.log", cwd=ROOT, env=env)

    def name(self, *ready, starting=(), workers=None, has_failed=False):
        lists = (tuple(Address("127.0.0.1", pod.listen_port) for pod in pods) for pods in (ready, starting))
        new = self.file.with_name("new")
        new.write_text(Backends(*lists, workers, has_failed).encode())
        new.rename(self.file)

    async def ready(self):
        await until(self.client, f"{self.admin_url}/readyz", 200)

    async def report(self, seen=None):
        params = {} if seen is None else {"seen": seen.encode()}
        async with self.client.get(f"{self.admin_url}/wake", params=params) as response:
            return Report.decode(await response.read())

    async def parked(self):
        """Return the report without the list of pods."""
        return replace(await self.report(), backends="")

    async def reports(self, condition):
        """Follow the long poll until a report meets the condition."""
        report = None
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while report is None or not condition(report):
                report = await self.report(report)
        return report

    async def request(self, path, method="POST", **options):
        async with self.client.request(method, f"{self.url}{path}", **options) as response:
            return response.status, await response.text(), response.headers


@pytest.fixture
async def standby(stage, tmp_path, request):
    one = Standby(tmp_path / "standby", stage.client, *OPTIONS, *getattr(request, "param", ()))
    one.process.start()
    await until(stage.client, f"{one.admin_url}/readyz", 503)
    yield one
    one.process.kill()


@pytest.fixture
async def pod(stage):
    pods = stage.create("a")
    await stage.start(pods, [], "--ignore-path=/status/*", "--workers=8", "--session-idle-seconds=3")
    return pods[0]


async def asleep(standby):
    standby.name()
    await standby.ready()
