"""The work that a drain waits for, from what requests and responses show."""

from __future__ import annotations

import json
import random
import weakref
from typing import Any

import pytest

from agentscaler_gate.inbound.progress import Progress
from agentscaler_gate.protocols.events import Event, Events
from agentscaler_gate.protocols.polling import MAX_SESSIONS
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.work.jobs import ASSUMED_LOAD_SECONDS, QUIET_SECONDS
from agentscaler_runtime.json_rpc import Message
from tests.support.gate.work import Pod

SSE = "text/event-stream; charset=utf-8"
POLLING = "/socket.io/?EIO=4&transport=polling&sid="


def event(data: object) -> bytes:
    return f"event: message\r\ndata: {json.dumps(data)}\r\n\r\n".encode()


def task(state: str, name: str = "t") -> dict[str, Any]:
    return {"id": name, "contextId": "c", "status": {"state": state}}


@pytest.mark.parametrize("seed", range(10))
def test_events_are_found_wherever_the_bytes_are_split(seed: int) -> None:
    chance = random.Random(seed)
    data = b": comment\n\nevent: a\r\ndata: " + b"x" * 9000 + b"y\r\n\r\ndata:2\n\n"
    found: list[Event] = []
    events = Events(found.append)
    while data:
        count = chance.choice([1, 2, 3, 900]) if len(data) > 30 else 1
        events.feed(data[:count])
        data = data[count:]
    assert [(each.name, each.data[:1], each.tail[-1:]) for each in found] == [(b"a", b"x", b"y"), (b"", b"2", b"2")]


def test_ordinary_runs_and_their_provider_calls_leave_no_work() -> None:
    pod = Pod()
    pod.running = 1
    with pod.work.provider_call():
        pod.finish(pod.open("/runs", run=True), body={"status": "pending"})
    stream = pod.open("/chat", run=True, kind=SSE)
    stream.read(event("[DONE]"))
    pod.leave(stream)
    pod.running = 0
    assert (pod.after(0), pod.early) == (0, 0)


def test_provider_calls_outside_of_runs_are_work() -> None:
    pod = Pod()
    with pod.work.provider_call():
        assert pod.after(1000) == 1
    assert (pod.after(QUIET_SECONDS - 1), pod.after(1)) == (1, 0)


def test_a_202_is_work_that_provider_calls_extend() -> None:
    pod = Pod()
    pod.finish(pod.open("/jobs", run=True), 202)
    assert (pod.after(ASSUMED_LOAD_SECONDS - 1), pod.early) == (1, 1)
    pod.running = 1  # another run hides the call
    with pod.work.provider_call():
        pod.running = 0
    assert (pod.after(2), pod.after(QUIET_SECONDS)) == (1, 0)


@pytest.mark.parametrize(("kind", "heartbeat"), [(SSE, b": x\n\ndata: ALIVE\n\n"), ("application/x-ndjson", b"\n")])
def test_a_stream_is_work_only_after_a_real_event(kind: str, heartbeat: bytes) -> None:
    pod = Pod()
    stream = pod.open("/events", kind=kind)
    stream.read(heartbeat)
    assert pod.after(0) == 0
    stream.read(event({"step": 1}))
    pod.work.close_idle()
    assert (pod.after(QUIET_SECONDS - 1), pod.closed) == (1, [])
    stream.read(heartbeat)
    assert pod.after(1) == 0
    pod.work.close_idle()
    assert pod.closed == ["/events"]


def test_an_mcp_sse_session_is_work_until_each_call_is_answered_refused_or_canceled() -> None:
    pod = Pod()
    stream = pod.open("/sse", kind=SSE)
    stream.read(b"event: endpoint\ndata: /prefix/messages/?session_id=a\n\n")
    assert pod.after(0) == 0
    target = "/messages/?session_id=a"
    for number, status in [(1, 202), (2, 202), (3, 202), (None, 202), (5, 400)]:
        pod.finish(pod.open(target, Message("tools/call", number), run=True), status)
    assert (pod.after(1000), pod.early) == (4, 4)
    stream.read(event({"jsonrpc": "2.0", "id": 1, "method": "elicitation/create"}))
    pod.finish(pod.open(target, Message(None, 1)), 202)
    assert pod.after(0) == 4
    stream.read(event({"result": "x" * 50_000, "jsonrpc": "2.0", "id": 2}))
    pod.finish(pod.open(target, Message("notifications/cancelled", None, {"requestId": 3})), 202)
    stream.read(event({"jsonrpc": "2.0", "id": 4, "result": {}}))
    assert pod.after(0) == 1
    stream.read(event({"jsonrpc": "2.0", "id": 1, "error": {}}))
    assert pod.after(0) == 0


def test_a_gradio_job_is_work_until_its_stream_ends() -> None:
    pod = Pod()
    pod.open("/gradio_api/heartbeat/s", kind=SSE)
    pod.finish(pod.open("/gradio_api/queue/join?", run=True), body={"event_id": "e"})
    assert (pod.after(1), pod.early) == (1, 1)
    stream = pod.open("/gradio_api/queue/data?session_hash=s", kind=SSE)
    assert pod.after(1000) == 1
    pod.finish(stream)
    assert pod.after(0) == 0


@pytest.mark.parametrize(("working", "done"), [("TASK_STATE_WORKING", "TASK_STATE_COMPLETED"), ("working", "failed")])
def test_an_a2a_task_is_work_until_a_poll_shows_its_end(working: str, done: str) -> None:
    pod = Pod()
    pod.finish(pod.open("/", run=True), body={"result": {"task": task(working)}})
    assert (pod.after(ASSUMED_LOAD_SECONDS - 1), pod.early) == (1, 1)
    for name in ("t", "of another pod"):
        pod.finish(pod.open("/"), body={"result": task(working, name)})
    assert pod.after(ASSUMED_LOAD_SECONDS - 1) == 1
    pod.finish(pod.open("/"), body={"result": task(done)})
    assert pod.after(0) == 0


def test_an_a2a_subscription_is_idle_while_the_task_waits_for_its_user() -> None:
    pod = Pod()
    stream = pod.open("/", Message("SubscribeToTask", 1), kind=SSE)
    stream.read(event({"result": {"task": task("TASK_STATE_WORKING")}}))
    assert pod.after(1000) == 1
    stream.read(event({"result": {"statusUpdate": task("TASK_STATE_INPUT_REQUIRED")}}))
    assert pod.after(0) == 0


def test_a_langgraph_background_run_is_work_until_it_is_joined() -> None:
    pod = Pod()
    pod.finish(pod.open("/threads/t/runs", run=True), body={"run_id": "r", "assistant_id": "a", "status": "pending"})
    assert (pod.after(1), pod.early) == (1, 1)
    pod.finish(pod.open("/threads/t/runs/r/join"))
    assert pod.after(0) == 0


def test_a_run_that_a_langgraph_command_starts_is_work() -> None:
    pod = Pod()
    pod.finish(pod.open("/threads/t/commands", run=True), body={"type": "success", "id": 1, "result": {"run_id": "r"}})
    assert (pod.after(ASSUMED_LOAD_SECONDS - 1), pod.after(1), pod.early) == (1, 0, 1)


@pytest.mark.parametrize(("left_after", "remaining"), [(4, 11), (20, ASSUMED_LOAD_SECONDS)])
def test_an_abandoned_run_is_work_for_as_long_as_runs_take(left_after: float, remaining: float) -> None:
    pod = Pod()
    usual = pod.open("/run", run=True)
    pod.now += 10
    pod.finish(usual)
    abandoned = pod.open("/run", run=True)
    pod.now += left_after
    pod.leave(abandoned)
    assert (pod.after(remaining - 1), pod.after(1)) == (1, 0)


@pytest.mark.parametrize("answered", [True, False])
def test_an_mcp_call_continues_if_its_client_leaves_before_the_result(answered: bool) -> None:
    pod = Pod()
    call = pod.open("/mcp", Message("tools/call", 1), run=True, kind=SSE)
    call.read(event({"jsonrpc": "2.0", "method": "notifications/progress"}))
    if answered:
        call.read(event({"jsonrpc": "2.0", "id": 1, "result": {}}))
    pod.leave(call)
    assert pod.after(0) == (not answered)


@pytest.mark.parametrize(("version", "work"), [("2025-11-25", 1), ("2026-07-28", 0)])
def test_a_closed_stream_cancels_an_mcp_call_only_in_newer_versions(version: str, work: int) -> None:
    pod = Pod()
    call = pod.open("/mcp", Message("tools/call", 1), run=True, kind=SSE, mcp=version)
    pod.leave(call)
    assert pod.after(0) == work


def test_a_websocket_is_work_while_a_short_message_has_no_reply() -> None:
    pod = Pod()
    activity = SocketActivity(lambda: pod.now)
    pod.open("/chat", run=True).upgraded(activity)
    activity.from_client.feed(b"\x81\x02hi")
    assert pod.after(ASSUMED_LOAD_SECONDS - 1) == 1
    activity.from_agent.feed(b"\x81\x64" + bytes(100))
    assert pod.after(0) == 0


def test_a_drain_waits_for_the_answer_to_an_acknowledged_message_that_counts_as_load() -> None:
    pod = Pod()
    pod.work.turn_kinds.of("/chat/*", is_opening=False).answered(120.0)
    progress = pod.open("/chat/7", run=True)
    activity = progress.new_socket_activity(is_compressed=False)
    progress.upgraded(activity)
    pod.now += 10
    activity.from_client.feed(b"\x81\x64" + bytes(100))
    activity.from_agent.feed(b"\x81\x02ok")
    pod.now += 100
    assert progress.outlook().active_until == 10 + 180


@pytest.mark.parametrize("size", [20, 200])
def test_a_socketio_polling_session_is_work_while_a_message_has_no_reply(size: int) -> None:
    pod = Pod()

    def heartbeat() -> None:
        pod.finish(pod.open(f"{POLLING}a&t=1"), body=2)
        pod.finish(pod.open(f"{POLLING}a&t=2", size=1), body="OK")

    heartbeat()
    assert pod.after(10) == 0
    pod.finish(pod.open(f"{POLLING}a", size=size), body="OK")
    pod.now += 25
    heartbeat()
    pod.finish(pod.open(f"{POLLING}b"), body="x" * 100)  # another session's message is not the reply
    assert pod.after(25) == 1
    pod.finish(pod.open(f"{POLLING}a"), body="x" * 100)
    assert (pod.after(QUIET_SECONDS - 1), pod.after(1)) == (1, 0)


def test_polling_sessions_are_bounded_and_unknown_ones_are_not_work() -> None:
    pod = Pod()
    pod.finish(pod.open(f"{POLLING}unknown", size=200), status=400)
    assert pod.after(0) == 0
    for number in range(MAX_SESSIONS + 1):
        pod.finish(pod.open(f"{POLLING}{number}", size=200))
    assert (pod.after(ASSUMED_LOAD_SECONDS - 1), pod.after(1)) == (MAX_SESSIONS, 0)


def test_unanswered_heartbeats_and_long_polls_do_not_delay_a_drain_forever() -> None:
    pod = Pod()
    pod.open("/socket.io/?transport=polling")
    activity = SocketActivity(lambda: pod.now)
    pod.open("/chat", run=True).upgraded(activity)
    for _ in range(3):
        activity.from_client.feed(b"\x81\x04ping")
        pod.now += ASSUMED_LOAD_SECONDS / 3
    assert pod.after(0) == 0


@pytest.mark.parametrize("kind", ["application/json", SSE])
def test_an_ended_request_is_freed_without_the_garbage_collector(kind: str) -> None:
    class Exchange:
        def __init__(self) -> None:
            self.progress = Progress(Pod().work, {}, "/events", self.close)

        def close(self) -> None:
            """Closes the client's connection in the gate."""

    exchange = Exchange()
    exchange.progress.responded(200, {"Content-Type": kind})
    exchange.progress.ended()
    references = weakref.ref(exchange), weakref.ref(exchange.progress)
    del exchange
    assert [each() for each in references] == [None, None]


def test_the_age_of_the_oldest_open_run_is_exported() -> None:
    pod, ages = Pod(), []
    first = pod.open("/runs", run=True)
    pod.now = 80.0
    second = pod.open("/runs", run=True)
    pod.now = 90.0
    for run in (first, second):
        ages.append(pod._registry.get_sample_value("agent_oldest_run_seconds"))
        pod.finish(run)
    assert (ages, pod.work.oldest_run_seconds()) == ([90, 10], 0)
