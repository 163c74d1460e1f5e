"""Which calls the response cache accepts, which of them are identical, and which responses it stores."""

from __future__ import annotations

import json
import math
import random
from email.utils import formatdate
from typing import Any

import pytest
from multidict import CIMultiDict

from agentscaler_gate.egress.body import BufferPool
from agentscaler_gate.egress.cache import shared
from agentscaler_gate.egress.cache.answer import judge_embeddings, judge_generation
from agentscaler_gate.egress.cache.directives import Directives, Freshness
from agentscaler_gate.egress.cache.entry import RETRY_SECONDS, SETTLED_ANSWERS, Entry
from agentscaler_gate.egress.cache.json_members import members
from agentscaler_gate.egress.cache.request import Scope, asks_for_json, cache_key, objection
from agentscaler_gate.egress.cache.skipped import Skipped
from agentscaler_runtime.target import Target

COLD = {"temperature": 0}
CHAT = "/v1/chat/completions"


def objection_to(body, scope=Scope.DETERMINISTIC, path=CHAT, indent=None):
    content = body if isinstance(body, bytes) else json.dumps(body, indent=indent).encode()
    return objection(Target.of("POST", path, {}, content), path, content, scope)


def with_part(**part):
    return {**COLD, "messages": [{"role": "user", "content": [part]}]}


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (COLD, None),
        ({"temperature": 0.0, "tools": [], "functions": None, "background": False, "stream": True}, None),
        ({"generationConfig": COLD}, None),
        ({"options": COLD, "prompt": "text"}, None),
        ({**COLD, "messages": [{"content": '"tools": [1], "url": "https://a.example"', "tools": [1]}]}, None),
        ({**COLD, "store": False, "unknown": None}, None),
        (with_part(image_url={"url": "data:image/png;base64,AA"}), None),
        (
            {**COLD, "response_format": {"$schema": "https://a.example", "properties": {"url": {"type": "string"}}}},
            None,
        ),
        ({}, "sampling"),
        ({"temperature": 0.01}, "sampling"),
        ({"temperature": None}, "sampling"),
        ({"temperature": "0"}, "sampling"),
        ({"metadata": COLD, "input": '"temperature": 0,'}, "sampling"),
        ({**COLD, "generationConfig": {"temperature": 1}}, "sampling"),
        ({**COLD, "tools": [{"type": "function"}, {"name": "a"}, {"functionDeclarations": []}]}, "sampling"),
        ({**COLD, "tools": [{"type": "web_search"}]}, "external"),
        ({**COLD, "tools": [{"type": "web_search_20250305", "name": "web_search"}]}, "external"),
        ({**COLD, "tools": [{"functionDeclarations": [], "googleSearch": {}}]}, "external"),
        ({**COLD, "prompt": {"id": "pmpt_1"}}, "external"),
        (with_part(image_url={"url": "https://a.example/camera.jpg"}), "external"),
        (with_part(image_url="https://a.example/camera.jpg"), "external"),
        (with_part(fileData={"fileUri": "gs://a/b"}), "external"),
        (with_part(file={"file_id": "file-1"}), "external"),
        ({**COLD, "model": "openai/gpt-4o:online"}, "external"),
        ({**COLD, "model": "sonar"}, "external"),
        ({**COLD, "mcp_servers": [{}]}, "member"),
        ({**COLD, "web_search_options": {}}, "member"),
        ({**COLD, "background": True}, "member"),
        ({**COLD, "conversation": "conv_1"}, "member"),
        ({**COLD, "conversation_id": "1"}, "member"),
        ({**COLD, "previous_response_id": "resp_1"}, "member"),
        ({**COLD, "invented_next_year": False}, "member"),
        ([COLD], "member"),
        ({**COLD, "store": True}, "state"),
    ],
)
@pytest.mark.parametrize("indent", [None, 2])
def test_cacheable_generation(body, expected, indent):
    assert objection_to(body, indent=indent) == expected
    assert objection_to(body, Scope.ALL, indent=indent) == (None if expected == "sampling" else expected)


def test_responses_are_stored_at_the_provider_unless_the_call_declines():
    assert objection_to(COLD, path="/v1/responses") == "state"
    assert objection_to({**COLD, "store": False}, path="/v1/responses") is None


@pytest.mark.parametrize(
    "body",
    [b"", b"\xff", b'{"temperature":0,', rb'{"temperature":0,"tool\u0073":[1]}', b'{"store":true,"store":null}'],
)
def test_unreadable_generation_is_not_cached(body: bytes) -> None:
    assert objection_to(body, Scope.ALL) == "member"


def test_embeddings_are_cached_and_other_operations_never() -> None:
    assert objection_to({"input": "a"}, path="/v1/embeddings") is None
    assert objection_to({"input": "a", "index": "b"}, path="/v1/embeddings") == "member"
    assert objection_to(COLD, Scope.ALL, "/v1/batches") == "operation"


def test_member_lookup_agrees_with_a_parser_and_survives_damage() -> None:
    rng = random.Random(1)

    def value(depth: int) -> Any:
        kind = rng.randrange(5 if depth else 3)
        if kind < 3:
            return ("".join(rng.choices('ab"\\{}[]:, é', k=rng.randrange(6))), rng.randrange(3), None)[kind]
        return [value(depth - 1) for _ in range(rng.randrange(3))] if kind == 3 else mapping(depth - 1)

    def mapping(depth: int) -> dict[str, Any]:
        return {name: value(depth) for name in rng.sample("abc", rng.randrange(4))}

    for _ in range(2000):
        document = mapping(3)
        text = json.dumps(document)
        found = members(text.encode())
        assert found is not None
        assert found[1] == len(text)
        assert {name.decode(): json.JSONDecoder().raw_decode(text, at)[0] for name, at in found[0].items()} == document
        assert members(text.encode()[: rng.randrange(len(text))]) is None
        assert judge_generation("application/json", text.encode(), ended=True) == "unfinished"


def test_key_covers_everything_but_per_request_headers() -> None:
    def key(provider: str = "a", url: str = "/b", body: bytes = b"{}", **headers: str) -> bytes:
        return cache_key(provider, url, {name.replace("_", "-"): text for name, text in headers.items()}, body)

    assert key(Authorization="1", X_Stainless_Retry_Count="1", traceparent="2", User_Agent="3") == key(
        authorization="1"
    )
    names = ("Authorization", "x_api_key", "Ocp_Apim_Subscription_Key", "Cookie", "anthropic_beta", "OpenAI_Project")
    others = [key("c", "/b", b"{}", **{name: text}) for name in names for text in "12"]
    keys = [key(), key("c"), key(url="/b?key=1"), key(url="/b?key=2"), key(body=b"{ }"), *others]
    assert len(set(keys)) == len(keys)


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ([], (False, math.inf)),
        ([("cache-control", "No-Cache")], (False, 0)),
        ([("Pragma", "no-cache")], (False, 0)),
        ([("Cache-Control", "private, max-age=5"), ("Cache-Control", "no-store")], (True, 5)),
        ([("Cache-Control", "max-age=soon")], (False, 0)),
    ],
)
def test_cache_control(headers: list[tuple[str, str]], expected: tuple[bool, float]) -> None:
    assert Directives.of(CIMultiDict(headers)) == Directives(*expected)


@pytest.mark.parametrize(
    ("headers", "age", "lifetime"),
    [
        ({}, 0, math.inf),
        ({"Cache-Control": "no-cache", "Vary": "Origin, Accept-Encoding"}, 0, math.inf),
        ({"Age": "500", "Cache-Control": "max-age=60, s-maxage=600"}, 500, 600),
        ({"Cache-Control": "private"}, 0, 0),
        ({"Cache-Control": "No-Store"}, 0, 0),
        ({"Cache-Control": "max-age=0"}, 0, 0),
        ({"Cache-Control": "max-age=soon"}, 0, 0),
        ({"Vary": "*"}, 0, 0),
        ({"Vary": "Origin, User-Agent"}, 0, 0),
        ({"Date": formatdate(900, usegmt=True), "Expires": formatdate(1200, usegmt=True)}, 100, 300),
        ({"Expires": "0"}, 0, -1000),
    ],
)
def test_freshness(monkeypatch, headers, age, lifetime):
    monkeypatch.setattr("time.time", lambda: 1000.0)
    assert Freshness.of(CIMultiDict(headers)) == Freshness(age, lifetime)


def chat(reason="stop", **message):
    return {"choices": [{"index": 0, "message": message, "finish_reason": reason}]}


def anthropic(reason, *blocks):
    return {"type": "message", "content": list(blocks), "stop_reason": reason}


def google(reason, *parts, **more):
    return {"candidates": [{"content": {"parts": list(parts)}, "finishReason": reason, **more}]}


def responses(status, *items):
    return {"object": "response", "status": status, "error": None, "text": {"format": {}}, "output": list(items)}


TEXT = {"type": "text", "text": "yes"}
OUTPUT = {"type": "message", "status": "completed", "content": [{"type": "output_text", "text": "yes"}]}
REASONING = {"type": "reasoning", "content": [{"type": "reasoning_text", "text": "hm"}]}


def reason_of(verdict):
    return verdict if isinstance(verdict, Skipped) else None


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (chat(content="yes", annotations=[]), None),
        (chat("tool_calls", tool_calls=[{"type": "function", "function": {"name": "a", "arguments": ""}}]), None),
        ({"choices": [{"text": "yes", "finish_reason": "stop", "stop_reason": 128009}]}, None),
        (anthropic("end_turn", {"type": "thinking", "thinking": "hm"}, TEXT), None),
        (anthropic("tool_use", {"type": "tool_use", "name": "a", "input": {}}), None),
        (google("STOP", {"text": "yes"}), None),
        (google("STOP", {"functionCall": {"name": "a"}}), None),
        (responses("completed", REASONING, OUTPUT), None),
        ({"text": "yes", "finish_reason": "COMPLETE"}, None),
        ({"message": {"content": [TEXT]}, "finish_reason": "COMPLETE"}, None),
        ({"response": "yes", "done": True, "done_reason": "stop"}, None),
        (chat(content=""), "empty"),
        (chat(content=" \n", reasoning_content="hm"), "empty"),
        (chat(content=None, refusal="No."), "empty"),
        (anthropic("end_turn"), "empty"),
        (anthropic("end_turn", {"type": "thinking", "thinking": "hm"}), "empty"),
        (google("STOP", {"text": "hm", "thought": True}), "empty"),
        (responses("completed", REASONING), "empty"),
        ({"choices": [*chat(content="yes")["choices"], {"index": 1, "finish_reason": "stop"}]}, "empty"),
        ({"choices": []}, "unfinished"),
        ({"choices": None, "base_resp": {"status_code": 1002}}, "unfinished"),
        ({"choices": [None]}, "unfinished"),
        *((chat(each, content="ye"), "unfinished") for each in ("length", "content_filter", "error", "new", None)),
        *((anthropic(each, TEXT), "unfinished") for each in ("max_tokens", "refusal", "pause_turn")),
        *((google(each, {"text": "ye"}), "unfinished") for each in ("RECITATION", "MALFORMED_FUNCTION_CALL")),
        (responses("incomplete", OUTPUT), "unfinished"),
        ({**chat(content="yes"), "error": {"message": "overloaded"}}, "unfinished"),
        ([chat(content="yes")], "unfinished"),
        ({**chat(content="yes"), "citations": ["https://a.example"]}, "external"),
        (chat(content="yes", annotations=[{"type": "url_citation"}]), "external"),
        (anthropic("end_turn", {"type": "server_tool_use"}, TEXT), "external"),
        (google("STOP", {"text": "yes"}, groundingMetadata={"webSearchQueries": ["a"]}), "external"),
        (responses("completed", {"type": "web_search_call"}, OUTPUT), "external"),
    ],
)
def test_generated_json(document, expected):
    body = json.dumps(document).encode()
    assert reason_of(judge_generation("application/json", body, ended=True)) == expected
    assert reason_of(judge_generation("application/json", body, ended=False)) is not None
    assert reason_of(judge_generation("application/json", body + b"\n" + body, ended=True)) == "unfinished"


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (chat(content='{"a": 1}'), None),
        (chat("tool_calls", tool_calls=[{"function": {"name": "a", "arguments": "{}"}}]), None),
        (chat(content='Sure! {"a": 1}'), "unfinished"),
        (google("STOP", {"text": "```json\n{}\n```"}), "unfinished"),
    ],
)
def test_json_mode_stores_only_json(document, expected):
    body = json.dumps(document).encode()
    assert reason_of(judge_generation("application/json", body, ended=True, is_json=True)) == expected


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({"response_format": {"type": "json_object"}}, True),
        ({"text": {"format": {"type": "json_schema"}}}, True),
        ({"generationConfig": {"responseMimeType": "application/json"}}, True),
        ({"format": "json"}, True),
        ({"format": {"type": "object", "properties": {}}}, True),
        ({"text": {"format": {"type": "text"}}, "input": '"type": "json_object"'}, False),
    ],
)
def test_requests_for_json(members, expected):
    assert asks_for_json(json.dumps(members).encode()) == expected


def test_the_hash_covers_the_content_and_no_id():
    def verdict(number, arguments):
        call = {"id": f"call_{number}", "function": {"name": "a", "arguments": arguments}}
        body = json.dumps({"id": number, **chat("tool_calls", tool_calls=[call])})
        return judge_generation("application/json", body.encode(), ended=True)

    assert verdict(1, "{}") == verdict(2, "{}") != verdict(1, '{"b":1}')


def chunk(reason=None, **delta):
    return {"choices": [{"index": 0, "delta": delta, "finish_reason": reason}]}


ANTHROPIC_STREAM = [
    {"type": "message_start", "message": anthropic(None)},
    {"type": "ping"},
    {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
    {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "yes"}},
    {"type": "message_delta", "delta": {"stop_reason": "end_turn"}},
    {"type": "message_stop"},
]


@pytest.mark.parametrize(
    ("events", "before_the_end", "at_the_end"),
    [
        ([chunk(content='an "error"'), chunk("stop"), {"choices": [], "usage": {}}, "[DONE]"], None, None),
        (ANTHROPIC_STREAM, None, None),
        ([*ANTHROPIC_STREAM[:3], *ANTHROPIC_STREAM[4:]], "empty", "empty"),
        (
            [{"type": "response.created"}, {"type": "response.completed", "response": responses("completed", OUTPUT)}],
            None,
            None,
        ),
        ([google(None, {"text": "y"}), google("STOP", {"text": ""})], "unfinished", None),
        ([chunk(content="ye"), "[DONE]"], "unfinished", "unfinished"),
        ([chunk(content="ye"), chunk("length"), "[DONE]"], "unfinished", "unfinished"),
        ([chunk("stop", content="ye"), {"error": {"message": "overloaded"}}, "[DONE]"], "unfinished", "unfinished"),
        ([{"type": "response.failed", "response": responses("failed", OUTPUT)}, "[DONE]"], "unfinished", "unfinished"),
        ([], "unfinished", "unfinished"),
    ],
)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_generated_stream(events, before_the_end, at_the_end, newline):
    texts = (each if isinstance(each, str) else json.dumps(each) for each in events)
    body = "".join(f": ping{newline * 2}data: {each}{newline * 2}" for each in texts).encode()
    assert reason_of(judge_generation("text/event-stream; charset=utf-8", body, ended=False)) == before_the_end
    assert reason_of(judge_generation("text/event-stream", body, ended=True)) == at_the_end
    assert reason_of(judge_generation("text/event-stream", body + b"data: {", ended=True)) == "unfinished"


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        ({"data": [{"object": "embedding", "embedding": [-0.1]}], "error": None}, None),
        ({"data": [{"embedding": "AAAA"}]}, None),
        ({"embeddings": [{"values": [0.1]}]}, None),
        ({"embeddings": {"float": [[0.1]]}}, None),
        ({"embeddings": [[0.1]]}, None),
        ({"data": []}, "empty"),
        ({"data": [{"embedding": [0.1]}, {"embedding": []}]}, "empty"),
        ({"data": [{"embedding": [0.1]}], "error": {}}, "unfinished"),
    ],
)
def test_embeddings(document, expected):
    assert judge_embeddings(json.dumps(document).encode(), ended=True) == expected
    assert judge_embeddings(json.dumps(document).encode(), ended=False) == "unfinished"


@pytest.mark.parametrize(
    ("content", "equal_answers", "seconds", "new_run", "retried"),
    [
        (b"a", 1, RETRY_SECONDS - 1, False, True),
        (b"a", SETTLED_ANSWERS - 1, 0, False, True),
        (b"a", 1, RETRY_SECONDS, False, False),
        (b"a", 1, 0, True, False),
        (b"a", SETTLED_ANSWERS, 0, False, False),
        (None, 1, 0, False, False),
    ],
)
def test_a_repeated_call_may_be_a_retry(content, equal_answers, seconds, new_run, retried):
    entry = Entry((), (), {}, 0.0, math.inf, 100.0, content, equal_answers)
    assert entry.may_be_retried(100.0 + seconds, lambda _: new_run) is retried


def test_no_reader_joins_a_call_that_has_been_silent_for_too_long(monkeypatch: pytest.MonkeyPatch) -> None:
    response = shared.SharedResponse(BufferPool(1))
    joinable_at_first = response.joinable
    monkeypatch.setattr(shared, "MAX_SILENCE_SECONDS", 0.0)
    assert (joinable_at_first, response.joinable) == (True, False)
