"""Random call trees finish, and a pod that is merely full keeps the bound."""

from __future__ import annotations

import asyncio
import random
from itertools import pairwise

import pytest

from agentscaler_gate.inbound.extra_runs import Tracked
from agentscaler_gate.inbound.nested import MAX_STALL_SECONDS, REJECT_SECONDS
from agentscaler_runtime import RejectReason
from agentscaler_runtime.run_queue import Admission
from tests.support.core.queue_world import Pod, Work, arrive, now, play, thinks, tree
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]

EXTRA = "agent_extra_runs_total"


def chain(depth: int) -> Work:
    return (lambda pod: pod.call(pod.serve(chain(depth - 1)))) if depth else thinks(3)


async def trees(seed: int, case: str) -> float:
    """Send random trees, and return the longest time in which none has finished."""
    pods, workers, depth, parents, gap_seconds = TREES[case]
    chance, world, ends = random.Random(seed), [Pod(workers) for _ in range(pods)], [0.0]

    async def send() -> bool:
        succeeded = await chance.choice(world).serve(tree(chance, depth, [world]))
        ends.append(now())
        return succeeded

    assert all(await arrive(chance, parents, gap_seconds, send))
    for pod in world:
        assert pod.most <= workers + 4
        assert (pod.limiter.running, pod.limiter.waiting) == (0, 0)
    return max(later - earlier for earlier, later in pairwise(ends))


TREES = {
    "one pod": (1, 8, 1, 8, 0.001),
    "three pods": (3, 8, 1, 30, 0.001),
    "two levels": (1, 4, 2, 4, 0.001),
    "more parents than workers": (1, 4, 1, 16, 0.001),
    "parents that keep arriving": (1, 4, 1, 40, 1),
}


@pytest.mark.parametrize("case", TREES)
def test_every_tree_succeeds_without_a_long_pause(case):
    for seed in seeds(16):
        assert play(trees(seed, case)) < 2 * MAX_STALL_SECONDS, seed


@pytest.mark.parametrize(("depth", "parents", "seconds"), [(1, 8, 40), (2, 8, 60), (1, 24, 70)])
def test_simple_trees_finish_in_about_a_minute(depth, parents, seconds):
    async def scenario() -> None:
        pod = Pod(8)
        assert all(await asyncio.gather(*(pod.serve(chain(depth)) for _ in range(parents))))
        assert now() < seconds

    play(scenario())


def test_a_cycle_of_two_services_finishes():
    async def scenario() -> None:
        pod, other = Pod(1), Pod(1)

        async def calls_back(_: Pod) -> bool:
            return await thinks(1)(other) and await other.call(pod.serve(thinks(1)))

        assert await pod.serve(lambda _: pod.call(other.serve(calls_back)))
        assert now() < 30

    play(scenario())


def test_an_earlier_long_run_does_not_prolong_a_deadlock():
    async def scenario() -> None:
        pod = Pod(1)
        assert await pod.serve(thinks(600))
        assert await pod.serve(chain(1))
        assert now() < 600 + MAX_STALL_SECONDS + 10

    play(scenario())


def test_a_deadlock_ends_if_the_connections_are_unknown():
    async def scenario() -> None:
        assert await Pod(1, sees_calls=False).serve(chain(2))
        assert 80 < now() < 120

    play(scenario())


@pytest.mark.parametrize(("extra_runs", "accepted", "most"), [(0, None, 1), (4, None, 5), (4, 1, 1), (4, 3, 3)])
def test_at_the_bound_the_child_is_rejected_and_not_a_new_parent(extra_runs, accepted, most):
    async def scenario() -> None:
        pod = Pod(1, extra_runs=extra_runs)
        pod.nested.accepted_concurrency = lambda: accepted
        parent = asyncio.create_task(pod.serve(chain(7)))
        await asyncio.sleep(100)
        assert (await pod.serve(thinks(1)), await parent) == (True, False)
        assert REJECT_SECONDS <= now() < REJECT_SECONDS + 70
        assert (pod.most, pod.rejected) == (most, [RejectReason.DEADLOCK])

    play(scenario())


def test_a_fan_out_ends_if_no_extra_run_is_allowed():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=0)

        async def parent(_: Pod) -> bool:
            return any(await asyncio.gather(*(chain(1)(pod) for _ in range(3))))

        assert not await asyncio.wait_for(pod.serve(parent), REJECT_SECONDS + 10)

    play(scenario())


async def makes_no_call(_: Pod) -> bool:
    return await asyncio.sleep(400, True)


async def makes_many_calls(pod: Pod) -> bool:
    return all([await thinks(15)(pod) for _ in range(25)])


@pytest.mark.parametrize("work", [makes_no_call, makes_many_calls])
def test_a_pod_full_of_long_runs_starts_no_extra_run(work):
    async def scenario() -> None:
        pod = Pod(4)
        assert all(await arrive(random.Random(0), 8, 5, lambda: pod.serve(work)))
        assert (pod.most, pod.metric(EXTRA)) == (4, 0)

    play(scenario())


@pytest.mark.parametrize(
    ("runs", "gap_seconds", "answered", "rejected"),
    [(8, 7, False, 0), (12, 0.001, False, 0), (8, 0.001, True, 0), (8, 0.001, False, 1)],
    ids=["steady arrivals", "more runs than calls", "idle connections", "a burst that looks like children"],
)
def test_a_pod_full_of_long_calls_rejects_at_most_one_run(runs, gap_seconds, answered, rejected):
    async def scenario() -> None:
        pod, tasks = Pod(4, extra_runs=0, calls_are_answered=answered), []
        for _ in range(runs):
            tasks.append(asyncio.create_task(pod.serve(thinks(2 * REJECT_SECONDS))))
            await asyncio.sleep(gap_seconds)
        assert (await asyncio.gather(*tasks)).count(False) == rejected

    play(scenario())


def test_a_full_pod_starts_no_more_extra_runs_once_it_knows_their_duration():
    async def scenario(chance: random.Random) -> None:
        pod, seconds = Pod(workers := chance.randint(1, 8)), chance.uniform(30, 110)
        assert all(await arrive(chance, 12 * workers, seconds / workers / 2, lambda: pod.serve(thinks(seconds))))
        assert pod.metric(EXTRA) <= 4

    for seed in seeds(16):
        play(scenario(random.Random(seed)))


def test_extra_runs_do_not_pass_the_oldest_run_for_ever():
    async def scenario(chance: random.Random) -> None:
        pod = Pod(1)
        runs = [asyncio.create_task(pod.serve(thinks(100)))]
        await asyncio.sleep(1)
        runs.append(asyncio.create_task(pod.serve(thinks(1))))
        for _ in range(130):
            await asyncio.sleep(2)
            runs.append(asyncio.create_task(pod.serve(thinks(chance.uniform(3, 100)))))
        assert (runs[1].done(), pod.most <= 1 + 4) == (True, True)

    for seed in seeds(16):
        play(scenario(random.Random(seed)))


def test_websockets_that_fall_silent_count_against_the_extra_runs():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=1)

        async def handshake() -> None:
            await pod.limiter.acquire(admission := Admission(context=Tracked(is_socket=True)))
            pod.limiter.finish(admission)

        run = asyncio.create_task(pod.serve(thinks(200)))
        await asyncio.sleep(1)
        await asyncio.gather(run, *(handshake() for _ in range(5)))
        assert pod.metric(EXTRA) == 1

    play(scenario())


def test_an_agent_that_refuses_an_extra_run_gets_no_second_one():
    async def scenario() -> None:
        pod = Pod(4, agent_limit=4)
        results = await arrive(random.Random(0), 16, 2, lambda: pod.serve(thinks(250)))
        assert (results.count(False), pod.metric(EXTRA)) == (1, 1)

    play(scenario())
