"""The leadership check on writes: none is sent unless enough of the Lease is left."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from urllib3.connection import HTTPConnection

from agentscaler.kube.client import checked_connection
from agentscaler.kube.client.errors import NotLeader
from agentscaler.kube.client.leadership import MARGIN_SECONDS, MAX_WRITE_SECONDS, MIN_WRITE_SECONDS, Leadership
from agentscaler.kube.client.paths import CONFIG_MAPS, access
from tests.support.kube.lease_world import LEASE_SECONDS, PATH, Clock, World, lease_world, until, write

CONCURRENT_WRITES = 6
"""The limit for one namespace."""
"""The number of concurrent writes."""


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with lease_world() as made:
        yield made


async def test_write_timeout_is_limited_to_the_remaining_lease(world: World) -> None:
    world.leadership.begin(world.clock.now + 4.0)
    await write(world)
    ((_, query),) = world.server.written
    assert query["timeout"] == "3500ms"
    world.leadership.extend(world.clock.now + 3600)
    await write(world)
    assert world.server.written[-1][1]["timeout"] == f"{MAX_WRITE_SECONDS * 1000:.0f}ms"


@pytest.mark.parametrize("left", [-1.0, 0.0, MARGIN_SECONDS + MIN_WRITE_SECONDS - 0.01])
async def test_write_is_not_sent_near_the_lease_expiry(world: World, left: float) -> None:
    world.leadership.begin(world.clock.now + left)
    for attempt in (
        write(world),
        world.api.create(CONFIG_MAPS.path("here"), {}, field_manager="test"),
        world.api.delete(PATH),
    ):
        with pytest.raises(NotLeader, match="does not hold the Lease"):
            await attempt
    assert world.server.written == []
    assert world.api.failures["NotLeader"] == 3
    assert [key for key in world.api.requests if key[0] != "get"] == []


async def test_queued_write_is_not_sent_in_a_later_term(world: World) -> None:
    world.leadership.begin(world.clock.now + 8)
    world.server.gate.clear()
    writes = [asyncio.create_task(write(world)) for _ in range(20)]
    await until(lambda: len(world.server.written) == CONCURRENT_WRITES, "writes in progress")
    world.leadership.end()
    world.leadership.begin(world.clock.now + 8)
    world.server.gate.set()
    results = await asyncio.gather(*writes, return_exceptions=True)
    assert [type(each) for each in results if each is not None] == [NotLeader] * (len(writes) - CONCURRENT_WRITES)
    assert len(world.server.written) == CONCURRENT_WRITES


async def test_reads_and_reviews_need_no_lease(world: World) -> None:
    await world.api.get(PATH)
    await world.api.ask("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", {})
    assert [method for method, _ in world.server.written] == ["GET", "POST"]


async def test_process_paused_while_connecting_sends_nothing(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    plain = checked_connection._Plain.connect

    def paused(connection: Any) -> None:
        plain(connection)
        world.clock.now += LEASE_SECONDS

    monkeypatch.setattr(checked_connection._Plain, "connect", paused)
    world.leadership.begin(world.clock.now + LEASE_SECONDS)
    with pytest.raises(NotLeader):
        await write(world)
    assert world.server.written == []


async def test_a_process_that_was_paused_between_headers_and_body_writes_nothing(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[int] = []
    plain = HTTPConnection.send

    def paused(connection: Any, data: Any) -> None:
        plain(connection, data)
        sent.append(len(data))
        world.clock.now += LEASE_SECONDS

    monkeypatch.setattr(HTTPConnection, "send", paused)
    assert issubclass(checked_connection._Plain, HTTPConnection)
    world.leadership.begin(world.clock.now + LEASE_SECONDS)
    with pytest.raises(NotLeader):
        await write(world)
    assert len(sent) == 1, "only the headers were sent"
    assert world.server.written == []


def test_inner_leadership_ends_with_the_outer_term() -> None:
    clock, patch = Clock(), access("PATCH", PATH)
    outer = Leadership(clock)
    inner = Leadership(clock, within=outer)
    outer.begin(clock.now + 4)
    inner.begin(clock.now + 8)
    assert inner.budget_seconds(inner.term, patch) == 4 - MARGIN_SECONDS
    outer.end()
    outer.begin(clock.now + 8)
    inner.extend(clock.now + 8)
    assert not inner.is_held
    with pytest.raises(NotLeader):
        inner.budget_seconds(inner.term, patch)


def test_expired_term_cannot_be_extended() -> None:
    clock = Clock()
    leadership = Leadership(clock)
    leadership.begin(clock.now + 8)
    clock.now += 8
    leadership.extend(clock.now + 8)
    assert not leadership.is_held
