"""A gate uses the longer grace period that the operator offers, and only for the deletion that follows the offer."""

from __future__ import annotations

import asyncio
import os
from contextlib import AsyncExitStack, suppress

import pytest

from agentscaler.controller.sleep import gate_client
from agentscaler_gate.defaults import GRACE_VARIABLE, JOB_VARIABLE
from agentscaler_gate.grace_messages import GRACE_HEADER, GRACE_PATH, OFFER_SECONDS
from agentscaler_gate.work.longest_run import SHOWN_SECONDS
from tests.support.gate.release_stage import AUDIO, RESULT, Service, Setup, ask
from tests.support.gate.stage import metrics

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

TEMPLATE_SECONDS = 30
GRANTED_SECONDS = 120
WORK_SECONDS = 50


@pytest.fixture
async def service(tmp_path):
    setup = Setup(env={GRACE_VARIABLE: str(TEMPLATE_SECONDS), JOB_VARIABLE: "60"}, finishes_work=False)
    async with AsyncExitStack() as stack:
        yield await Service.deploy(tmp_path, stack, setup, has_gate=True)


@pytest.fixture
async def offer(service, monkeypatch):
    """The operator's own client."""
    monkeypatch.setattr(gate_client, "ADMIN_PORT", service.gate.admin)
    client = gate_client.GateClient(lambda _: None)
    yield lambda seconds: client.offer_grace("127.0.0.1", seconds)
    await client.close()


async def take_turns(socket, seconds):
    """Return whether every turn of a voice call was answered."""
    for _ in range(seconds // 10):
        with suppress(ConnectionError):
            await socket.send_bytes(os.urandom(3200))
        if not await ask(socket, AUDIO, RESULT):
            return False
        await asyncio.sleep(10)
    return True


@pytest.mark.parametrize("is_offered", [True, False])
async def test_a_call_and_a_job_get_the_offered_period(service, offer, is_offered):
    socket = await service.socket()
    assert await take_turns(socket, 20)
    await service.gets_result("/jobs", {"job": "a17", "seconds": WORK_SECONDS})

    report = await offer(GRANTED_SECONDS if is_offered else 0)
    assert report.grace_seconds == (GRANTED_SECONDS if is_offered else TEMPLATE_SECONDS)
    assert report.oldest_run_seconds >= 20, "a call counts from its start, and not from its last turn"
    release = service.release()
    is_call_complete = await take_turns(socket, 40)
    await socket.close()
    stopped_after = await release
    assert (is_call_complete, service.agent.finished == ["a17"]) == (is_offered, is_offered)
    assert stopped_after < (70 if is_offered else TEMPLATE_SECONDS - 5)


async def test_a_later_eviction_leaves_the_agent_its_time_to_shut_down(service, offer):
    await offer(GRANTED_SECONDS)
    await asyncio.sleep(OFFER_SECONDS / 2)
    await offer(0)  # a question renews no offer
    await asyncio.sleep(OFFER_SECONDS / 2 + 1)
    await service.gets_result("/jobs", {"job": "a17", "seconds": WORK_SECONDS})
    assert await service.release() < TEMPLATE_SECONDS - 5


async def test_no_request_shortens_the_period_of_a_drain(service, offer):
    assert (await offer(1)).grace_seconds == TEMPLATE_SECONDS
    await offer(GRANTED_SECONDS)
    assert (await metrics(service.client, service.gate))["agent_draining"] == 0
    (await service.client.post(f"{service.gate.admin_url}/drain")).release()
    await asyncio.sleep(OFFER_SECONDS + 1)
    for text in ("40", "-1", "soon", ""):
        async with service.client.get(service.gate.admin_url + GRACE_PATH, headers={GRACE_HEADER: text}) as response:
            assert (await response.json())["graceSeconds"] == GRANTED_SECONDS
    assert (await metrics(service.client, service.gate))["agent_draining"] == 1


async def test_gate_exports_its_longest_successful_run_or_call_for_an_hour(service):
    async def longest():
        return (await metrics(service.client, service.gate))["agent_longest_run_seconds"]

    await service.gets_result("/status", {"seconds": 40, "status": 200})
    await service.gets_result("/status", {"seconds": 5, "status": 200})
    await service.gets_result("/status", {"seconds": 90, "status": 500})
    assert await longest() == pytest.approx(40, abs=1)

    socket = await service.socket()
    assert await take_turns(socket, 60)
    await socket.close()
    await asyncio.sleep(1)
    assert await longest() >= 60
    await asyncio.sleep(SHOWN_SECONDS)
    assert await longest() == 0
