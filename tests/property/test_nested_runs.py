"""Random call trees finish, and a pod that is merely full keeps its limit."""

from __future__ import annotations

import asyncio
import heapq
import random
from collections.abc import Awaitable

import pytest

from agentscaler.gate.inbound.nested import GIVE_UP_SECONDS, GUESS_AGAIN_SECONDS, GUESS_SECONDS, REJECT_SECONDS, Tracked
from agentscaler_runtime import RejectReason
from agentscaler_runtime.limiter import HandedOverError
from agentscaler_runtime.run_queue import Admission
from tests.support.core.queue_world import Pod, Request, Work, arrive, now, play, thinks, tree
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]

EXTRA = "agent_extra_runs_total"


@pytest.fixture(autouse=True)
def quiet(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("ERROR")


def sub_agent() -> Request:
    return Request({"User-Agent": "python-httpx"})


def traced(program: str) -> Request:
    return Request({"User-Agent": program, "traceparent": f"00-{1:032x}-{1:016x}-01"})


async def trees(seed: int, services: int, pods: int, depth: int, child=Request) -> list[bool]:
    """Send a burst or a lasting overload of trees, and return their results."""
    chance = random.Random(seed)
    workers = chance.randint(1, 8 if services * pods == 1 else 3)
    world = [[Pod(workers) for _ in range(pods)] for _ in range(services)]
    count, gap = chance.randint(1, 3) * workers * pods, chance.choice((0.001, 2 / workers / pods))

    def send() -> Awaitable[bool]:
        return chance.choice(world[0]).serve(tree(chance, depth, world, child))

    results = await arrive(chance, count, gap, send)
    await asyncio.sleep(1)
    for pod in (each for service in world for each in service):
        assert pod.most <= workers + 4
        assert (pod.limiter.running, pod.limiter.waiting) == (0, 0)
    return results


@pytest.mark.parametrize(
    ("services", "pods", "depth", "child"),
    [(1, 1, 1, Request), (1, 1, 3, Request), (1, 3, 1, Request), (1, 3, 2, sub_agent), (2, 2, 2, sub_agent)],
    ids=["one pod", "deep trees", "three pods", "deep trees in three pods", "a cycle of two services"],
)
def test_every_tree_succeeds(services, pods, depth, child):
    for seed in seeds(24):
        assert all(play(trees(seed, services, pods, depth, child))), seed


@pytest.mark.parametrize(("pods", "extra_runs"), [(1, 1), (2, 0)])
def test_an_untraced_tree_that_needs_more_extra_runs_than_are_allowed_ends_with_a_rejection(pods, extra_runs):
    async def scenario() -> None:
        world = [Pod(1, extra_runs=extra_runs) for _ in range(pods)]

        def chain(depth: int) -> Work:
            return lambda pod: pod.call(world[depth % pods].serve(chain(depth + 1)))

        assert await arrive(random.Random(0), 1, 1, lambda: world[0].serve(chain(1))) == [False]
        assert now() >= GIVE_UP_SECONDS
        assert [reason for each in world for reason in each.rejected] == [RejectReason.DEADLOCK]
        assert [each.most for each in world] == [1 + extra_runs] * pods

    play(scenario())


def test_new_runs_do_not_pass_the_child_of_another_pod_for_ever():
    async def scenario() -> None:
        pod, other = Pod(1), Pod(2)

        async def calls_back(_: Pod) -> bool:
            return await thinks(1)(other) and await other.call(pod.serve(thinks(1)))

        parent = asyncio.create_task(pod.serve(lambda _: pod.call(other.serve(calls_back))))
        await asyncio.sleep(5)
        await arrive(random.Random(0), 220, 10, lambda: pod.serve(thinks(1)))
        assert await parent
        assert now() < 2 * GUESS_AGAIN_SECONDS

    play(scenario())


def test_a_run_of_hours_beside_an_idle_connection_gets_no_queued_run_rejected():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=0, calls_are_answered=True)
        first = asyncio.create_task(pod.serve(thinks(GIVE_UP_SECONDS + 100)))
        await asyncio.sleep(1)
        assert all(await asyncio.gather(first, pod.serve(thinks(1))))

    play(scenario())


@pytest.mark.parametrize("options", [{}, {"extra_runs": 0}], ids=str)
def test_a_traced_tree_ends_even_if_it_needs_more_extra_runs_than_are_allowed(options):
    async def scenario() -> None:
        pod = Pod(1, **options)

        def chain(depth: int) -> Work:
            return (lambda _: pod.call(pod.serve(chain(depth - 1), traced("agent")))) if depth else thinks(1)

        assert await arrive(random.Random(0), 1, 1, lambda: pod.serve(chain(7), traced("client"))) == [False]
        assert pod.most == 1 + options.get("extra_runs", 4)

    play(scenario())


def test_a_deadlock_ends_if_the_connections_are_unknown():
    async def scenario() -> None:
        pod = Pod(1, sees_calls=False)

        def chain(depth: int) -> Work:
            return (lambda _: pod.call(pod.serve(chain(depth - 1)))) if depth else thinks(1)

        assert await pod.serve(chain(2))
        assert 0 < now() - GUESS_SECONDS - GUESS_AGAIN_SECONDS < 200

    play(scenario())


def test_only_the_first_deadlock_is_slow_to_end():
    async def scenario() -> None:
        pod = Pod(8)
        parents = (pod.serve(lambda _: pod.call(pod.serve(thinks(1)))) for _ in range(80))
        assert all(await asyncio.gather(*parents))
        assert now() < 30 + 10 * 8

    play(scenario())


def test_without_memory_for_an_extra_run_the_child_is_rejected_and_not_a_new_parent():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=0)
        parent = asyncio.create_task(
            pod.serve(lambda _: pod.call(pod.serve(thinks(1), traced("agent"))), traced("client"))
        )
        await asyncio.sleep(10)
        assert (await pod.serve(thinks(1)), await parent) == (True, False)
        assert REJECT_SECONDS <= now() < REJECT_SECONDS + 5
        assert pod.most == 1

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
    ("gap_seconds", "request_of", "most_extra"),
    [
        (2, lambda _: Request(), 1),
        (30, lambda _: Request(), 1),
        (0.005, lambda _: traced("batch"), 1),
        (30, lambda number: Request({"User-Agent": f"browser {number}"}), 2),
    ],
    ids=["a queue", "steady arrivals", "a burst in one trace", "many programs"],
)
@pytest.mark.parametrize("extra_runs", [0, 4])
def test_a_new_pod_full_of_20_minute_calls_rejects_nothing(gap_seconds, request_of, most_extra, extra_runs):
    async def scenario() -> None:
        pod, numbers = Pod(8, extra_runs=extra_runs), iter(range(20))
        assert all(
            await arrive(random.Random(0), 20, gap_seconds, lambda: pod.serve(thinks(1200), request_of(next(numbers))))
        )
        assert pod.most <= 8 + min(most_extra, extra_runs)

    play(scenario())


def test_a_burst_of_two_programs_in_one_trace_is_not_taken_for_the_children_of_one_call():
    async def scenario() -> None:
        pod, numbers = Pod(1, extra_runs=0), iter(range(6))
        assert all(
            await arrive(random.Random(0), 6, 0.005, lambda: pod.serve(thinks(1000), traced(str(next(numbers) % 2))))
        )

    play(scenario())


def test_a_traced_fan_out_ends_if_no_extra_run_is_allowed():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=0)

        async def parent(_: Pod) -> bool:
            return all(await asyncio.gather(*(pod.call(pod.serve(thinks(1), traced("agent"))) for _ in range(3))))

        assert await arrive(random.Random(0), 1, 1, lambda: pod.serve(parent, traced("client"))) == [False]
        assert now() < GIVE_UP_SECONDS

    play(scenario())


def test_a_short_run_that_passes_long_ones_does_not_get_their_successors_rejected():
    async def scenario() -> None:
        pod, seconds = Pod(4), iter([*[1200] * 4, 2, *[1200] * 8])

        def send() -> Awaitable[bool]:
            return pod.serve(thinks(next(seconds)), sub_agent() if pod.limiter.running >= 4 else Request())

        first = asyncio.create_task(arrive(random.Random(0), 5, 1, send))
        await asyncio.sleep(60)
        assert all(await arrive(random.Random(0), 8, 7, send) + await first)
        assert pod.most <= 4 + 2

    play(scenario())


def test_a_short_run_that_passes_long_ones_leaves_the_oldest_run_first():
    async def scenario() -> None:
        pod, runs = Pod(4, extra_runs=1), []
        for seconds in (100, 110, 120, 130, 1, *[300] * 5, 1):
            runs.append(asyncio.create_task(pod.serve(thinks(seconds))))
            await asyncio.sleep(1)
        assert await runs[4]
        assert now() < 120  # the first worker that becomes free may replace an extra run
        assert all(await asyncio.gather(*runs))

    play(scenario())


@pytest.mark.parametrize(
    ("extra_runs", "gap_seconds"), [(0, 307), (1, 307), (0, 0.01)], ids=["no extra run", "an extra run", "a burst"]
)
def test_a_pod_full_of_unanswered_calls_of_hours_rejects_nothing(extra_runs, gap_seconds):
    async def scenario() -> None:
        pod = Pod(1, extra_runs=extra_runs)
        runs = [asyncio.create_task(pod.serve(thinks(10 * GIVE_UP_SECONDS)))]
        for _ in range(4):
            await asyncio.sleep(gap_seconds)
            runs.append(asyncio.create_task(pod.serve(thinks(10 * GIVE_UP_SECONDS))))
        await asyncio.sleep(GIVE_UP_SECONDS + 100)
        assert (pod.rejected, pod.limiter.waiting) == ([], 4 - extra_runs)

    play(scenario())


@pytest.mark.parametrize("first_seconds", [1000, 5], ids=["a new queue", "a queue that is older than the stall"])
def test_without_a_sign_of_a_child_runs_start_in_order_of_arrival(first_seconds):
    async def scenario() -> None:
        pod, started, runs = Pod(1), [], []

        def work(number: int, seconds: float) -> Work:
            return lambda _: started.append(number) or thinks(seconds)(pod)

        for number, (gap_seconds, seconds) in enumerate([(1, first_seconds), (1, 1000), (8, 10), (1, 10), (1, 10)]):
            runs.append(asyncio.create_task(pod.serve(work(number, seconds))))
            await asyncio.sleep(gap_seconds)
        assert all(await asyncio.gather(*runs))
        assert started == [0, 1, 2, 3, 4]
        assert pod.metric(EXTRA)

    play(scenario())


def test_a_short_run_of_another_program_does_not_move_its_like_to_the_front():
    async def scenario() -> None:
        pod, runs = Pod(4, extra_runs=1), []
        for seconds, request in [*[(100, Request)] * 4, (1, Request), (1, sub_agent), *[(300, sub_agent)] * 3]:
            runs.append(asyncio.create_task(pod.serve(thinks(seconds), request())))
            await asyncio.sleep(1)
        assert await runs[4]
        assert now() < 110

    play(scenario())


def test_wrong_guesses_start_no_run_later_than_the_order_of_arrival_would():
    async def scenario(chance: random.Random) -> float:
        pod = Pod(chance.randint(1, 8))
        free_at, gap_seconds = [0.0] * pod.limiter.limit, chance.choice((0.005, 2, 30))

        async def run() -> bool:
            seconds = chance.uniform(0.5, 1) * chance.choice((5, 200, 1200))
            due_at = max(now(), free_at[0])
            heapq.heapreplace(free_at, due_at + seconds + 0.005)

            def work(_: Pod) -> Awaitable[bool]:
                assert now() <= due_at + 0.001
                return thinks(seconds)(pod)

            return await pod.serve(work, Request({"User-Agent": chance.choice("abc")}))

        assert all(await arrive(chance, 5 * pod.limiter.limit, gap_seconds, run))
        assert (pod.most <= pod.limiter.limit + 4, pod.limiter.running) == (True, 0)
        return pod.metric(EXTRA)

    assert sum(play(scenario(random.Random(seed))) for seed in seeds(48))


def test_a_burst_that_looks_like_children_leaves_the_oldest_run_first():
    async def scenario() -> None:
        pod, runs = Pod(4, extra_runs=1), []
        for seconds in (100, 300, 300, 300, 1, 400, 400, 400, 1):
            runs.append(asyncio.create_task(pod.serve(thinks(seconds))))
            await asyncio.sleep(0.01)
        assert await runs[4]
        assert (now() < 102, pod.metric(EXTRA) > 0) == (True, True)

    play(scenario())


def test_a_run_behind_long_calls_can_still_move_to_a_peer():
    async def scenario() -> None:
        pod = Pod(2)
        runs = [asyncio.create_task(pod.serve(thinks(1000))) for _ in range(2)]
        await asyncio.sleep(5)
        queued = asyncio.create_task(pod.serve(thinks(5), sub_agent(), Admission(movable=True)))
        await asyncio.sleep(GUESS_SECONDS - 10)
        assert pod.limiter.hand_over("peer")
        with pytest.raises(HandedOverError):
            await queued
        assert all(await asyncio.gather(*runs))

    play(scenario())


def test_websockets_that_fall_silent_count_against_the_extra_runs():
    async def scenario() -> None:
        pod = Pod(1, extra_runs=1)

        async def handshake() -> None:
            await pod.limiter.acquire(admission := Admission(context=Tracked(Request(), is_socket=True)))
            pod.limiter.finish(admission)

        run = asyncio.create_task(pod.serve(thinks(1500)))
        await asyncio.sleep(1)
        await asyncio.gather(run, *(handshake() for _ in range(5)))
        assert pod.metric(EXTRA) == 1

    play(scenario())


@pytest.mark.parametrize(("seconds", "refused"), [(GUESS_SECONDS, 0), (2 * GUESS_SECONDS, 1)])
def test_an_agent_that_refuses_an_extra_run_gets_no_second_one(seconds, refused):
    async def scenario() -> None:
        pod = Pod(4, agent_limit=4)
        results = await arrive(random.Random(0), 16, 2, lambda: pod.serve(thinks(seconds)))
        assert (results.count(False), pod.metric(EXTRA)) == (refused, refused)

    play(scenario())


def test_a_child_that_the_agent_always_refuses_ends_its_parent():
    async def scenario() -> None:
        pod = Pod(1, agent_limit=1)

        async def parent(_: Pod) -> bool:
            return any([await pod.call(pod.serve(thinks(1))) for _ in range(3)])

        assert not await pod.serve(parent)
        assert pod.metric(EXTRA) == 3
        assert now() < 300

    play(scenario())


def test_long_silent_calls_cost_a_new_pod_one_worker_until_it_knows_their_duration():
    async def scenario(chance: random.Random) -> None:
        pod = Pod(chance.randint(1, 8))
        assert all(await arrive(chance, 6 * pod.limiter.limit, 1, lambda: pod.serve(thinks(chance.uniform(40, 80)))))
        assert pod.most <= pod.limiter.limit + 1
        assert pod.metric(EXTRA) <= 2

    for seed in seeds(24):
        play(scenario(random.Random(seed)))
