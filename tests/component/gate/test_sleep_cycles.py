"""Real gates and standbys go to sleep and wake, again and again, while requests arrive at random moments.

The test takes the parts of the operator, the kubelet and the Service, and each of them acts with a random delay.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import signal
from collections import Counter

import pytest
from aiohttp import ClientError

from tests.support.effort import FULL
from tests.support.gate.peers_stage import Pod, stage  # noqa: F401 - a fixture
from tests.support.gate.standby_stage import Standby

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

SERVICES, CYCLES = 5, 20 if FULL else 2
"""With FULL=1, there are 100 cycles in all."""
LAG_SECONDS = 0.3
"""The most by which the Service and the standby's list lag. It is below the drain time, as in a cluster."""


class Service:
    def __init__(self, seed, directory, client):
        self.rng, self.client = random.Random(seed), client
        self.names = (directory / f"{seed}-{number}" for number in itertools.count())
        self.endpoints, self.processes, self.pods = [], [], []
        self.results, self.requests, self.through_standby = {}, [], 0

    async def lag(self):
        await asyncio.sleep(self.rng.uniform(0, LAG_SECONDS))

    async def start_pod(self):
        pod = Pod(next(self.names), self.client)
        pod.process.argv += ["--workers=8", "--drain-seconds=1"]
        self.pods.append(pod)
        await pod.agent.start(pod.agent_port)
        await self.start(pod)
        return pod

    async def start_standby(self, *pods):
        standby = Standby(next(self.names), self.client, "--drain-seconds=1")
        standby.name(*pods)
        await self.start(standby)
        return standby

    async def start(self, one):
        self.processes.append(one.process)
        one.process.start()
        await one.ready()
        await self.lag()
        self.endpoints.append(one)

    async def leave(self, one):
        await self.lag()
        self.endpoints.remove(one)

    async def stop_pod(self, pod, standby):
        async def kubelet():
            await pod.admin_request("/drain", "POST")
            await pod.admin_request("/drained")
            await pod.agent.stop()
            pod.process.signal(signal.SIGTERM)

        async def operator():
            await self.lag()
            standby.name()

        await asyncio.gather(kubelet(), operator(), self.leave(pod))

    async def send(self, number):
        endpoint = self.rng.choice(self.endpoints)
        self.through_standby += isinstance(endpoint, Standby)
        try:
            url, headers = f"{endpoint.url}/back?n={number}", {"Connection": "close"}
            async with self.client.post(url, data=str(number), headers=headers) as response:
                self.results[number] = response.status, await response.text()
        except ClientError as error:
            self.results[number] = error

    async def send_at_random(self):
        for number in itertools.count():
            await asyncio.sleep(self.rng.expovariate(5.0))
            self.requests.append(asyncio.create_task(self.send(number)))

    async def run(self):
        pod = await self.start_pod()
        load = asyncio.create_task(self.send_at_random())
        for _ in range(CYCLES):
            standby = await self.start_standby(pod)
            await self.lag()
            stopping = asyncio.create_task(self.stop_pod(pod, standby))
            await standby.reports(lambda report: report.request)
            pod = await self.start_pod()
            await asyncio.sleep(LAG_SECONDS)
            standby.name(pod)
            await standby.reports(lambda report: not report.request)
            standby.process.signal(signal.SIGTERM)
            await asyncio.gather(stopping, self.leave(standby))
        load.cancel()
        await asyncio.gather(*self.requests)
        await pod.agent.stop()

    def executed(self):
        return Counter(int(each.query["n"]) for pod in self.pods for each in pod.agent.seen)


async def test_no_request_is_lost_or_repeated(stage, tmp_path):  # noqa: F811
    services = [Service(seed, tmp_path, stage.client) for seed in range(SERVICES)]
    try:
        await asyncio.gather(*(each.run() for each in services))
    finally:
        for process in (process for each in services for process in each.processes):
            process.kill()
    for each in services:
        assert each.results == {number: (200, str(number)) for number in range(len(each.requests))}
        assert each.executed() == Counter(each.results.keys())
        assert each.through_standby >= CYCLES
    print(f"{SERVICES * CYCLES} cycles, {sum(len(each.results) for each in services)} requests")


@pytest.mark.clock("real")
async def test_a_killed_standby_fails_only_the_parked_requests(stage, tmp_path):  # noqa: F811
    service = Service(0, tmp_path, stage.client)
    try:
        killed = await service.start_standby()
        parked = asyncio.gather(service.send(0), service.send(1))
        await killed.reports(lambda report: report.runs == 2)
        killed.process.kill()
        await asyncio.gather(parked, service.leave(killed))
        standby = await service.start_standby()
        later = asyncio.create_task(service.send(2))
        await standby.reports(lambda report: report.runs == 1)
        standby.name(pod := await service.start_pod())
        await later
        await pod.agent.stop()
    finally:
        for process in service.processes:
            process.kill()
    assert [isinstance(service.results[number], ClientError) for number in range(3)] == [True, True, False]
    assert service.executed() == {2: 1}
