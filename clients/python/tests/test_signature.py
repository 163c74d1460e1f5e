"""Requests differ in kind by their operation, and not by their data."""

import json
import random

import pytest

from agentscaler_runtime import Runs
from agentscaler_runtime.json_rpc import PREFIX_BYTES
from agentscaler_runtime.signature import Signature, of_request, route_of


def signature(request: object) -> Signature:
    """Return the signature of a URL, or of a JSON body."""
    url, body = (request, b"") if isinstance(request, str) else ("/", json.dumps(request).encode())
    path, _, query = url.partition("?")
    return of_request("POST", route_of(path), query, {}.get, body)


def call(method: str = "tools/call", **params: object) -> object:
    return {"jsonrpc": "2.0", "id": random.random(), "method": method, "params": params}


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("/chat/c1", "/chat/c1/stop"),
        ("/jobs/7:run", "/jobs/7:cancel"),
        ("/chat?action=send", "/chat?action=stop"),
        ({"session": "a", "prompt": "Hi"}, {"session": "a", "approved": True}),
        ({"type": "threads.create"}, {"type": "threads.list"}),
        ({"input": "Hi", "background": False}, {"input": "Hi", "background": True}),
        ({"query": "mutation { ask }"}, {"query": "mutation { rename }"}),
        (call(arguments={"name": "x"}, name="research"), call(arguments={"name": "x"}, name="lookup")),
        (call(name="research", arguments="x" * PREFIX_BYTES), call(name="save", arguments="x" * PREFIX_BYTES)),
        (call(name="book"), call(name="book", requestState="s")),
        (call("SendMessage", configuration={}), call("SendMessage", configuration={"returnImmediately": True})),
    ],
)
def test_another_operation_is_another_kind(one: object, other: object) -> None:
    assert signature(one).key != signature(other).key


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("/chat/c1?user=a", "/chat/team:9f?user=b"),
        ({"name": "a", "input": [{"type": "text"}]}, {"input": [{"type": "image"}], "name": "b"}),
        ({"messages": []}, {"messages": [], "temperature": 0, "stream": True}),
        ({"query": "subscription prices?"}, {"query": "What is {x}?"}),
        (call(name="lookup", arguments={"name": "a"}), call(name="lookup", arguments={"id": 1})),
    ],
)
def test_other_data_is_the_same_kind(one: object, other: object) -> None:
    assert signature(one) == signature(other)


def test_server_actions_differ_by_their_header() -> None:
    assert len({of_request("POST", "/", "", {"next-action": each}.get, b"") for each in "ab"}) == 2


def test_a_listed_path_is_measured_only_for_named_operations() -> None:
    subscription = {"query": "subscription Inbox($id: ID!) { inbox(id: $id) }"}
    requests = [signature(each) for each in ({"type": "text", "prompt": "Hi"}, subscription, call(name="lookup"))]
    assert [each.can_idle for each in requests] == [False, True, False]
    assert [Runs(paths=("/*", "/")).measures("/", each) for each in requests] == [False, False, True]
    assert [each.has_prompt for each in requests] == [True, False, False]
    assert all(Runs().measures("/", each) for each in requests)


@pytest.mark.parametrize(
    "body", [b"[1]", b'{"method":{},"type":[]}', b'{"method":"m","params":{"name":[]}}', b'{"a":' * 9000, b'{"\xff']
)
def test_an_odd_body_has_a_signature(body: bytes) -> None:
    assert not of_request("POST", "/", "%zz&=", {}.get, body).can_idle
