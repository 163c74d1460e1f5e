"""The load and the durations of WebSocket turns, on a virtual clock."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, suppress

import pytest

from agentscaler_gate.inbound.active_periods import ActivePeriods
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.protocols.turns import TurnKinds
from agentscaler_runtime import Run, Runtime
from tests.support.core.queue_world import now, play
from tests.support.gate.frames import COMPRESSED, TEXT, frame

Script = list[tuple[float, str, int]]
"""The time, the sender and the size of each message."""

LOGIN: Script = [(0.0, "client", 200), (0.1, "agent", 200)]


def turn(at: float, answer_seconds: float | None = None, *, acknowledgement: int = 20, question: int = 200) -> Script:
    answer = [] if answer_seconds is None else [(at + answer_seconds, "agent", 200)]
    return [(at, "client", question), (at + 0.1, "agent", acknowledgement), *answer]


class Pod:
    """The connections on one route of a gate."""

    def __init__(self) -> None:
        self.runtime = Runtime(runs_elsewhere=True)
        self.kinds = TurnKinds()
        self.seconds: list[float] = []
        self.runtime.metrics.count_run = lambda _, seconds: self.seconds.append(round(seconds, 1))

    @property
    def runs(self) -> list[float]:
        return [each for each in self.seconds if each >= 1]

    async def connect(self, script: Script, closes_at: float = 700, *, is_compressed: bool = False) -> None:
        activity = SocketActivity(now, self.kinds, may_inflate=False)
        kind = TEXT | COMPRESSED if is_compressed else TEXT
        for at, sender, size in script:
            asyncio.get_running_loop().call_later(at, getattr(activity, f"from_{sender}").feed, frame(size, kind))
        periods = ActivePeriods(self.runtime, activity, "", now)
        first_run = Run(0.0)
        opened_at = now()
        async with AsyncExitStack() as worker:
            worker.callback(lambda: self.seconds.append(round(now() - opened_at - first_run.idle_seconds, 1)))
            task = asyncio.create_task(periods.count(first_run, None, worker))
            await asyncio.sleep(closes_at)
            periods.closed(first_run, None)
            task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    async def learn(self, answer_seconds: float = 12) -> None:
        await self.connect(turn(5, answer_seconds))
        self.seconds.clear()

    async def loads(self, script: Script, *times: float) -> list[tuple[int, int]]:
        """Return the runs with and without a worker at these times of a new connection."""
        opened_at = now()
        connection = asyncio.create_task(self.connect(script))
        loads = []
        for at in times:
            await asyncio.sleep(opened_at + at - now())
            loads.append((self.runtime.running, self.runtime.observed_runs))
        await connection
        assert self.runtime.running == self.runtime.observed_runs == 0
        return loads


@pytest.mark.parametrize(
    ("script", "closes_at", "runs"),
    [
        ([], 700, []),
        (LOGIN, 700, []),
        (LOGIN, 1.5, []),
        ([*LOGIN, (100, "agent", 200)], 700, []),
        ([*LOGIN, *turn(5)], 700, []),
        ([(5, "client", 200)], 700, []),
        ([(5, "client", 200)], 25, [20]),
        ([(5, "client", 200), (50, "agent", 200)], 700, [45]),
        (turn(5, 12), 700, [12]),
        (turn(5, 12, acknowledgement=200), 700, [12]),
        (turn(0, 12), 700, [12]),
        ([(0, "client", 40), *((20 + each, "agent", 20) for each in range(5))], 700, [24]),
        ([(0, "client", 6), (0.1, "agent", 6), (0.2, "client", 1)], 25, []),
        (turn(5, 120), 700, [120]),
        (turn(5, 650), 700, []),
        ([*turn(5, 12), (6.5, "agent", 1), (6.6, "client", 1)], 700, [12]),
        ([*turn(5, 12), (60, "agent", 200)], 700, [12]),
        ([*turn(5), *((13 + each, "agent", 10) for each in range(5))], 700, [12]),
        ([*turn(5), *turn(20, 12)], 700, [12]),
    ],
    ids=[
        "idle",
        "login",
        "login and close",
        "login and notification",
        "immediate reply",
        "no reply",
        "client gives up",
        "very late reply",
        "short acknowledgement",
        "long acknowledgement",
        "opening question",
        "short opening question",
        "Socket.IO upgrade",
        "agent loop",
        "too late for an answer",
        "heartbeat after the acknowledgement",
        "answer and notification",
        "short tokens",
        "immediate reply and question",
    ],
)
def test_a_new_pod_records_only_the_time_of_work(script: Script, closes_at: float, runs: list[float]) -> None:
    pod = Pod()
    play(pod.connect(script, closes_at))
    assert pod.runs == runs


def test_an_acknowledged_turn_is_one_run_and_uses_no_worker_while_it_is_silent() -> None:
    async def scenario() -> None:
        pod = Pod()
        await pod.learn()
        heartbeats: Script = [(12, "agent", 1), (12, "client", 1), (12, "agent", 1)]
        loads = await pod.loads([*LOGIN, *turn(5, 20), *heartbeats], 4, 6, 10, 20, 26, 28)
        assert loads == [(0, 0), (1, 0), (0, 1), (0, 1), (1, 0), (0, 0)]
        assert pod.seconds == [0.1, 20]

    play(scenario())


def test_the_first_answer_shows_the_turns_that_are_waiting() -> None:
    async def scenario() -> None:
        pod = Pod()
        _, loads = await asyncio.gather(pod.connect(turn(5, 120)), pod.loads(turn(10, 150), 100, 135))
        assert loads == [(0, 0), (0, 1)]
        assert pod.runs == [120, 150]

    play(scenario())


@pytest.mark.parametrize(("answer_seconds", "patience_seconds"), [(12, 30), (60, 90)])
def test_a_turn_without_an_answer_is_load_for_a_limited_time(answer_seconds: float, patience_seconds: float) -> None:
    async def scenario() -> None:
        pod = Pod()
        await pod.learn(answer_seconds)
        assert await pod.loads(turn(5), patience_seconds + 4, patience_seconds + 8) == [(0, 1), (0, 0)]
        assert pod.seconds == [0, 0.1]

    play(scenario())


def test_a_client_that_leaves_before_the_answer_has_waited_until_then() -> None:
    async def scenario() -> None:
        pod = Pod()
        await pod.learn()
        await pod.connect(turn(5), closes_at=30)
        assert pod.runs == [25]

    play(scenario())


def test_a_rare_notification_after_immediate_replies_is_no_answer() -> None:
    async def scenario() -> None:
        pod = Pod()
        await pod.learn()
        await pod.connect([message for at in range(5, 55, 5) for message in turn(at)])
        assert await pod.loads(turn(5, 20), 15) == [(0, 0)]
        assert pod.runs == []

    play(scenario())


@pytest.mark.parametrize(("is_compressed", "runs"), [(True, [12]), (False, [])])
def test_an_unread_compressed_question_is_no_heartbeat(is_compressed: bool, runs: list[float]) -> None:
    pod = Pod()
    play(pod.connect(turn(5, 12, question=40), is_compressed=is_compressed))
    assert pod.runs == runs


@pytest.mark.parametrize(
    ("script", "missed"),
    [
        ([*turn(5, 1.5), (17, "agent", 200)], 1),
        ([(5, "client", 30), (25, "agent", 200)], 1),
        ([(5, "client", 30), *((25 + each, "agent", 10) for each in range(5))], 1),
        (turn(5, 12), 0),
        ([(5, "client", 200), (50, "agent", 200)], 0),
        ([*turn(5, 12), *turn(30, 12)], 0),
        ([*LOGIN, (100, "agent", 200)], 0),
        ([*turn(5, 12), (40, "agent", 1), (40.1, "client", 1)], 0),
        ([(5, "client", 15), (5.1, "agent", 15), (20, "agent", 200)], 0),
    ],
    ids=[
        "step and answer",
        "short question",
        "short question and tokens",
        "one answer",
        "late reply",
        "two turns",
        "notification",
        "heartbeat after an answer",
        "heartbeat and notification",
    ],
)
def test_work_that_was_not_counted_is_reported_afterwards(script: Script, missed: int) -> None:
    times = [0.0]
    reports: list[float] = []
    activity = SocketActivity(lambda: times[-1], on_missed_work=lambda: reports.append(times[-1]))
    for at, sender, size in script:
        times.append(at)
        getattr(activity, f"from_{sender}").feed(frame(size))
    assert len(reports) == missed
