"""Leader election, with a clock that the test controls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest

from agentscaler.kube.client.errors import NotLeader, Unavailable
from agentscaler.kube.client.leadership import MAX_WRITE_SECONDS
from agentscaler.kube.client.lease import Result
from agentscaler.kube.client.paths import access
from tests.support.kube.lease_world import LEASE_SECONDS, OTHER, PATH, World, lease_world, until, write


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with lease_world() as made:
        yield made


async def test_missing_lease_is_created_and_held(world: World) -> None:
    async with world.running():
        await world.until(1)
        assert world.server.spec is not None
        assert world.server.spec["holderIdentity"] == world.lease.candidate.identity
        assert world.server.spec["leaseTransitions"] == 0
        version = world.server.version
        await until(lambda: world.server.version >= version + 3, "renewals")
        assert world.terms == 1
    assert world.server.spec["holderIdentity"] == ""


@pytest.mark.parametrize("renewed", ["2001-01-01T00:00:00.000000Z", "2999-01-01T00:00:00.000000Z"])
async def test_skewed_timestamps_of_another_holder_are_ignored(world: World, renewed: str) -> None:
    world.server.spec = {**OTHER, "renewTime": renewed}
    async with world.running():
        await world.reads()
        world.clock.now += LEASE_SECONDS - 0.1
        await world.reads()
        assert world.terms == 0
        world.clock.now += 0.2
        await world.until(1)
        assert world.server.spec is not None
        assert world.server.spec["leaseTransitions"] == 4


async def test_renewal_restarts_the_candidates_wait(world: World) -> None:
    world.server.spec = dict(OTHER)
    async with world.running():
        await world.reads()
        world.clock.now += LEASE_SECONDS - 1
        world.server.renewed_by_other(renewTime="2001-01-01T00:00:01.000000Z")
        await world.reads()
        world.clock.now += LEASE_SECONDS - 1
        await world.reads()
        assert world.terms == 0


async def test_holders_longer_lease_duration_is_honored(world: World) -> None:
    world.server.spec = {**OTHER, "leaseDurationSeconds": 15}
    async with world.running():
        await world.reads()
        world.clock.now += 14
        await world.reads()
        assert world.terms == 0
        world.clock.now += 2
        await world.until(1)


async def test_deleted_lease_is_not_taken_before_it_expires(world: World) -> None:
    world.server.spec = dict(OTHER)
    async with world.running():
        await world.reads()
        world.server.spec = None
        world.clock.now += LEASE_SECONDS - 1
        await world.reads()
        assert world.terms == 0
        world.clock.now += 2
        await world.until(1)


async def test_a_released_lease_is_taken_at_once(world: World) -> None:
    world.server.spec = {**OTHER, "holderIdentity": ""}
    async with world.running():
        await world.until(1)


async def test_leader_steps_down_when_it_sees_another_holder(world: World) -> None:
    async with world.running():
        await world.until(1)
        world.server.renewed_by_other(**OTHER)
        await world.until_standby()
        with pytest.raises(NotLeader):
            await write(world)
        assert world.server.written == []
        await world.reads()
        assert world.server.spec is not None
        assert world.server.spec["holderIdentity"] == "other"
        world.server.renewed_by_other(holderIdentity="")
        await world.until(2)
        await write(world)


async def test_leader_that_cannot_renew_steps_down_and_reacquires_without_waiting(world: World) -> None:
    async with world.running():
        await world.until(1)
        world.server.broken = True
        world.clock.now += 5.1
        await world.until_standby()
        world.server.broken = False
        await world.until(2)


async def test_single_failed_renewal_keeps_the_leadership(world: World) -> None:
    async with world.running():
        await world.until(1)
        world.server.broken = True
        world.clock.now += 2
        await until(lambda: world.server.refused > 0, "a renewal that fails")
        world.server.broken = False
        await world.reads(1)
        assert world.leadership.is_held
        assert world.terms == 1


async def test_work_of_a_term_ends_before_the_next_term_begins(world: World) -> None:
    alive: set[int] = set()
    together: list[int] = []

    async def lead() -> None:
        world.terms += 1
        alive.add(world.terms)
        together.append(len(alive))
        try:
            await world.stop.wait()
        finally:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0.1)
            alive.discard(world.terms)

    world.lead = lead  # type: ignore[method-assign]  # a leader that is slow to end
    async with world.running():
        await world.until(1)
        world.server.renewed_by_other(**OTHER)
        await world.until_standby()
        world.server.renewed_by_other(holderIdentity="")
        await world.until(2)
    assert together == [1, 1]


async def test_a_failure_of_the_leader_ends_the_election_and_releases_the_lease(world: World) -> None:
    async def fail() -> None:
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await world.election.run(world.stop, fail)
    assert world.server.spec is not None
    assert world.server.spec["holderIdentity"] == ""


async def test_unwanted_lease_is_released_only_after_the_write_in_flight(world: World) -> None:
    async with world.running():
        await world.until(1)
        world.server.gate.clear()
        writing = asyncio.create_task(write(world))
        await until(lambda: bool(world.server.written), "a write in flight")
        writing.cancel()
        world.wanted = False
        await world.until_standby()
        await asyncio.sleep(0.2)  # ten rounds of the election
        assert world.server.spec["holderIdentity"] == world.lease.candidate.identity
        world.server.gate.set()
        await until(lambda: world.server.spec["holderIdentity"] == "", "the release")
        await world.reads()
        assert world.terms == 1


async def test_lease_is_not_released_while_a_timed_out_write_may_be_applied(world: World) -> None:
    def time_out() -> None:
        raise Unavailable("no response", access=access("PATCH", PATH))

    async with world.running():
        await world.until(1)
        with pytest.raises(Unavailable):
            world.leadership.send(time_out)
        world.wanted = False
        await world.reads(3)
        assert world.server.spec["holderIdentity"] == world.lease.candidate.identity
        world.clock.now += MAX_WRITE_SECONDS
        await until(lambda: world.server.spec["holderIdentity"] == "", "the release")


async def test_expiry_is_observed_before_the_lease_is_wanted(world: World) -> None:
    world.server.spec, world.wanted = dict(OTHER), False
    async with world.running():
        await world.reads()
        world.clock.now += LEASE_SECONDS
        await world.reads()
        assert (world.terms, world.lease.holder) == (0, "other")
        world.wanted = True
        await world.until(1)


@pytest.mark.parametrize("earlier_attempts", [0, 1], ids=["acquisition", "renewal"])
async def test_lease_is_released_after_a_write_without_a_response(world: World, earlier_attempts: int) -> None:
    for _ in range(earlier_attempts):
        assert await world.lease.attempt() is Result.HELD
    world.server.lost_responses = 1
    assert await world.lease.attempt() is Result.FAILED
    assert world.server.spec["holderIdentity"] == world.lease.candidate.identity
    world.stop.set()
    await world.election.run(world.stop, world.lead)
    assert world.server.spec["holderIdentity"] == ""


async def test_release_is_repeated_after_a_conflict(world: World) -> None:
    assert await world.lease.attempt() is Result.HELD
    world.server.version += 1  # as by a renewal that timed out and was applied late
    await world.lease.release()
    assert world.server.spec["holderIdentity"] == ""


@pytest.mark.parametrize("lost_responses", [0, 1])
async def test_release_leaves_the_lease_of_a_successor_alone(world: World, lost_responses: int) -> None:
    world.server.lost_responses = lost_responses
    await world.lease.attempt()
    world.server.renewed_by_other(**OTHER)
    await world.lease.release()
    assert world.server.spec["holderIdentity"] == "other"


async def test_release_gives_up_during_an_outage(world: World, caplog: pytest.LogCaptureFixture) -> None:
    assert await world.lease.attempt() is Result.HELD
    world.server.broken = True
    for _ in range(2):
        await world.lease.release()
    assert world.server.refused == 3
    assert caplog.messages.count("the Lease could not be released") == 1
