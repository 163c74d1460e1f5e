"""The Leases of shards on a real API server, with a clock that the test controls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack

import pytest

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import Body, Request, load_configuration
from agentscaler.kube.client.errors import NotLeader, Unavailable
from agentscaler.kube.client.lease import Candidate, Lease, Result, Timings
from agentscaler.kube.client.paths import CONFIG_MAPS, LEASES
from agentscaler.kube.shards.election import Shards
from agentscaler.kube.shards.membership import Membership
from harness.cluster import ControlPlane
from tests.support.kube.lease_world import Clock

Join = Callable[[str, int], Lease]


LEASE_SECONDS = 61
"""Time passes only on the fake clock. A long Lease gives each request a long timeout."""


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def join(cluster: ControlPlane, namespace: str, clock: Clock) -> AsyncIterator[Join]:
    configuration = load_configuration(str(cluster.kubeconfig))
    async with AsyncExitStack() as stack:

        def make(identity: str, shards: int, seconds: int = LEASE_SECONDS) -> Lease:
            candidate = Candidate(
                configuration, namespace, identity, clock=clock, timings=Timings(seconds, seconds - 1)
            )
            lease = Lease(candidate, "main") if shards == 1 else Membership(candidate, "main", shards)
            stack.callback(lease.close)
            return lease

        yield make


@pytest.mark.parametrize("other_count", [1, 3])
async def test_any_live_member_keeps_out_other_counts(join: Join, clock: Clock, other_count: int) -> None:
    first, second, other = join("first", 4), join("second", 4), join("other", other_count)
    assert [await each.attempt() for each in (first, second, other)] == [Result.HELD, Result.HELD, Result.TAKEN]
    await first.release()
    for _ in range(3):
        clock.now += LEASE_SECONDS - 1
        assert [await each.attempt() for each in (other, second, other)] == [Result.TAKEN, Result.HELD, Result.TAKEN]
    await second.release()
    assert await other.attempt() is Result.HELD
    assert await first.attempt() is Result.TAKEN


@pytest.mark.parametrize("other_count", [1, 3])
async def test_member_cannot_renew_after_another_count_took_over(join: Join, clock: Clock, other_count: int) -> None:
    paused, other = join("paused", 4), join("other", other_count)
    assert [await each.attempt() for each in (paused, other)] == [Result.HELD, Result.TAKEN]
    clock.now += LEASE_SECONDS
    assert await other.attempt() is Result.HELD
    assert [await paused.attempt() for _ in range(2)] == [Result.FAILED, Result.TAKEN]
    await other.release()
    late = join("late", 4)
    assert await late.attempt() is Result.HELD
    assert set(late.members) == {"late"}


async def test_silent_member_is_removed_unless_it_has_just_renewed(join: Join, clock: Clock) -> None:
    slow, alive, single = join("slow", 4), join("alive", 4), join("single", 1)
    for each in (slow, alive):
        await each.attempt()
    clock.now += LEASE_SECONDS
    await alive.attempt()
    assert set(alive.members) == {"alive"}
    await slow.attempt()
    assert [await alive.attempt() for _ in range(2)] == [Result.FAILED, Result.HELD]
    assert set(alive.members) == {"alive", "slow"}
    clock.now += LEASE_SECONDS
    assert [await alive.attempt() for _ in range(2)] == [Result.HELD, Result.HELD]
    await alive.release()
    assert await single.attempt() is Result.HELD, "the last member left, so the Lease is free at once"


@pytest.mark.parametrize(("renews", "result"), [(False, Result.HELD), (True, Result.TAKEN)])
async def test_expired_member_prevents_the_release_only_if_it_renews(
    join: Join, clock: Clock, renews: bool, result: Result
) -> None:
    silent, last, single = join("silent", 4), join("last", 4), join("single", 1)
    for each in (silent, last):
        await each.attempt()
    clock.now += LEASE_SECONDS
    await last.attempt()  # It may now take the shards. Only its next renewal would remove the annotation.
    assert set(last.members) == {"last"}
    if renews:
        await silent.attempt()
    await last.release()
    assert await single.attempt() is result


@pytest.mark.parametrize("lost", [1, 2], ids=["renewal", "renewal and departure"])
async def test_last_member_releases_the_lease_after_lost_responses(
    join: Join, monkeypatch: pytest.MonkeyPatch, lost: int
) -> None:
    member, single = join("member", 4), join("single", 1)
    assert await member.attempt() is Result.HELD
    call, losses = member._connection.call, iter(range(lost))

    def lose_response(request: Request) -> Body:
        response = call(request)
        if request.method == "PATCH" and next(losses, None) is not None:
            raise Unavailable("no response", access=request.access)
        return response

    monkeypatch.setattr(member._connection, "call", lose_response)
    assert await member.attempt() is Result.FAILED
    await member.release()
    assert await single.attempt() is Result.HELD


async def test_member_does_not_release_a_lease_whose_annotations_were_deleted(
    cluster: ControlPlane, namespace: str, join: Join
) -> None:
    leaving, staying, single = join("leaving", 4), join("staying", 4), join("single", 1)
    for each in (leaving, staying):
        await each.attempt()
    edit = {"metadata": {"annotations": None}}
    cluster.request("PATCH", LEASES.path(namespace, "main"), edit, "application/merge-patch+json").raise_for_status()
    await leaving.release()
    assert await single.attempt() is Result.TAKEN


async def test_members_survive_manual_changes_to_the_lease(cluster: ControlPlane, namespace: str, join: Join) -> None:
    member, path = join("member", 4), LEASES.path(namespace, "main")
    await member.attempt()
    for edited in ({"member.agentscaler.dev/edited": "{"}, None):
        cluster.request("PATCH", path, {"metadata": {"annotations": edited}}, "application/merge-patch+json")
        assert Result.HELD in [await member.attempt() for _ in range(2)]
        assert set(member.members) == {"member"}
    cluster.request("DELETE", path).raise_for_status()
    assert [await member.attempt() for _ in range(2)] == [Result.FAILED, Result.HELD]


async def test_write_needs_the_shard_of_its_own_namespace(cluster: ControlPlane, namespace: str, clock: Clock) -> None:
    configuration = load_configuration(str(cluster.kubeconfig))
    shards = Shards(Candidate(configuration, namespace, clock=clock), "main", 2)
    api = KubeApi(configuration, leadership=shards)
    other = next(name for name in "abcdefgh" if shards.of(name) is not shards.of(namespace))
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "fenced-"}}
    try:
        shards._member.begin(clock.now + LEASE_SECONDS)
        shards.of(namespace).begin(clock.now + LEASE_SECONDS)
        await api.create(CONFIG_MAPS.path(namespace), body, field_manager="test")
        with pytest.raises(NotLeader):
            await api.create(CONFIG_MAPS.path(other), body, field_manager="test")
        shards._member.end()
        with pytest.raises(NotLeader):
            await api.create(CONFIG_MAPS.path(namespace), body, field_manager="test")
    finally:
        await asyncio.to_thread(api.close)
        shards.close()


async def test_members_with_different_timings_each_get_their_own_duration(join: Join, clock: Clock) -> None:
    brief, patient, other = join("brief", 2), join("patient", 2, 2 * LEASE_SECONDS), join("other", 1)
    for member in (brief, patient, brief):
        assert await member.attempt() is Result.HELD
    clock.now += LEASE_SECONDS
    assert await brief.attempt() is Result.HELD
    assert brief.members.keys() == {"brief", "patient"}
    for expected in (Result.TAKEN, Result.TAKEN, Result.HELD):
        assert await other.attempt() is expected
        clock.now += LEASE_SECONDS
