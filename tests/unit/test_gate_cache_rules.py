"""Which calls the response cache accepts, which of them are identical, and which responses it stores."""

from __future__ import annotations

import json
import math
import random
from typing import Any

import pytest
from multidict import CIMultiDict

from agentscaler.gate.egress.body import BufferPool
from agentscaler.gate.egress.cache import shared
from agentscaler.gate.egress.cache.completeness import is_complete
from agentscaler.gate.egress.cache.json_members import members
from agentscaler.gate.egress.cache.request import Directives, Scope, cache_key, is_cacheable
from agentscaler_runtime.target import Operation

COLD = {"temperature": 0}


@pytest.mark.parametrize(
    ("body", "deterministic", "cacheable"),
    [
        (COLD, True, True),
        ({"temperature": 0.0, "tools": [], "functions": None, "background": False, "stream": True}, True, True),
        ({"generationConfig": COLD}, True, True),
        ({"options": COLD, "prompt": "text"}, True, True),
        ({**COLD, "messages": [{"content": '"tools": [1]', "tools": [1]}]}, True, True),
        ({}, False, True),
        ({"temperature": 0.01}, False, True),
        ({"temperature": None}, False, True),
        ({"temperature": "0"}, False, True),
        ({"metadata": COLD, "input": '"temperature": 0,'}, False, True),
        ({**COLD, "generationConfig": {"temperature": 1}}, False, True),
        ({**COLD, "tools": [{}]}, False, True),
        ({**COLD, "mcp_servers": [{}]}, False, True),
        ({**COLD, "web_search_options": {}}, False, True),
        ({**COLD, "prompt": {"id": "pmpt_1"}}, False, True),
        ({**COLD, "background": True}, False, False),
        ({**COLD, "conversation": "conv_1"}, False, False),
        ([COLD], False, False),
    ],
)
@pytest.mark.parametrize("indent", [None, 2])
def test_cacheable_generation(body: Any, deterministic: bool, cacheable: bool, indent: int | None) -> None:
    content = json.dumps(body, indent=indent).encode()
    assert is_cacheable(Operation.GENERATION, content, Scope.DETERMINISTIC) is deterministic
    assert is_cacheable(Operation.GENERATION, content, Scope.ALL) is cacheable


@pytest.mark.parametrize("body", [b"", b"\xff", b'{"temperature":0,', rb'{"temperature":0,"tool\u0073":[1]}'])
def test_unreadable_generation_is_not_cached(body: bytes) -> None:
    assert not is_cacheable(Operation.GENERATION, body, Scope.DETERMINISTIC)


def test_embeddings_are_cached_and_other_operations_never() -> None:
    assert is_cacheable(Operation.EMBEDDING, b'{"input":"a"}', Scope.DETERMINISTIC)
    assert not is_cacheable(Operation.OTHER, json.dumps(COLD).encode(), Scope.ALL)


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
        found = members(text.encode(), {b"a", b"b", b"c"})
        assert found is not None
        assert found[1] == len(text)
        assert {name.decode(): json.JSONDecoder().raw_decode(text, at)[0] for name, at in found[0].items()} == document
        assert not is_complete("application/json", text.encode()[: rng.randrange(len(text))], ended=True)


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
    ("body", "complete"),
    [
        ('{"choices":[{"message":{"error":1},"finish_reason":"length"}]}\n', True),
        ('{"status":"completed","error":null}', True),
        ('{"status":"incomplete"}', False),
        ('{"error":{"message":"overloaded"}}', False),
        ('{"choices":[{"finish_reason":"error"}]}', False),
        ('{"done":false}\n{"done":false}\n', False),
        ("<html>", False),
    ],
)
def test_complete_json(body: str, complete: bool) -> None:
    assert is_complete("application/json", body.encode(), ended=True) is complete
    assert not is_complete("application/json", body.encode(), ended=False)


@pytest.mark.parametrize(
    ("events", "before_the_end", "at_the_end"),
    [
        (['{"text":"an \\"error\\""}', "[DONE]"], True, True),
        (['{"type":"message_start"}', '{"type":"message_stop"}'], True, True),
        (['{"type":"response.completed","response":{"error":null}}'], True, True),
        (['{"candidates":[{"finishReason":"STOP"}]}'], False, True),
        (['{"choices":[{"finish_reason":null}]}'], False, False),
        (['{"text":"data: [DONE] \\"type\\":\\"message_stop\\""}'], False, False),
        (["{}", '{"error":{"message":"overloaded"}}', "[DONE]"], False, False),
        (['{"type":"response.failed","response":{}}', "[DONE]"], False, False),
        (['{"type":"response.incomplete"}', "[DONE]"], False, False),
        ([], False, False),
    ],
)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_complete_stream(events: list[str], before_the_end: bool, at_the_end: bool, newline: str) -> None:
    body = "".join(f"data: {each}{newline * 2}" for each in events).encode()
    assert is_complete("text/event-stream; charset=utf-8", body, ended=False) is before_the_end
    assert is_complete("text/event-stream", body, ended=True) is at_the_end
    assert not is_complete("text/event-stream", body + b"data: {", ended=True)


def test_no_reader_joins_a_call_that_has_been_silent_for_too_long(monkeypatch: pytest.MonkeyPatch) -> None:
    response = shared.SharedResponse(BufferPool(1))
    joinable_at_first = response.joinable
    monkeypatch.setattr(shared, "MAX_SILENCE_SECONDS", 0.0)
    assert (joinable_at_first, response.joinable) == (True, False)
