"""No client starves in a fair queue, and no count outlives its run."""

from __future__ import annotations

import asyncio
import random
from collections import defaultdict
from contextlib import suppress

import pytest

from agentscaler_gate.fair_queue import BATCH_RUNS, ONSET_SECONDS, REMOTE_BATCH_SECONDS, SPARE_SECONDS, STARVING_SECONDS
from agentscaler_runtime import RejectReason
from agentscaler_runtime.limiter import HandedOverError
from agentscaler_runtime.run_queue import Admission
from tests.support.core.queue_world import Pod, Work, arrive, now, play
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]


def lasts(seconds: float) -> Work:
    return lambda _: asyncio.sleep(seconds, True)


def send(pod: Pod, client: str, work: Work) -> asyncio.Task[bool]:
    return asyncio.create_task(pod.serve(work, admission=Admission(client=client)))


async def batch(pod: Pod, client: str, count: int, seconds: float) -> list[asyncio.Task[bool]]:
    runs = [send(pod, client, lasts(seconds)) for _ in range(count)]
    await asyncio.sleep(0.01)
    return runs


def test_a_single_client_gets_all_workers_and_leaves_one_while_others_come():
    async def scenario() -> None:
        pod = Pod(4, fair=True)
        await batch(pod, "batch", 200, 10)
        assert (pod.limiter.running, pod.metric("agent_spare_workers")) == (4, 0)
        assert await send(pod, "first", lasts(1))
        assert now() == 11  # it has passed the batch
        assert (pod.limiter.running, pod.metric("agent_spare_workers")) == (3, 1)
        assert await send(pod, "second", lasts(1))
        assert now() == 12
        await asyncio.sleep(SPARE_SECONDS + 10)
        assert (pod.limiter.running, pod.metric("agent_spare_workers")) == (4, 0)

    play(scenario())


def test_the_second_run_of_a_user_does_not_wait_beside_an_idle_worker():
    async def scenario() -> None:
        pod = Pod(3, fair=True)
        await batch(pod, "other", 1, 600)
        await batch(pod, "user", 2, 600)
        assert (pod.limiter.running, pod.limiter.waiting) == (3, 0)

    play(scenario())


def test_a_user_with_many_active_websockets_gets_the_last_worker():
    async def scenario() -> None:
        pod = Pod(8, fair=True)
        assert await send(pod, "other", lasts(1))
        for _ in range(7):
            pod.limiter.take("user")
        await asyncio.sleep(1)
        assert await send(pod, "user", lasts(1))
        assert now() == 3

    play(scenario())


@pytest.mark.parametrize(("sent", "running"), [(4, 4), (20, 3)])
def test_a_burst_gets_the_last_worker_only_if_no_batch_follows(sent, running):
    async def scenario() -> None:
        pod = Pod(4, fair=True)
        assert await send(pod, "user", lasts(1))
        await batch(pod, "burst", sent, 600)
        await asyncio.sleep(ONSET_SECONDS)
        pod.limiter.pump()
        assert pod.limiter.running == running

    play(scenario())


def test_a_batch_that_uses_most_workers_does_not_count_as_starving():
    async def scenario() -> None:
        pod = Pod(4, fair=True)
        _ = await batch(pod, "batch", 1, 100), await batch(pod, "batch", 9, 600)
        assert await send(pod, "user", lasts(1))
        assert now() == 101

    play(scenario())


def test_a_peer_keeps_its_last_worker_only_from_a_client_with_a_batch_elsewhere():
    async def scenario() -> None:
        pod = Pod(4, fair=True)
        await batch(pod, "other", 1, 600)
        await batch(pod, "client", 2, 600)
        await asyncio.sleep(1)
        pod.queue.note_batch("client")
        assert not pod.limiter.reserve(client="client")
        assert pod.metric("agent_spare_workers") == 1
        await asyncio.sleep(REMOTE_BATCH_SECONDS + 1)
        assert pod.limiter.reserve(client="client")

    play(scenario())


def test_a_client_without_a_batch_is_never_passed_or_displaced_and_gets_an_idle_worker():
    async def scenario(chance: random.Random) -> None:
        workers = chance.randint(1, 8)
        pod = Pod(workers, queue_size=chance.randint(3, 20), fair=True)
        waiting: dict[object, tuple[str, float]] = {}
        light = ("a", "b", "c")

        async def run() -> None:
            client, key, arrived_at = chance.choice((*light, "batch", "batch", "")), object(), now()
            if client in light and sum(name == client for name, _ in waiting.values()) == BATCH_RUNS - 1:
                return

            async def work(_: Pod) -> bool:
                del waiting[key]
                await asyncio.sleep(0)  # other runs may have started at the same moment
                assert not [at for name, at in waiting.values() if name in light and at < arrived_at]
                await asyncio.sleep(chance.choice((1, 5, 40)) * chance.random())
                pod.limiter.pump()  # as the runtime does regularly
                await asyncio.sleep(0)
                late = [name for name, at in waiting.values() if name in light and now() > at + ONSET_SECONDS]
                assert pod.limiter.running == workers or not late
                return True

            waiting[key] = client, arrived_at
            if not await pod.serve(work, admission=Admission(client=client)):
                del waiting[key]
                assert client not in light or now() == arrived_at

        await arrive(chance, 200, 5 / workers, run)

    for seed in seeds(24):
        play(scenario(random.Random(seed)))


def test_a_flood_without_the_header_leaves_a_batch_half_of_the_workers():
    async def scenario() -> None:
        pod = Pod(8, fair=True)
        named, _ = await batch(pod, "named", 24, 10), await batch(pod, "", 200, 10)
        assert all(await asyncio.gather(*named))
        assert now() < 10 * (1 + 16 / 4) + 1

    play(scenario())


def test_a_pod_with_two_workers_keeps_none_idle_and_a_user_still_passes_the_batch():
    async def scenario() -> None:
        pod = Pod(2, fair=True)
        await batch(pod, "batch", 20, 10)
        assert await send(pod, "user", lasts(1))
        assert (now(), pod.limiter.running, pod.metric("agent_spare_workers")) == (11, 2, 0)

    play(scenario())


def test_two_batches_share_the_workers():
    async def scenario() -> None:
        pod = Pod(9, fair=True)
        first, second = await batch(pod, "a", 100, 1), await batch(pod, "b", 100, 1)
        await asyncio.sleep(10.5)
        assert abs(sum(each.done() for each in first) - 9 - sum(each.done() for each in second)) <= 1

    play(scenario())


def test_a_full_queue_rejects_the_newest_run_of_the_heaviest_client():
    async def scenario() -> None:
        pod = Pod(1, queue_size=3, fair=True)
        heavy, light = await batch(pod, "batch", 5, 1), await batch(pod, "user", 1, 1)
        assert await asyncio.gather(*heavy, *light) == [True, True, True, False, False, True]

    play(scenario())


def test_a_batch_displaces_no_users_without_the_header():
    async def scenario() -> None:
        pod = Pod(1, queue_size=20, fair=True)
        runs = {client: await batch(pod, client, 30 if client else 16, 1) for client in ("", "batch")}
        assert all(await asyncio.gather(*runs[""]))
        assert sum(await asyncio.gather(*runs["batch"])) == 5

    play(scenario())


@pytest.mark.parametrize(("sent", "served"), [(10, 10), (20, 11)])
def test_a_flood_without_the_header_displaces_no_client_below_an_equal_share(sent, served):
    async def scenario() -> None:
        pod = Pod(1, queue_size=20, fair=True)
        named, _ = await batch(pod, "named", sent, 1), await batch(pod, "", 40, 1)
        assert sum(await asyncio.gather(*named)) == served

    play(scenario())


def test_a_flood_without_the_header_leaves_room_for_a_user():
    async def scenario() -> None:
        pod = Pod(1, queue_size=5, fair=True)
        _, user, _ = await batch(pod, "", 9, 1), await batch(pod, "user", 2, 1), await batch(pod, "", 9, 1)
        assert all(await asyncio.gather(*user))

    play(scenario())


def test_a_rate_limit_rejects_a_batch_sooner_than_other_clients():
    async def scenario() -> None:
        pod = Pod(1, fair=True)
        pod.limiter.must_wait = lambda _: True
        (user,), heavy = await batch(pod, "user", 1, 1), await batch(pod, "batch", 9, 1)
        pod.limiter.refuse_waiting(RejectReason.RATE_LIMIT, 1, arrived_until=now(), light_until=-1)
        assert not any(await asyncio.gather(*heavy))
        assert not user.done()
        await batch(pod, "batch", 9, 1)
        pod.limiter.refuse_waiting(RejectReason.RATE_LIMIT, 1, arrived_until=0, light_until=0)
        assert not await user

    play(scenario())


def test_runs_without_a_client_do_not_pass_older_runs_of_other_clients():
    async def scenario() -> None:
        pod = Pod(1, fair=True)
        await batch(pod, "", 2, 1)
        (user,), _ = await batch(pod, "user", 1, 1), await batch(pod, "", 9, 1)
        assert await user
        assert now() == 3

    play(scenario())


def test_no_client_starves_under_a_lasting_overload():
    async def scenario(chance: random.Random) -> None:
        workers = chance.randint(4, 8)
        pod, starts = Pod(workers, fair=True), defaultdict(list)

        async def keep_sending(client: str | None) -> None:
            async def work(_: Pod) -> bool:
                starts[client].append(now())
                return await asyncio.sleep(chance.uniform(1, 5), True)

            while now() < 400:
                await send(pod, str(chance.random()) if client is None else client, work)

        await batch(pod, "a", chance.randint(1, 2), 400)  # so that this client never is without a run
        senders = [client for client in ("a", "b", "", None) for _ in range(chance.randint(1, workers))]
        await asyncio.gather(*map(keep_sending, [*senders, *[None] * workers]))
        for client in ("a", "b", "", None):
            gaps = [end - start for start, end in zip([0, *starts[client]], [*starts[client], 400], strict=True)]
            assert max(gaps) <= STARVING_SECONDS + 15, client

    for seed in seeds(12):
        play(scenario(random.Random(seed)))


def test_no_count_leaks_on_cancellation_rejection_or_handover():
    async def scenario(chance: random.Random) -> None:
        pods = [Pod(chance.randint(1, 4), queue_size=chance.randint(1, 8), fair=True) for _ in range(3)]

        async def run() -> bool:
            pod, work = chance.choice(pods), lasts(chance.choice((1, 2, 3)))
            admission = Admission(movable=True, client=chance.choice(("a", "a", "a", "b", "c", "")))
            # Times are whole seconds, so that a client often leaves just as its run starts or moves.
            with suppress(TimeoutError):
                async with asyncio.timeout_at(int(now()) + chance.choice((1, 2, 3, 100))):
                    while True:
                        try:
                            return await pod.serve(work, admission=admission)
                        except HandedOverError as handed:
                            peer, claim = handed.destination
                            if chance.random() < 0.7 and claim():
                                return await peer.serve(
                                    work, admission=Admission(reserved=True, client=admission.client)
                                )
                            admission = admission._replace(returning=True)
            return False

        def offer(pod: Pod, peer: Pod) -> None:
            waiter = pod.queue.next_movable()
            if waiter is not None and peer.limiter.reserve(client=waiter.admission.client):
                expiry = asyncio.get_running_loop().call_later(2, peer.limiter.release)
                assert pod.limiter.hand_over((peer, lambda: expiry.cancel() is None), waiter.admission.client)

        async def step() -> list[bool]:
            await asyncio.sleep(1 - now() % 1)
            offer(*chance.sample(pods, 2))
            chance.choice(pods).limiter.resize(chance.randint(1, 4))
            return await asyncio.gather(run(), run())

        results = [each for pair in await arrive(chance, 100, 0.3, step) for each in pair]
        assert 0 < sum(results) < len(results)
        await asyncio.sleep(3)
        assert [(each.limiter.running, each.limiter.waiting, each.queue.clients) for each in pods] == [(0, 0, 0)] * 3

    for seed in seeds(40):
        play(scenario(random.Random(seed)))


def test_the_nested_runs_of_one_client_finish_while_others_use_the_spare_worker():
    async def scenario() -> None:
        pod = Pod(4, fair=True)
        users = asyncio.create_task(arrive(random.Random(0), 100, 3, lambda: send(pod, f"user {now()}", lasts(1))))
        await asyncio.sleep(5)
        child = Admission(client="batch")
        parents = [send(pod, "batch", lambda _: pod.call(pod.serve(lasts(1), admission=child))) for _ in range(9)]
        assert all(await asyncio.gather(*parents))
        assert not users.done()
        assert all(await users)

    play(scenario())
