"""The gate's estimate of background runs."""

from __future__ import annotations

from contextlib import ExitStack

from agentscaler_gate.work.background import MISSED_WORK_SECONDS, PEAK_SECONDS
from tests.support.gate.frames import frame
from tests.support.gate.work import Pod


def calls(pod: Pod, count: int) -> ExitStack:
    stack = ExitStack()
    for _ in range(count):
        stack.enter_context(pod.work.provider_call())
    return stack


def test_parallel_calls_of_an_open_run_are_not_background_runs() -> None:
    pod = Pod()
    pod.running = 1
    pod.open("/run", run=True)
    with calls(pod, 5):
        assert pod.work.background.estimate() == 0
    assert pod.work.background.estimate() == 0


def test_call_counts_once_every_earlier_run_has_responded() -> None:
    pod = Pod()
    pod.running = 2
    first, second = pod.open("/jobs", run=True), pod.open("/jobs", run=True)
    with calls(pod, 2):
        pod.open("/jobs", run=True)  # too late to have made those calls
        pod.finish(first, 202)
        assert pod.work.background.estimate() == 0
        pod.finish(second, 202)
        with calls(pod, 1):
            assert pod.work.background.estimate() == 2


def test_polls_and_idle_websockets_explain_no_call() -> None:
    pod = Pod()
    pod.open("/jobs/1")
    pod.open("/socket", run=True)
    with calls(pod, 3):
        assert pod.work.background.estimate() == 3


def test_open_websockets_explain_no_call_after_a_pause_within_an_answer() -> None:
    pod = Pod()
    pod.running = 1
    socket = pod.open("/socket", run=True).new_socket_activity(is_compressed=False)
    for at, frames in ((5, socket.from_client), (6.5, socket.from_agent)):  # a question, and a progress message
        pod.now = at
        frames.feed(frame(200))
    with calls(pod, 3):
        assert pod.work.background.estimate() == 0
        pod.now = 20
        socket.from_agent.feed(frame(200))
        assert (pod.early, pod.work.background.estimate()) == (1, 3)
        pod.now += MISSED_WORK_SECONDS
        assert pod.work.background.estimate() == 0


def test_calls_between_two_scrapes_count_until_the_peak_expires() -> None:
    pod = Pod()
    calls(pod, 4).close()
    pod.now += PEAK_SECONDS - 1
    with calls(pod, 1):
        assert pod.work.background.estimate() == 4
        pod.now += 10 * PEAK_SECONDS
        assert pod.work.background.estimate() == 1
    pod.now += PEAK_SECONDS
    assert pod.work.background.estimate() == 0


def test_an_active_event_stream_explains_one_call() -> None:
    pod = Pod()
    pod.work.background.active_streams = lambda: 2
    with calls(pod, 1):
        assert pod.work.background.estimate() == 0
    with calls(pod, 5):
        assert pod.work.background.estimate() == 3
