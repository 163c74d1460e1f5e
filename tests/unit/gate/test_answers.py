"""The messages of a WebSocket, the ends of answers and jobs, and how long a drain waits for them."""

from __future__ import annotations

import json
import math
import random
import zlib
from itertools import cycle
from pathlib import Path
from unittest.mock import DEFAULT, patch

import pytest

from agentscaler_gate import command
from agentscaler_gate.defaults import GRACE_VARIABLE, JOB_VARIABLE
from agentscaler_gate.protocols import jobs, message_types
from agentscaler_gate.protocols.answers import ENDINGS_TO_LEARN
from agentscaler_gate.protocols.messages import HEAD_BYTES, Messages
from agentscaler_gate.work.outlook import OPEN, DrainLimits, Outlook
from tests.support.gate.frames import COMPRESSED, PING, TEXT, frame
from tests.support.gate.work import Pod

QUESTION = '{"type": "question", "text": "Which of my orders are late?"}'
TOOL_CALL = '{"type": "tool_call", "name": "search", "arguments": {"query": "late deliveries"}}'
ANSWER = '{"type": "answer", "text": "Two of your orders are late, and both arrive tomorrow."}'
DONE = '{"type": "done"}'
LOGIN = json.dumps({"type": "login", "token": "x" * 80})
ORDER = '{"action": "research", "topic": "autoscaling", "url": "https://example.com/report.pdf"}'
RATING = json.dumps({"type": "feedback", "message": "a" * 36, "thread": "b" * 36})
SSE = "text/event-stream"
FINAL = 0x80


def framed(payload: bytes, first_byte: int = TEXT, *, masked: bool = False) -> bytes:
    header = frame(len(payload), first_byte, masked=masked).removesuffix(b"\x81" * len(payload))
    return header + (bytes(byte ^ key for byte, key in zip(payload, cycle(b"mask"))) if masked else payload)


class Sender:
    """Encodes the messages of one direction."""

    def __init__(self, *, compresses: bool, masked: bool) -> None:
        self._compressor = zlib.compressobj(wbits=-zlib.MAX_WBITS) if compresses else None
        self._masked = masked

    def encode(self, payload: bytes, *, fragmented: bool = False) -> bytes:
        first_byte = TEXT
        if self._compressor is not None:
            payload = (self._compressor.compress(payload) + self._compressor.flush(zlib.Z_SYNC_FLUSH))[:-4]
            first_byte |= COMPRESSED
        if not fragmented:
            return framed(payload, first_byte, masked=self._masked)
        first = framed(payload[:3], first_byte ^ FINAL, masked=self._masked)
        return first + frame(5, PING) + framed(payload[3:], FINAL, masked=self._masked)


class Chat:
    """One WebSocket of a pod."""

    def __init__(self, pod: Pod, target: str = "/chat", *, compresses: bool = False) -> None:
        self._pod = pod
        self._client = Sender(compresses=compresses, masked=True)
        self._agent = Sender(compresses=compresses, masked=False)
        progress = pod.open(target, run=True)
        self.activity = progress.new_socket_activity(is_compressed=compresses)
        progress.upgraded(self.activity)

    def play(self, *script: float | str) -> None:
        """Let time pass for each number. The client sends each text that begins with `>`, and the agent the others."""
        for step in script:
            if not isinstance(step, str):
                self._pod.now += step
            elif step.startswith(">"):
                self.activity.from_client.feed(self._client.encode(step[1:].encode()))
            else:
                self.activity.from_agent.feed(self._agent.encode(step.encode()))


def drain_seconds(pod: Pod, grace_seconds: float | None = 600) -> int:
    """Return how long a drain lasts that begins now, if nothing more happens."""
    limits = DrainLimits(grace_seconds)
    began_at = pod.now
    while any(limits.waits_for(each, began_at, pod.now) for each in pod.work.outlooks()):
        pod.now += 1
    return round(pod.now - began_at)


@pytest.mark.parametrize("seed", range(12))
def test_messages_are_read_however_they_are_encoded_and_split(seed: int) -> None:
    chance = random.Random(seed)
    sender = Sender(compresses=seed % 2 == 0, masked=seed % 3 == 0)
    sent = [chance.choice([b"", b"2", QUESTION.encode(), chance.randbytes(3000), b"ab" * 70_000]) for _ in range(12)]
    data = b"".join(sender.encode(each, fragmented=chance.random() < 0.5) for each in sent)
    found: list[tuple[int, bytes]] = []
    messages = Messages(lambda size, head: found.append((size, head)), lambda _: None)
    while data:
        count = chance.choice([1, 2, 3, 7, 5000])
        messages.feed(data[:count])
        data = data[count:]
    assert found == [(len(each), each[:HEAD_BYTES]) for each in sent]


@pytest.mark.parametrize("is_huge", [True, False])
def test_a_huge_or_corrupt_message_ends_the_reading_and_not_the_counting(is_huge: bool) -> None:
    sender = Sender(compresses=True, masked=False)
    heads: list[bytes] = []
    messages = Messages(lambda _, head: heads.append(head), lambda _: None)
    messages.feed(sender.encode(bytes(5 * 2**20)) if is_huge else framed(b"\xff" * 9, TEXT | COMPRESSED))
    messages.feed(sender.encode(DONE.encode()))
    assert heads == [b"", b""]


@pytest.mark.parametrize(
    ("text", "is_end"),
    [
        ("[DONE]", True),
        (DONE, True),
        ('{"message": "", "done": true}', True),
        ('{"type": "RUN_FINISHED"}', True),
        ('42["task_end",{}]', True),
        ('42/chat,["reply",{"done":true}]', True),
        ("done", False),
        ('{"type": "token", "text": "done"}', False),
        ('{"type": "tool_end"}', False),
        ('{"type": "tool", "done": true}', False),
        ('{"type": "response.done"}', False),
        ('{"type": "task_completed"}', False),
        ('{"type": "todos", "items": [{"done": true, "type": "end"}]}', False),
        ('{"done": false}', False),
        ('{"message": {"content": ""}, "done": true, "done_reason": "stop"}', False),
    ],
)
def test_only_the_end_of_a_whole_answer_counts(text: str, is_end: bool) -> None:
    assert message_types.ends_answer(text.encode()) == is_end


HEARTBEAT = '{"type": "heartbeat", "timestamp": "2027-01-05T04:00:00.000Z", "pod": "chat-0"}'
TOKENS = (0.5, "a", 0.5, "few", 0.5, "more", 0.5, "words", 0.5, "follow")
CHAINLIT_OPENS = ('0{"sid":"a"}', f">40{LOGIN}", '40{"sid":"b"}', '>42["connection_successful"]', '42["task_end",{}]')
CHAINLIT_ASKS = (f'>42["client_message",{QUESTION}]', '42["task_start",{}]')
UNFINISHED = {
    "no reply": (5, f">{QUESTION}"),
    "acknowledged": (5, f">{QUESTION}", "ok"),
    "opening question": (f">{QUESTION}", "ok"),
    "tool call": (5, f">{QUESTION}", 2, TOOL_CALL, 10, HEARTBEAT),
    "short question": (5, ">yes", 2, TOOL_CALL),
    "unasked flow": (5, *TOKENS),
    "one of two": (5, f">{QUESTION}", 1, f">{QUESTION}", 3, DONE),
    "one of two, later": (5, f">{QUESTION}", 3, DONE, 9, f">{QUESTION}", 3, f">{QUESTION}", 3, DONE),
    "opening order": (f">{ORDER}", "ok", 30, TOOL_CALL),
    "second answer": (5, f">{QUESTION}", 3, DONE, 9, f">{QUESTION}"),
    "receipt of a call": (5, f'>421["ask",{QUESTION}]', '431["ok"]'),
    "Chainlit": (*CHAINLIT_OPENS, 5, *CHAINLIT_ASKS, 25, "2", ">3"),
}
IDLE = {
    "silent": (),
    "login": (f">{LOGIN}", '{"ok": true}'),
    "named heartbeats": (10, HEARTBEAT, f">{HEARTBEAT}") * 3,
    "other heartbeats": (30, '>{"op": 1}', '{"op": 11}') * 3,
    "notifications": (">subscribe", "ok", 20, ANSWER, 20, TOOL_CALL),
    "answered": (5, f">{QUESTION}", *TOKENS, DONE, '{"tokens": 5}'),
    "answered after a rating": (5, f">{RATING}", 30, f">{QUESTION}", 3, DONE),
    "answered after an interruption": (5, f">{QUESTION}", *(5, f">{QUESTION}", 3, DONE) * 2),
    "long final message": (5, f">{QUESTION}", 3, json.dumps({"type": "done", "text": "word " * 1000})),
    "notification after the answer": (5, f">{QUESTION}", 3, DONE, 30, TOOL_CALL),
    "result of a call": (5, f'>421["ask",{QUESTION}]', 40, '431["result"]'),
    "Chainlit": (*CHAINLIT_OPENS, '42["clear_ask",{}]', 5, *CHAINLIT_ASKS, *TOKENS, '42["task_end",{}]', 25, "2", ">3"),
    "silent for ten minutes": (5, f">{QUESTION}", 2, ANSWER, 600),
}


@pytest.mark.parametrize("compresses", [False, True])
@pytest.mark.parametrize("case", UNFINISHED)
def test_a_drain_waits_for_an_answer_whose_end_it_has_not_seen(case: str, compresses: bool) -> None:
    pod = Pod()
    Chat(pod, compresses=compresses).play(*UNFINISHED[case])
    assert drain_seconds(pod) == 570


@pytest.mark.parametrize("compresses", [False, True])
@pytest.mark.parametrize("case", IDLE)
def test_an_idle_socket_delays_no_drain(case: str, compresses: bool) -> None:
    pod = Pod()
    Chat(pod, compresses=compresses).play(*IDLE[case], 15)
    assert drain_seconds(pod) == 0


@pytest.mark.parametrize(
    ("script", "seconds"),
    [((f">{ORDER}", "ok"), 60), ((5, f">{QUESTION}", 3, DONE, 30, TOOL_CALL), 15)],
    ids=["opening order with a receipt", "output after an end"],
)
def test_a_drain_waits_for_the_next_sign_of_what_may_be_an_answer(script: tuple[float | str], seconds: int) -> None:
    pod = Pod()
    Chat(pod).play(*script)
    assert drain_seconds(pod) == seconds


@pytest.mark.parametrize("heartbeat", [HEARTBEAT, '{"clock": 1799121600, "connections": 1234567}'])
def test_a_heartbeat_on_a_compressed_socket_is_no_missed_work(heartbeat: str) -> None:
    pod = Pod()
    chat = Chat(pod, compresses=True)
    chat.play(5, f">{QUESTION}", *TOKENS, 10, heartbeat)
    assert (chat.activity.is_active, pod.early) == (False, 0)


@pytest.mark.parametrize(("has_continued", "seconds"), [(False, 0), (True, 570)])
def test_the_type_that_has_always_ended_answers_ends_the_next_one(has_continued: bool, seconds: int) -> None:
    pod = Pod()
    chat = Chat(pod)
    if has_continued:
        chat.play(5, f">{QUESTION}", 2, ANSWER, 20, TOOL_CALL)
    chat.play(*(5, f">{QUESTION}", 2, TOOL_CALL, 20, ANSWER) * (ENDINGS_TO_LEARN + 1), 2)
    assert drain_seconds(pod) == seconds
    chat.play(f">{QUESTION}", 2, TOOL_CALL)
    assert drain_seconds(pod) == 570


def test_a_live_feed_leaves_the_agent_time_for_its_shutdown() -> None:
    pod = Pod()
    Chat(pod).play(5, *TOKENS)
    limits = DrainLimits(90)
    outlooks = list(pod.work.outlooks())
    waits = [any(limits.waits_for(each, pod.now - seconds, pod.now) for each in outlooks) for seconds in (59, 60)]
    assert waits == [True, False]


def test_the_memory_for_compressed_sockets_is_bounded_and_an_unread_answer_is_awaited() -> None:
    pod = Pod()
    chats = [Chat(pod, compresses=True) for _ in range(300)]
    assert pod.work.inflater_bytes() == 20 * 2**20
    chats[-1].play(5, f">{QUESTION}", 2, DONE)
    assert drain_seconds(pod) == 570


@pytest.mark.parametrize(
    ("target", "events", "seconds"),
    [
        ("/chat", [(0.5, "one"), (0.5, "two"), (0.5, "three"), (0.5, "four")], 570),
        ("/chat?q=Where+is+my+order", [], 570),
        ("/chat?q=Where+is+my+order", [(5, "Here"), (0, "[DONE]")], 2),
        ("/chat?q=hello", [], 60),
        ("/stream/7f3a9c12e4", [(0, "thinking")], 60),
        ("/steps", [(5, "searching")], 60),
        ("/events", [(20, "Ann"), (20, "Bob"), (20, "Cem"), (20, "Dev")], 15),
        ("/progress/a17", [(5, f'{{"progress": {percent}}}') for percent in range(20)], 60),
        ("/events?token=a", [(30, f'{{"type": "ping", "time": {second}}}') for second in range(5)], 0),
        ("/clock", [(0, '{"time": 1}'), (10, '{"time": 11}'), (10, '{"time": 21}')], 0),
        ("/events?token=a", [(0, "connected"), (60, "ping")], 0),
    ],
)
def test_a_drain_waits_for_a_stream_that_is_an_answer(
    target: str, events: list[tuple[float, str]], seconds: int
) -> None:
    pod = Pod()
    stream = pod.open(target, kind=SSE)
    for pause_seconds, data in events:
        pod.now += pause_seconds
        stream.read(f"data: {data}\n\n".encode())
    assert drain_seconds(pod) == seconds


@pytest.mark.parametrize(("grace_seconds", "seconds"), [(600, 570), (3600, 570), (120, 90), (30, 20), (None, 60)])
def test_the_wait_for_a_job_leaves_time_for_the_shutdown(grace_seconds: float | None, seconds: int) -> None:
    pod = Pod()
    pod.finish(pod.open("/jobs", run=True), 202)
    assert drain_seconds(pod, grace_seconds) == seconds


@pytest.mark.parametrize(
    ("body", "response_seconds", "seconds"),
    [
        ({"id": "a17", "status": "queued"}, 0, 570),
        ({"id": "a17", "status": "completed"}, 0, 0),
        ({"id": "a17", "order": {"status": "pending"}}, 0, 0),
        ({"status": "running"}, 0, 0),
        ({"id": "a17", "status": "pending"}, 8, 0),
    ],
)
def test_a_quick_response_with_status_200_can_accept_a_job(body: object, response_seconds: int, seconds: int) -> None:
    pod = Pod()
    request = pod.open("/jobs", run=True)
    pod.now += response_seconds
    pod.finish(request, 200, body)
    assert drain_seconds(pod) == seconds


def test_only_work_that_shows_signs_outlasts_the_cap_of_the_cluster_autoscaler() -> None:
    limits = DrainLimits(3600)
    work = (Outlook(unseen_until=math.inf), Outlook(active_until=math.inf), OPEN)
    waits = [[limits.waits_for(each, 0, now) for each in work] for now in (569, 570, 3570)]
    assert waits == [[True, True, True], [False, True, True], [False, False, True]]


@pytest.mark.parametrize(("job_seconds", "seconds"), [(10, 5), (200, 195), (2000, 570)])
def test_a_stated_duration_bounds_the_wait_for_a_job(job_seconds: int, seconds: int) -> None:
    pod = Pod(job_seconds)
    pod.finish(pod.open("/jobs", run=True), 202)
    pod.now += 5
    assert drain_seconds(pod) == seconds


@pytest.mark.parametrize(
    ("target", "seconds"),
    [
        ("/jobs/a17", 15),
        ("/jobs/a17/status?t=1", 15),
        ("/poll?id=a17", 15),
        ("/jobs/a17/logs", 570),
        ("/users/u1", 570),
    ],
)
def test_only_a_poll_of_the_job_itself_shows_its_end(target: str, seconds: int) -> None:
    pod = Pod()
    for name in ("a17", "b17"):
        pod.finish(pod.open("/jobs", run=True), 202, {"job_id": name, "user_id": "u1"})
    pod.finish(pod.open(target), body={"status": "done"})
    pod.finish(pod.open("/jobs/b17"), body={"status": "done"})
    assert drain_seconds(pod) == seconds


@pytest.mark.parametrize(
    ("body", "has_ended"),
    [
        ({"state": "FAILURE"}, True),
        ({"status": "success", "data": {"status": "completed"}}, True),
        ({"status": "success", "data": {"status": "running"}}, False),
        ({"status": "success", "job_status": "queued"}, False),
        ({"status": "success", "data": {"progress": 40}}, None),
        ({"status": "searching"}, None),
        (["done"], None),
    ],
)
def test_the_state_of_a_polled_job(body: object, has_ended: bool | None) -> None:
    assert jobs.poll_shows_end(json.dumps(body).encode()) is has_ended


def test_a_canceled_run_of_langgraph_delays_no_drain() -> None:
    pod = Pod()
    created = {"run_id": "r1", "assistant_id": "agent", "status": "pending"}
    pod.finish(pod.open("/threads/t1/runs", run=True), 200, created)
    pod.finish(pod.open("/threads/t1/runs/r1/cancel"), 204)
    assert drain_seconds(pod) == 0


def test_a_provider_call_without_a_request_shows_a_job_and_renews_it() -> None:
    pod = Pod()
    for _ in range(3):
        pod.now += 400
        with pod.work.provider_call():
            pass
    assert pod.after(20) == 0
    assert drain_seconds(pod) == 570


def test_a_run_whose_client_has_given_up_delays_a_drain_only_briefly() -> None:
    pod = Pod()
    pod.leave(pod.open("/run", run=True))
    with pod.work.provider_call():
        pass
    assert drain_seconds(pod) == 60


@pytest.mark.parametrize("variable", [GRACE_VARIABLE, JOB_VARIABLE])
def test_a_malformed_duration_stops_the_gate_with_the_remedy(
    variable: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.setenv(variable, "10m")
    monkeypatch.setattr(command, "TERMINATION_LOG", str(tmp_path / "absent"))
    with patch.multiple(command, gc=DEFAULT, logging=DEFAULT), pytest.raises(SystemExit, match="2"):
        command.gate([])
    assert f"{variable}: '10m' is not a whole number of seconds. Use one such as 600." in capsys.readouterr().err
