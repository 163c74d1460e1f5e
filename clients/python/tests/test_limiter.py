import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler_runtime import Metrics, RejectedError, RejectReason
from agentscaler_runtime.limiter import HandedOverError, WorkerLimiter
from agentscaler_runtime.run_queue import Admission
from clients.python.tests.support import WAIT_TIMEOUT_SECONDS, Clock, sample, settle, unhurried


@pytest.fixture
def metrics() -> Metrics:
    return Metrics()


def make(metrics: Metrics, limit: int = 1, queue_size: int = 10) -> WorkerLimiter:
    return WorkerLimiter(limit, queue_size, metrics)


async def test_runs_wait_in_order_of_arrival(metrics: Metrics) -> None:
    limiter = make(metrics)
    await limiter.acquire()
    started: list[int] = []

    async def run(number: int) -> None:
        await limiter.acquire()
        started.append(number)

    tasks = []
    for number in range(3):
        tasks.append(asyncio.create_task(run(number)))
        await settle()
    assert (started, limiter.waiting) == ([], 3)
    assert sample(metrics, "agent_queue_depth") == 3
    for expected in ([0], [0, 1], [0, 1, 2]):
        limiter.release()
        await settle()
        assert started == expected
    await asyncio.gather(*tasks)


async def test_later_run_does_not_overtake_a_queued_one(metrics: Metrics) -> None:
    open_gate = False
    limiter = WorkerLimiter(5, 10, metrics, may_start=lambda _running: open_gate)
    first = asyncio.create_task(limiter.acquire())
    await settle()
    open_gate = True  # pump() has not run, so the first one still waits
    second = asyncio.create_task(limiter.acquire())
    await settle()
    assert not second.done()
    limiter.pump()
    await asyncio.gather(first, second)


async def test_raising_the_limit_starts_queued_runs_at_once(metrics: Metrics) -> None:
    limiter = make(metrics)
    await limiter.acquire()
    waiting = [asyncio.create_task(limiter.acquire()) for _ in range(3)]
    await settle()
    limiter.resize(3)
    await settle()
    assert [task.done() for task in waiting] == [True, True, False]
    assert sample(metrics, "agent_inflight_requests") == 3
    assert sample(metrics, "agent_worker_limit") == 3
    limiter.release()
    await asyncio.gather(*waiting)


async def test_lowering_the_limit_interrupts_no_run(metrics: Metrics) -> None:
    limiter = make(metrics, limit=3)
    for _ in range(3):
        await limiter.acquire()
    waiting = asyncio.create_task(limiter.acquire())
    await settle()
    limiter.resize(1)
    assert limiter.running == 3
    for running in (2, 1):
        limiter.release()
        await settle()
        assert (limiter.running, waiting.done()) == (running, False)
    limiter.release()
    await waiting
    assert limiter.running == 1


async def test_full_queue_rejects(metrics: Metrics) -> None:
    limiter = make(metrics, queue_size=1)
    await limiter.acquire()
    waiting = asyncio.create_task(limiter.acquire())
    await settle()
    with pytest.raises(RejectedError) as rejection:
        await limiter.acquire()
    assert rejection.value.reason is RejectReason.QUEUE_FULL
    limiter.release()
    await waiting


@pytest.mark.parametrize(("started", "idle_seconds", "queued"), [(1, 0, 2), (5, 0, 6), (50, 0, 8), (50, 300, 2)])
async def test_the_queue_can_grow_to_the_runs_that_have_just_started(
    metrics: Metrics, started: int, idle_seconds: float, queued: int
) -> None:
    clock = Clock()
    limiter = WorkerLimiter(1, 2, metrics, clock=clock)
    limiter.largest_queue = 8
    for _ in range(started):
        await limiter.acquire()
        limiter.release()
    clock.now += idle_seconds
    runs = [asyncio.create_task(limiter.acquire()) for _ in range(20)]
    await settle()
    assert limiter.waiting == queued
    for run in runs:
        run.cancel()
    await asyncio.gather(*runs, return_exceptions=True)


async def test_without_a_queue_a_free_worker_still_serves(metrics: Metrics) -> None:
    limiter = make(metrics, queue_size=0)
    await limiter.acquire()
    with pytest.raises(RejectedError):
        await limiter.acquire()


async def test_cancelled_run_leaves_the_queue(metrics: Metrics) -> None:
    limiter = make(metrics)
    await limiter.acquire()
    quitter = asyncio.create_task(limiter.acquire())
    patient = asyncio.create_task(limiter.acquire())
    await settle()
    quitter.cancel()
    await settle()
    assert (quitter.cancelled(), limiter.waiting) == (True, 1)
    limiter.release()
    await patient
    assert limiter.running == 1


@pytest.mark.parametrize("release_first", [True, False])
async def test_run_cancelled_at_its_turn_passes_the_worker_on(metrics: Metrics, release_first: bool) -> None:
    limiter = make(metrics)
    await limiter.acquire()
    quitter = asyncio.create_task(limiter.acquire())
    patient = asyncio.create_task(limiter.acquire())
    await settle()
    if release_first:
        limiter.release()
        quitter.cancel()
    else:
        quitter.cancel()
        limiter.release()
    await asyncio.wait_for(patient, WAIT_TIMEOUT_SECONDS)
    assert quitter.cancelled()
    assert (limiter.running, limiter.waiting) == (1, 0)


async def test_every_wait_that_ends_is_measured(metrics: Metrics) -> None:
    clock = Clock()
    limiter = WorkerLimiter(1, 10, metrics, clock=clock)
    assert await limiter.acquire() == 0
    starts, gives_up, refused = (asyncio.create_task(limiter.acquire()) for _ in range(3))
    await settle()
    clock.now += 4
    limiter.release()
    assert await starts == 4
    gives_up.cancel()
    await settle()
    limiter.refuse_waiting(RejectReason.DRAINING, 1, arrived_until=clock.now)
    with pytest.raises(RejectedError):
        await refused
    assert sample(metrics, "agent_queue_wait_seconds_count") == 4
    assert sample(metrics, "agent_queue_wait_seconds_sum") == 12


async def test_only_runs_queued_long_enough_are_rejected(metrics: Metrics) -> None:
    clock = Clock()
    limiter = WorkerLimiter(1, 10, metrics, clock=clock)
    await limiter.acquire()
    old = asyncio.create_task(limiter.acquire())
    await settle()
    clock.now += 5
    young = asyncio.create_task(limiter.acquire())
    await settle()
    limiter.refuse_waiting(RejectReason.MEMORY, 2, arrived_until=clock.now - 5)
    await settle()
    with pytest.raises(RejectedError, match="memory"):
        old.result()
    assert not young.done()
    limiter.release()
    await young


async def test_wait_idle_returns_when_nothing_runs(metrics: Metrics) -> None:
    limiter = make(metrics)
    await limiter.wait_idle()
    await limiter.acquire()
    idle = asyncio.create_task(limiter.wait_idle())
    await settle()
    assert not idle.done()
    limiter.release()
    await idle


STEPS = st.lists(
    st.one_of(
        st.just(("arrive", 0)),
        st.just(("finish", 0)),
        st.tuples(st.just("resize"), st.integers(1, 5)),
        st.tuples(st.just("cancel"), st.integers(0, 20)),
    ),
    max_size=40,
)


@unhurried
@given(STEPS, st.integers(1, 4), st.integers(0, 4))
def test_no_run_starts_above_the_limit_and_no_worker_is_lost(
    steps: list[tuple[str, int]], limit: int, queue_size: int
) -> None:
    async def scenario() -> None:
        limiter = WorkerLimiter(limit, queue_size, Metrics())
        tasks: list[asyncio.Task[float]] = []
        holders = 0

        async def arrive() -> float:
            nonlocal holders
            wait = await limiter.acquire()
            assert limiter.running <= limiter.limit
            holders += 1
            return wait

        for step, number in steps:
            if step == "arrive":
                tasks.append(asyncio.create_task(arrive()))
            elif step == "finish" and holders:
                holders -= 1
                limiter.release()
            elif step == "resize":
                await settle()  # Let runs that started under the old limit check it before it changes.
                limiter.resize(number)
            elif step == "cancel" and number < len(tasks):
                tasks[number].cancel()
        await settle()
        assert limiter.running == holders
        assert limiter.waiting <= queue_size
        assert limiter.running >= limiter.limit or limiter.waiting == 0, "a worker is idle while runs wait"
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            assert isinstance(result, float | RejectedError | asyncio.CancelledError), result

    asyncio.run(scenario())


async def test_hand_over_takes_the_oldest_movable_run_and_counts_nothing(metrics: Metrics) -> None:
    limiter = make(metrics)
    await limiter.acquire()
    pinned, older, newer = (asyncio.create_task(limiter.acquire(Admission(movable=each > 0))) for each in range(3))
    await settle()
    assert limiter.hand_over("there")
    with pytest.raises(HandedOverError) as raised:
        await older
    assert raised.value.destination == "there"
    assert (limiter.waiting, sample(metrics, "agent_queue_wait_seconds_count")) == (2, 1)
    newer.cancel()
    assert not limiter.has_movable
    assert not limiter.hand_over("there")
    limiter.release()
    await pinned


async def test_a_reserved_worker_serves_a_run_that_waited_elsewhere(metrics: Metrics) -> None:
    limiter = make(metrics)
    assert limiter.reserve()
    assert not limiter.reserve()
    assert await limiter.acquire(Admission(waited_seconds=2.5, reserved=True)) == 2.5
    assert (limiter.running, sample(metrics, "agent_queue_wait_seconds_sum")) == (1, 2.5)


async def test_only_a_returning_run_regains_its_place(metrics: Metrics) -> None:
    clock = Clock()
    limiter = WorkerLimiter(1, 2, metrics, clock=clock)
    await limiter.acquire()
    runs = []
    for admission in (Admission(), Admission(waited_seconds=9), Admission(waited_seconds=5, returning=True)):
        runs.append(asyncio.create_task(limiter.acquire(admission)))
        await settle()
    for at, waited in ((2, 5), (0, 0), (1, 9)):
        limiter.release()
        await settle()
        assert runs[at].result() == waited
