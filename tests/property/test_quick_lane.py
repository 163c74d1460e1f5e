"""Quick requests pass the runs, and no wrong guess takes the runs further above the limit than the lane has places."""

from __future__ import annotations

import asyncio
import itertools
import random

import pytest

from agentscaler_gate.fair_queue import FairQueue
from agentscaler_runtime import RejectedError
from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.quick_lane import CONNECTIONS_PER_SAMPLE, FAMILY_GUESSES, MAX_KINDS, REFUSED_GUESSES
from agentscaler_runtime.run_queue import Admission
from agentscaler_runtime.signature import Signature
from tests.support.core.queue_world import now, play
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]


class Pod:
    """A real limiter, and an agent that counts its own requests. Above `refuses_above`, it responds with 429."""

    def __init__(self, workers, *, extra_runs=4, queue_size=100, fair=False, refuses_above=1000):
        self.metrics = Metrics(of_process=False)
        self.limiter = WorkerLimiter(workers, queue_size, self.metrics, clock=now)
        self.limiter.lane.extra_runs = extra_runs
        if fair:
            FairQueue(now).install(self.limiter, self.metrics.registry)
        self.executing = self.most = self.refused = 0
        self._refuses_above = refuses_above
        self._tasks = [asyncio.create_task(self._tick())]

    async def _tick(self):
        while True:
            await asyncio.sleep(0.25)
            self.limiter.tick()

    def metric(self, name):
        return self.metrics.registry.get_sample_value(f"agent_{name}")

    def send(self, kind, seconds, *, client="", status=200, upload=0.0, **signature):
        """Return a task whose result is the time that the request has waited, or None if it was rejected."""
        timed = self.limiter.lane.request(Signature(hash(kind), **signature), client)
        admission = Admission(movable=True, client=client, timed=timed)
        self._tasks.append(asyncio.create_task(self._serve(admission, seconds, status, upload)))
        return self._tasks[-1]

    async def fill(self, count, seconds=600, **options):
        for _ in range(count):
            self.send("run", seconds, **options)
        await asyncio.sleep(2)

    async def _serve(self, admission, seconds, status, upload):
        began = now()
        try:
            await self.limiter.acquire(admission)
        except RejectedError:
            return None
        try:
            if upload:
                self.limiter.step_aside(admission)
                await asyncio.sleep(upload)
                await self.limiter.come_back(admission.timed)
            waited = now() - began - upload
            admission.timed.status = await self._execute(seconds, status)
            return waited
        finally:
            self.limiter.finish(admission)

    async def _execute(self, seconds, status):
        if self.executing >= self._refuses_above:
            self.refused += 1
            return 429
        self.executing += 1
        self.most = max(self.most, self.executing)
        try:
            return await asyncio.sleep(seconds, status)
        finally:
            self.executing -= 1


@pytest.mark.parametrize("seed", seeds(40))
def test_no_load_exceeds_the_bound_and_no_count_outlives_its_request(seed):
    chance, names = random.Random(seed), itertools.count()
    workers, extra_runs = chance.randint(1, 10), chance.randint(0, 4)

    async def scenario():
        pod = Pod(workers, extra_runs=extra_runs, queue_size=chance.choice([0, 5, 50]), fair=chance.random() < 0.5)
        sent = []
        for _ in range(8):  # each kind can turn slow, and quick again
            seconds = {kind: chance.choice([0.01, 0.3, 1.5, 20]) for kind in ("a", "b", "c", "new")}
            pause = chance.choice([0, 0.1, 2])
            for kind in chance.choices(list(seconds), k=50):
                options = {
                    "family": chance.randrange(4),
                    "client": chance.choice(["", "x", "y"]),
                    "status": chance.choice([200] * 8 + [404, 429]),
                    "upload": chance.choice([0] * 9 + [3]),
                }
                duration = chance.expovariate(1 / seconds[kind])
                sent.append(pod.send(next(names) if kind == "new" else kind, duration, **options))
                await asyncio.sleep(pause * chance.random())
                if chance.random() < 0.1:
                    chance.choice(sent[-20:]).cancel()
                assert pod.metric("queue_depth") >= 0
        async with asyncio.timeout(100_000):
            await asyncio.wait(sent)
            await pod.limiter.wait_idle()
        assert not any(each.exception() for each in sent if not each.cancelled())
        assert pod.most <= workers + max(extra_runs + 1, 3)
        assert (pod.metric("inflight_requests"), pod.metric("queue_depth")) == (0, 0)
        assert not any(each.waiting or each.running or each.overdue for each in pod.limiter.lane.kinds.values())

    play(scenario())


@pytest.mark.parametrize(("extra_runs", "bound"), [(0, 2), (4, 4)])
def test_a_kind_that_turns_slow_reaches_the_bound_and_becomes_load(extra_runs, bound):
    async def scenario():
        pod = Pod(8, extra_runs=extra_runs)
        await pod.fill(8)
        await pod.send("tool", 0.1)
        for _ in range(20):
            pod.send("tool", 600)
        await asyncio.sleep(60)
        assert (pod.most, pod.metric("inflight_requests")) == (8 + bound, 8 + bound)
        assert pod.metric("queue_depth") == 20 - bound
        assert await pod.send("stop", 0.01) == 0

    play(scenario())


@pytest.mark.parametrize(("families", "bound"), [(1, FAMILY_GUESSES), (10_000, 4)])
def test_endless_new_names_leave_room_for_a_stop_and_fill_no_table(families, bound):
    async def scenario():
        pod = Pod(8, queue_size=10)
        for name in range(MAX_KINDS + 100):
            pod.send(name, 30, family=name % families)
            await asyncio.sleep(0.2)
        assert (pod.most, len(pod.limiter.lane.kinds)) == (8 + bound, MAX_KINDS)
        if families > 1:  # no guess is left, so only a known stop passes
            pod.limiter.lane.request(Signature(hash("stop"))).kind.seconds.append(0.01)
        assert await pod.send("stop", 0.01, family=-1) == 0

    play(scenario())


@pytest.mark.parametrize("fair", [False, True])
@pytest.mark.parametrize("extra_runs", [0, 4])
def test_the_first_approvals_pass_a_full_queue_and_are_no_load(fair, extra_runs):
    async def scenario():
        pod = Pod(8, extra_runs=extra_runs, queue_size=5, fair=fair)
        await pod.fill(12, client="batch")
        approvals = [pod.send("approve", 0.02, client="batch") for _ in range(40)]
        run = pod.send("run", 1, client="batch")
        await asyncio.sleep(0.01)
        assert (pod.metric("inflight_requests"), pod.metric("queue_depth"), run.done()) == (8, 5, False)
        assert sum(each.is_run for each in pod.limiter.queue) == 5  # only those can move to a peer
        assert max(await asyncio.gather(*approvals)) < 1
        assert pod.metric("queue_wait_seconds_count") == 8

    play(scenario())


def test_a_stop_passes_a_flood_of_another_quick_kind():
    async def scenario():
        pod = Pod(2)
        await pod.fill(2)
        await pod.send("tool", 0.5)
        for _ in range(80):
            pod.send("tool", 0.5)
        assert await pod.send("stop", 0.01) <= 0.5

    play(scenario())


def test_a_quick_request_passes_runs_that_wait_for_a_provider():
    async def scenario():
        pod = Pod(8)
        pod.limiter.must_wait = lambda _: True
        await pod.fill(3)
        assert await pod.send("login", 0.01) == 0
        assert (pod.most, pod.metric("queue_depth")) == (1, 3)

    play(scenario())


def test_a_service_with_only_quick_requests_is_limited_and_shows_its_load():
    async def scenario():
        pod = Pod(3, queue_size=20)
        for kind in "ab":
            await pod.send(kind, 0.2)
        sent = [pod.send(kind, 0.2) for kind in "ab" * 15]
        await asyncio.sleep(0.1)
        assert (pod.metric("inflight_requests"), pod.metric("queue_depth")) == (3, 20)
        assert ((await asyncio.gather(*sent)).count(None), pod.most) == (7, 3)

    play(scenario())


def test_one_long_run_does_not_hide_an_overload_of_quick_requests():
    async def scenario():
        pod = Pod(8)
        await pod.fill(1)
        await pod.send("tool", 0.2)
        for _ in range(61):
            pod.send("tool", 0.2)
        await asyncio.sleep(0.1)
        assert pod.metric("queue_depth") == 50

    play(scenario())


@pytest.mark.parametrize("durations", [[2], [0.01, 60], [0.01] * 10 + [8] * 12], ids=["cold start", "outlier", "stall"])
def test_a_passing_slowness_does_not_make_a_kind_wait(durations):
    async def scenario():
        pod = Pod(2)
        await pod.fill(2)
        assert {await pod.send("approve", each) for each in [*durations, *[0.01] * 12]} == {0}

    play(scenario())


def test_steady_quick_calls_pass_again_within_seconds_of_a_stall():
    async def scenario():
        pod, calls = Pod(2), []
        await pod.fill(10)
        for number in range(200):
            calls.append(pod.send("lookup", 8 if 50 <= number < 54 else 0.05))  # those in the agent hang
            await asyncio.sleep(0.2)
        waits = await asyncio.gather(*calls)
        assert None not in waits
        assert max(waits[65:]) > 1
        assert set(waits[150:]) == {0}

    play(scenario())


def test_quick_errors_do_not_make_a_kind_quick():
    async def scenario():
        pod = Pod(2)
        await pod.send("report", 30)
        for _ in range(20):
            await pod.send("report", 0.01, status=401)
        await pod.fill(2, 10)
        assert await pod.send("report", 30) == pytest.approx(8)

    play(scenario())


def test_guesses_do_not_feed_the_queue_to_an_agent_that_refuses_them():
    async def scenario():
        pod = Pod(4, extra_runs=0, refuses_above=4)
        await asyncio.gather(*(pod.send(name, 10) for name in range(80)))
        assert pod.refused == REFUSED_GUESSES

    play(scenario())


def test_a_pod_without_room_for_an_extra_run_makes_no_guess_about_a_prompt():
    async def scenario():
        pod = Pod(1, extra_runs=0)
        await pod.fill(1, 10)
        await pod.send("summarize", 10, has_prompt=True)
        assert pod.most == 1

    play(scenario())


def test_several_kinds_that_turn_slow_together_leave_a_place_for_a_stop():
    async def scenario():
        pod = Pod(2)
        await pod.fill(2)
        for kind in "abc":
            await pod.send(kind, 0.1)
        for kind in "abc" * 5:
            pod.send(kind, 60)
        await asyncio.sleep(5)
        assert await pod.send("stop", 0.01) == 0

    play(scenario())


def test_idle_connections_open_at_once_and_calls_keep_to_the_limit():
    async def scenario():
        pod = Pod(2)
        await pod.fill(2)
        for _ in range(8):
            await pod.send("page", 2.25, can_idle=True)
        assert set(await asyncio.gather(*(pod.send("page", 2.25, can_idle=True) for _ in range(60)))) == {0}
        for _ in range(10):
            pod.send("voice", 60, can_idle=True)
        await asyncio.sleep(30)
        assert (pod.executing, pod.metric("queue_depth")) == (3, 9)

    play(scenario())


@pytest.mark.parametrize("runs", [0, 8])
def test_a_burst_of_tabs_connects_to_a_new_pod_and_leaves_room_for_runs(runs):
    async def scenario():
        pod = Pod(8)
        await pod.fill(runs)
        tabs = [pod.send("page", 2.25, can_idle=True) for _ in range(200)]
        assert await pod.send("run", 1) is not None
        assert max(await asyncio.gather(*tabs)) < (5 if runs else 2.5)

    play(scenario())


def test_connections_that_stay_active_keep_to_the_size_of_the_queue():
    async def scenario():
        pod = Pod(2, queue_size=5)
        await pod.send("voice", 60, can_idle=True)
        waits = await asyncio.gather(*(pod.send("voice", 60, can_idle=True) for _ in range(10)))
        assert waits.count(None) == 3

    play(scenario())


def test_one_idle_connection_does_not_let_in_a_burst_of_calls():
    async def scenario():
        pod = Pod(2)
        await pod.send("socket", 2.25, can_idle=True)
        await asyncio.gather(*(pod.send("socket", 30, can_idle=True) for _ in range(40)))
        assert pod.most == 2 + CONNECTIONS_PER_SAMPLE

    play(scenario())


def test_runs_with_slow_uploads_take_few_places():
    async def scenario():
        pod = Pod(2)
        await asyncio.gather(*(pod.send("transcribe", 6, upload=2) for _ in range(12)))
        assert pod.most == 2 + FAMILY_GUESSES

    play(scenario())


def test_a_completed_upload_does_not_wait_for_the_run_that_took_its_worker():
    async def scenario():
        pod = Pod(1)
        upload = pod.send("run", 5, upload=5)
        await pod.fill(1)
        assert await upload == 0

    play(scenario())
