"""The same seeded traffic with and without the gate, during faults. The gate must never make a run fail.

The provider always throttles one tier and one tenant, fails one model, and gives some prompts a wrong first answer.
One after another, a gate stalls, a gate is killed and restarts, a pod joins while DNS is stale, and an agent dies.

Intended exceptions:

- A run may fail if the killed gate or the dead agent received it, executed it or owns its session at that time. The
  run's connection or its provider calls end with that process.
- A run may fail with 502 if it was on its way to the killed gate. It may have started, so it cannot be sent again.

These exceptions need longer faults or more load than this test has:

- While any gate is silent for more than 20 s, a new header session gets 503 in every pod. That gate may own it.
- A gate that refuses connections for 15 s, or is silent for 60 s, loses its sessions. Otherwise the 503 would not end.
- A tenant without a call in the last 10 minutes waits for another tenant's rate limit, and may be rejected. Nothing
  shows that the limit is partial until one of its runs has started.
"""

import asyncio
import os
import random
import signal
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pytest
from aiohttp import ClientSession, TCPConnector

from harness.process import free_port
from tests.support.effort import seeds
from tests.support.gate.differential_stage import KINDS, GatedPod, Pod, Service, send

pytestmark = pytest.mark.sends_requests

RUNS_PER_SECOND, FAULT_SECONDS, PODS = 8.0, 3.0, 4
SEEDS = seeds(2)


@dataclass
class Run:
    name: int
    kind: str
    session: str | None
    entry: int
    began: float
    ended: float = 0.0
    failure: str | None = None
    failure_without_gate: str | None = None


class World:
    def __init__(self, client, directory, seed):
        self.chance, port = random.Random(seed), free_port()
        self.direct, self.gated = Service(client), Service(client)
        self.plain_pods = [Pod(self.direct, each) for each in range(PODS)]
        self.pods = [GatedPod(self.gated, each, directory, port) for each in range(PODS)]
        self.endpoints = self.pods[:-1]
        self.runs = []
        self.hits = []
        """The pod, the beginning and the end of each fault that ends a process."""

    async def start(self, stack):
        for service in (self.direct, self.gated):
            await stack.enter_async_context(service.provider)
        for pod in (*self.plain_pods, *self.pods):
            await pod.start_agent()
            stack.push_async_callback(pod.stop_agent)
        for pod in self.pods:
            pod.resolve_to(self.endpoints)
            stack.callback(pod.process.kill)
        for pod in self.endpoints:
            pod.process.start()
        await asyncio.gather(*(each.wait_ready() for each in self.endpoints))

    async def send_traffic(self, seed, until):
        chance = random.Random(seed)
        async with asyncio.TaskGroup() as tasks:
            while not until.done():
                await asyncio.sleep(chance.expovariate(RUNS_PER_SECOND))
                name, kind, chat = len(self.runs), chance.choice(KINDS), chance.randrange(8 + len(self.runs) // 8)
                pod = self.endpoints[int(chance.random() * len(self.endpoints))]
                self.runs.append(Run(name, kind, f"chat-{chat}" if name % 2 else None, pod.number, time.monotonic()))
                # Without gates, only a load balancer with affinity could keep a session in its pod.
                tasks.create_task(self._send(self.runs[-1], pod, self.plain_pods[chat % PODS]))

    async def _send(self, run, *pods):
        body = {"name": run.name, "kind": run.kind}
        run.failure, run.failure_without_gate = await asyncio.gather(*(send(each, body, run.session) for each in pods))
        run.ended = time.monotonic()

    async def inject_faults(self):
        for fault in self.chance.sample([self.stall, self.restart, self.join, self.kill_agent], 4):
            await asyncio.sleep(FAULT_SECONDS / 2)
            await fault(self.chance.choice(self.pods[:-1]))
        await asyncio.sleep(FAULT_SECONDS)

    async def stall(self, pod):
        os.kill(pod.process.pid, signal.SIGSTOP)
        await asyncio.sleep(2 * FAULT_SECONDS)
        os.kill(pod.process.pid, signal.SIGCONT)

    async def restart(self, pod):
        began = time.monotonic()
        pod.process.kill()
        await asyncio.sleep(FAULT_SECONDS / 2)
        pod.process.start()
        await pod.wait_ready()
        self.hits.append((pod.number, began, time.monotonic()))

    async def join(self, _):
        async def become_an_endpoint():
            await self.pods[-1].wait_ready()
            self.endpoints = self.pods

        self.pods[-1].process.start()
        joined = asyncio.create_task(become_an_endpoint())
        await asyncio.sleep(2 * FAULT_SECONDS)
        for each in self.pods:
            each.resolve_to(self.pods)
        await joined

    async def kill_agent(self, pod):
        began = time.monotonic()
        await pod.stop_agent()
        await asyncio.sleep(FAULT_SECONDS)
        await pod.start_agent()
        self.hits.append((pod.number, began, time.monotonic()))

    def was_hit(self, run):
        pods = {run.entry, *self.gated.executions[run.name], *self.gated.owners.get(run.session, ())}
        on_its_way = "forwarded to closed the connection" in run.failure
        return any(
            run.began < end and run.ended > began and (pod in pods or on_its_way) for pod, began, end in self.hits
        )


@pytest.mark.parametrize("seed", SEEDS)
async def test_no_run_is_worse_with_the_gate(tmp_path, seed):
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(ClientSession(connector=TCPConnector(limit=0, force_close=True)))
        world = World(client, tmp_path, seed)
        await world.start(stack)
        faults = asyncio.create_task(world.inject_faults())
        await world.send_traffic(seed, faults)
        await faults
        found = [await each.metrics() for each in world.pods]
    assert {each.kind for each in world.runs if each.failure_without_gate} == {"limited"}
    worse = [each for each in world.runs if each.failure and not each.failure_without_gate]
    assert [each for each in worse if not world.was_hit(each)] == []
    assert len(worse) < len(world.runs) / 4
    assert {name: pods for name, pods in world.gated.executions.items() if len(pods) > 1} == {}
    assert {name: pods for name, pods in world.gated.owners.items() if len(pods) > 1} == {}
    prompts = [
        f"{each.kind} {each.name}"
        for each in world.runs
        if each.ended < world.hits[0][1] or each.began > world.hits[-1][2]
    ]
    assert [each for each in prompts if world.gated.answered[each] > world.direct.answered[each]] == []
    used = (
        "agent_cache_hits_total",
        'agent_peer_runs_total{direction="sent"}',
        'agent_session_requests_total{route="forwarded"}',
    )
    assert all(sum(each[name] for each in found) > 0 for name in used)
    assert not any("Traceback" in each.process.log.read_text() for each in world.pods)
