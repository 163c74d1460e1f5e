"""The API client, against a server with scripted responses."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from kubernetes import client

from agentscaler.kube.client.api import APPLY, MAX_LIST_BYTES, KubeApi, reads_within
from agentscaler.kube.client.errors import (
    Conflict,
    Forbidden,
    Gone,
    Invalid,
    KubeError,
    NotFound,
    Refused,
    Throttled,
    TooLarge,
    Unauthorized,
    Unavailable,
    problem_of,
)
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS, PODS, access
from agentscaler.kube.client.token_bucket import TokenBucket
from agentscaler.tasks import slots
from tests.support.kube.lease_world import until

Responder = Callable[[web.Request], web.StreamResponse]


@dataclass
class Server:
    """A fake API server that returns scripted responses and records the requests."""

    answer: Responder = lambda _: web.json_response({})
    asked: list[tuple[str, str, dict[str, str], str, Any]] = field(default_factory=list)
    hang: asyncio.Event | None = None
    """If it is given, responses wait for this event."""

    async def handle(self, request: web.Request) -> web.StreamResponse:
        text = await request.text()
        content_type = request.headers.get("Content-Type", "")
        body = json.loads(text) if text else None
        self.asked.append((request.method, request.path, dict(request.query), content_type, body))
        if self.hang is not None:
            await self.hang.wait()
        return self.answer(request)


@asynccontextmanager
async def serving(**limits: Any) -> AsyncIterator[tuple[Server, KubeApi]]:
    server = Server()
    app = web.Application()
    app.router.add_route("*", "/{tail:.*}", server.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    host, port = runner.addresses[0][:2]
    api = KubeApi(client.Configuration(host=f"http://{host}:{port}"), **limits)
    try:
        yield server, api
    finally:
        if server.hang is not None:
            server.hang.set()
        await asyncio.to_thread(api.close)
        await runner.cleanup()


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds for which the client pauses before each retry. The pauses take no real time."""
    recorded: list[float] = []

    async def sleep(seconds: float) -> None:
        recorded.append(seconds)

    monkeypatch.setattr("agentscaler.kube.client.api.asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    return recorded


def status(code: int, message: str = "no", reason: str = "", headers: Any = None, **details: Any) -> Responder:
    body = {"kind": "Status", "status": "Failure", "message": message, "reason": reason, "details": details}
    return lambda _: web.json_response(body, status=code, headers=headers)


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        (400, Invalid),
        (401, Unauthorized),
        (403, Forbidden),
        (404, NotFound),
        (409, Conflict),
        (410, Gone),
        (418, KubeError),
        (422, Invalid),
        (429, Throttled),
        (500, Unavailable),
        (503, Unavailable),
        (504, Unavailable),
    ],
)
async def test_each_status_is_an_error_of_its_own(code: int, kind: type[KubeError]) -> None:
    async with serving() as (server, api):
        server.answer = status(code, headers={"Retry-After": "0"})
        with pytest.raises(KubeError) as raised:
            await api.get(DEPLOYMENTS.path("agents", "x"))
        assert (type(raised.value), raised.value.status) == (kind, code)
        asked = 3 if kind in {Throttled, Unavailable} else 1
        assert len(server.asked) == asked, "only transient errors are retried"
        assert api.failures == {kind.__name__: asked}


def failing(*answers: Responder) -> Responder:
    """Return a handler that sends these responses in order, and then succeeds."""
    left = iter(answers)

    def answer(request: web.Request) -> web.StreamResponse:
        failed = next(left, None)
        return failed(request) if failed else web.json_response({"items": [{"n": 1}], "metadata": {}})

    return answer


async def test_read_honors_retry_after_and_is_retried_twice(pauses: list[float]) -> None:
    async with serving() as (server, api):
        server.answer = failing(status(429, headers={"Retry-After": "3"}), lambda _: web.Response(text='{"items": [{'))
        assert await api.list(PODS.path("a")) == [{"n": 1}]
        assert (pauses[0] >= 3, len(server.asked)) == (True, 3)


async def test_read_does_not_wait_for_a_retry_that_would_miss_the_deadline(pauses: list[float]) -> None:
    async with serving() as (server, api):
        server.answer = failing(status(503, headers={"Retry-After": "600"}))
        with reads_within(300), pytest.raises(Unavailable):
            await api.list(PODS.path("a"))
        assert (pauses, len(server.asked)) == ([], 1)


async def test_reads_share_one_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    # With these limits, only the shared deadline can end a read.
    monkeypatch.setattr("agentscaler.kube.client.api._READ_SECONDS", 3600)
    async with serving(timeout_seconds=(3600, 3600)) as (server, api), asyncio.timeout(60):
        server.answer = failing()
        server.hang = asyncio.Event()
        began = time.monotonic()
        with reads_within(0.5):
            late = await asyncio.gather(*(api.list(PODS.path(each)) for each in "abc"), return_exceptions=True)
            assert time.monotonic() - began > 0.4
            sent = api.requests.total()
            late += await asyncio.gather(api.list(PODS.path("d")), return_exceptions=True)
        assert api.requests.total() == sent, "a read that starts after the deadline sends no request"
        assert [str(error) for error in late] == [
            f"cannot list pods in namespace {each}: the request timed out" for each in "abcd"
        ]
        server.hang.set()
        assert await api.list(PODS.path("a")) == [{"n": 1}], "outside the block, each read has its own deadline"


@pytest.mark.usefixtures("pauses")
async def test_permanent_api_errors_set_stalled() -> None:
    async with serving() as (server, api):
        path = CONFIG_MAPS.path("a", "one-settings")
        problems = {}
        for code, message in {
            422: 'ConfigMap "one-settings" is invalid: data: Forbidden: field is immutable when `immutable` is set',
            413: "Request entity too large: limit is 3145728",
            405: "the server does not allow this method on the requested resource",
            503: "apiserver not ready",
        }.items():
            server.answer = status(code, message)
            with pytest.raises(KubeError) as raised:
                await api.patch(path, {}, field_manager="m")
            problems[code] = problem_of(raised.value)
        assert {code: problem.stalled for code, problem in problems.items()} == {
            422: True,
            413: True,
            405: True,
            503: False,
        }
        assert problems[422].message == (
            'Cannot patch configmaps in namespace a: ConfigMap "one-settings" is invalid: data: Forbidden: field is '
            "immutable when `immutable` is set. Delete the ConfigMap so that the operator recreates it, then restart "
            "the pods that mount it."
        )
        assert [code for code, problem in problems.items() if "will retry" in problem.message] == [503]


async def test_forbidden_names_the_missing_rule() -> None:
    async with serving() as (server, api):
        server.answer = status(403)
        with pytest.raises(Forbidden) as raised:
            await api.patch(DEPLOYMENTS.path("agents", "x", "scale"), {}, field_manager="m")
        error = raised.value
        assert (error.verb, error.resource, error.namespace) == ("patch", "deployments/scale.apps", "agents")
        assert 'apiGroups ["apps"], resources ["deployments/scale"], verbs ["patch"]' in str(error)
        with pytest.raises(Forbidden, match="list pods in the whole cluster; add this rule to a ClusterRole"):
            await api.list(PODS.path())


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ('pods is forbidden: User "u" cannot list resource "pods" in API group ""', Forbidden),
        ('deployments.apps "x" is forbidden: exceeded quota: small, requested: count/deployments.apps=1', Refused),
        ('events "x" is forbidden: unable to create new content because namespace a is being terminated', Refused),
    ],
)
async def test_quota_and_terminating_namespace_are_not_rbac_errors(message: str, kind: type[KubeError]) -> None:
    async with serving() as (server, api):
        server.answer = status(403, message, "Forbidden")
        with pytest.raises(KubeError) as raised:
            await api.create(DEPLOYMENTS.path("agents"), {}, field_manager="m")
        assert type(raised.value) is kind
        assert ("add this rule to a Role" in str(raised.value)) == (kind is Forbidden)
        assert (message in str(raised.value)) == (kind is Refused)
        assert bool(api.denied) == (kind is Forbidden)
        assert problem_of(raised.value).message.lower() == f"{raised.value}.".lower()


async def test_invalid_names_the_fields() -> None:
    async with serving() as (server, api):
        server.answer = status(422, causes=[{"field": "spec.template", "message": "Required value"}])
        with pytest.raises(Invalid) as raised:
            await api.create(DEPLOYMENTS.path("agents"), {}, field_manager="m")
        assert raised.value.causes == (("spec.template", "Required value"),)


async def test_a_malformed_apply_is_invalid_and_not_an_outage() -> None:
    async with serving() as (server, api):
        server.answer = status(500, "failed to create typed patch object (a/b): .spec.x: field not declared in schema")
        with pytest.raises(Invalid):
            await api.patch(DEPLOYMENTS.path("a", "b"), {}, field_manager="m", content_type=APPLY)
        assert len(server.asked) == 1


async def test_already_exists_differs_from_a_version_conflict() -> None:
    async with serving() as (server, api):
        for reason, exists in (("AlreadyExists", True), ("Conflict", False)):
            server.answer = status(409, reason=reason)
            with pytest.raises(Conflict) as raised:
                await api.create(CONFIG_MAPS.path("agents"), {}, field_manager="m")
            assert raised.value.exists is exists


async def test_slow_response_times_out_and_the_write_is_not_retried() -> None:
    async with serving(timeout_seconds=(60, 0.2)) as (server, api):
        server.hang = asyncio.Event()
        with pytest.raises(Unavailable, match="timed out") as raised:
            await api.patch(DEPLOYMENTS.path("a", "b"), {}, field_manager="m")
        await until(lambda: bool(server.asked), "the request")
        assert (raised.value.status, len(server.asked), api.requests.total()) == (0, 1, 1)


async def test_write_is_not_retried_after_a_server_timeout() -> None:
    async with serving() as (server, api):
        server.answer = status(504, "Timeout: request did not complete within the allotted timeout")
        with pytest.raises(Unavailable):
            await api.patch(DEPLOYMENTS.path("a", "b"), {}, field_manager="m")
        assert len(server.asked) == 1


@pytest.mark.usefixtures("pauses")
async def test_connection_failure_is_unavailable_with_a_stable_message() -> None:
    api = KubeApi(client.Configuration(host="http://127.0.0.1:9"))
    messages = set()
    for _ in range(2):
        with pytest.raises(Unavailable, match=r"cannot get deployments\.apps in namespace a: .*refused") as raised:
            await api.get(DEPLOYMENTS.path("a", "b"))
        messages.add(str(raised.value))
    assert len(messages) == 1
    assert api.failures["Unavailable"] >= 2
    api.close()


@pytest.mark.parametrize("text", ["<html>", "[1]", ""])
@pytest.mark.usefixtures("pauses")
async def test_malformed_response_is_unavailable(text: str) -> None:
    async with serving() as (server, api):
        server.answer = lambda _: web.Response(text=text)
        with pytest.raises(Unavailable, match="the response is not"):
            await api.get("/version")


async def test_throttled_writes_are_retried() -> None:
    async with serving() as (server, api):
        responses = iter((status(429, headers={"Retry-After": "0"}), status(503)))

        def improving(request: web.Request) -> web.StreamResponse:
            response = next(responses, None)
            return response(request) if response else web.json_response({"ok": True})

        server.answer = improving
        assert await api.patch(CONFIG_MAPS.path("a", "b"), {"x": 1}, field_manager="m") == {"ok": True}
        assert [asked[4] for asked in server.asked] == [{"x": 1}] * 3


async def test_burst_of_one_namespace_reserves_few_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    reserved: list[TokenBucket] = []

    async def take(bucket: TokenBucket) -> None:
        reserved.append(bucket)
        await asyncio.Event().wait()

    monkeypatch.setattr(TokenBucket, "take", take)
    async with serving() as (_, api):
        writes = [asyncio.create_task(api.delete(PODS.path(name, "a"))) for name in ["burst"] * 100 + ["other"]]
        for _ in range(10):
            await asyncio.sleep(0)
        for write in writes:
            write.cancel()
        await asyncio.wait(writes)
    assert len(reserved) == 6 + 1


def shed(_: web.Request) -> web.StreamResponse:
    """Respond as the API server's flow control does."""
    return web.Response(status=429, text="Too many requests, please try again later.", headers={"Retry-After": "3600"})


DENIED = status(429, 'admission webhook "limit.example.com" denied the request', retryAfterSeconds=3600)


@pytest.mark.parametrize(
    ("resource", "answers", "congested"),
    [
        ("events", (DENIED, DENIED), ""),
        ("configmaps", (DENIED,), "a"),
        ("configmaps", (DENIED, DENIED), "ab"),
        ("configmaps", (shed,), "a"),
        ("configmaps", (DENIED, shed), "ab"),
        ("configmaps", (shed, shed), "abc"),
    ],
)
async def test_throttled_write_pauses_only_its_namespace_unless_the_server_is_overloaded(
    resource: str, answers: tuple[Responder, ...], congested: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agentscaler.kube.client.api._MAX_RETRY_AFTER_SECONDS", 3600)
    throttled = "ab"[: len(answers)]
    async with serving() as (server, api):
        server.answer = failing(*answers)
        paths = [f"/api/v1/namespaces/{each}/{resource}" for each in throttled]
        writes = [asyncio.create_task(api.create(path, {}, field_manager="m")) for path in paths]
        async with asyncio.timeout(30):
            while api.failures["Throttled"] < len(throttled):  # noqa: ASYNC110 (a counter has no event)
                await asyncio.sleep(0.01)
            assert "".join(filter(api.is_congested, "abc")) == congested
            if "c" not in congested:
                await api.delete(CONFIG_MAPS.path("c", "x"))
        assert api.requests["create", resource] == len(throttled), "no retry comes before Retry-After"
        for write in writes:
            write.cancel()


async def test_paused_namespaces_hold_no_write_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agentscaler.kube.client.api._MAX_RETRY_AFTER_SECONDS", 3600)
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 3600.0)
    async with serving() as (server, api):
        server.answer = lambda request: web.json_response({}) if "/other/" in request.path else DENIED(request)
        writes = [asyncio.create_task(api.delete(CONFIG_MAPS.path(name, "x"))) for name in "abc" * 20]
        await asyncio.sleep(0)
        await asyncio.wait_for(api.delete(CONFIG_MAPS.path("other", "x")), 30)
        await asyncio.wait_for(api.delete(CONFIG_MAPS.path("other", "y")), 30)
        assert not any(write.done() for write in writes)
        for write in writes:
            write.cancel()


@pytest.mark.parametrize("namespaces", [1, 2, 20])
async def test_hanging_writes_leave_room_for_another_namespace(
    namespaces: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 0.0)
    released, handle = asyncio.Event(), Server.handle

    async def hang(server: Server, request: web.Request) -> web.StreamResponse:
        if "/slow-" in request.path:
            await released.wait()
        return await handle(server, request)

    monkeypatch.setattr(Server, "handle", hang)
    async with serving(timeout_seconds=(60, 60)) as (server, api):
        paths = [CONFIG_MAPS.path(f"slow-{number % namespaces}", str(number)) for number in range(40)]
        slow = [asyncio.create_task(api.delete(path)) for path in paths]
        await asyncio.sleep(0)
        try:
            await asyncio.wait_for(api.delete(CONFIG_MAPS.path("other", "a")), 30)
            assert len(server.asked) == 1
            assert (api.is_congested("other"), api.is_congested("slow-0")) == (False, namespaces == 1)
        finally:
            released.set()
            await asyncio.gather(*slow)


async def test_write_retries_are_limited() -> None:
    async with serving() as (server, api):
        server.answer = status(429, headers={"Retry-After": "0"})
        with pytest.raises(Throttled):
            await api.delete(CONFIG_MAPS.path("a", "b"))
        assert len(server.asked) == 3
        server.answer = status(429, headers={"Retry-After": "3600"})
        with pytest.raises(Throttled) as raised:
            await api.delete(CONFIG_MAPS.path("a", "b"))
        assert (raised.value.retry_after_seconds, len(server.asked)) == (3600, 4)


async def test_list_is_paginated_and_restarted_when_it_expires() -> None:
    pages = {
        "": {"items": [{"n": 1}, {"n": 2}], "metadata": {"resourceVersion": "7", "continue": "next"}},
        "next": {"items": [{"n": 3}], "metadata": {"resourceVersion": "7"}},
    }
    async with serving() as (server, api):
        server.answer = lambda request: web.json_response(pages[request.query.get("continue", "")])
        listing = await api.list(PODS.path("a"), limit=2, label_selector="x=y", keep=lambda item: item["n"])
        assert (listing, listing.list_version) == ([1, 2, 3], "7")
        assert [asked[2] for asked in server.asked] == [
            {"limit": "2", "labelSelector": "x=y", "resourceVersion": "0"},
            {"limit": "2", "labelSelector": "x=y", "continue": "next"},
        ]

        whole = {"items": [{"n": 9}], "metadata": {"resourceVersion": "8"}}

        def expiring(request: web.Request) -> web.StreamResponse:
            if "continue" in request.query:
                return status(410)(request)
            return web.json_response(pages[""] if "limit" in request.query else whole)

        server.answer = expiring
        assert await api.list(PODS.path("a")) == [{"n": 9}]


async def test_expired_list_that_is_too_large_for_one_response_is_read_in_pages_again(monkeypatch):
    monkeypatch.setattr("agentscaler.kube.client.api.MAX_LIST_BYTES", 200)
    async with serving() as (server, api):
        first = {"items": [{"n": 1}], "metadata": {"continue": "more"}}
        bodies = (first, None, {"items": [{"n": 1}] * 100}, first, {"items": [{"n": 2}]})
        server.answer = failing(*(status(410) if b is None else lambda _, b=b: web.json_response(b) for b in bodies))
        assert await api.list(PODS.path("a")) == [{"n": 1}, {"n": 2}]


async def test_write_sends_its_options() -> None:
    async with serving() as (server, api):
        path = DEPLOYMENTS.path("a", "b")
        await api.patch(path, {"kind": "Deployment"}, field_manager="m", content_type=APPLY, force=True, strict=True)
        await api.delete(path, uid="u")
        await api.create(DEPLOYMENTS.path("a"), {"x": 1}, field_manager="m")
        assert server.asked[0][2:] == (
            {"fieldManager": "m", "fieldValidation": "Strict", "force": "true"},
            "application/apply-patch+yaml",
            {"kind": "Deployment"},
        )
        assert server.asked[1][4]["preconditions"] == {"uid": "u"}
        assert server.asked[2][2] == {"fieldManager": "m"}
        assert api.requests == {
            ("patch", "deployments.apps"): 1,
            ("delete", "deployments.apps"): 1,
            ("create", "deployments.apps"): 1,
        }


def test_token_bucket_allows_a_burst_and_then_limits_the_rate() -> None:
    now = 0.0
    bucket = TokenBucket(10, 5, clock=lambda: now)
    assert [bucket.wait_seconds() for _ in range(7)] == pytest.approx([0, 0, 0, 0, 0, 0.1, 0.2])
    now = 100.0
    assert [bucket.wait_seconds() for _ in range(6)] == pytest.approx([0, 0, 0, 0, 0, 0.1])
    bucket.pause(3)
    assert bucket.wait_seconds() == pytest.approx(3.0)


@pytest.mark.parametrize(
    ("method", "path", "words"),
    [
        ("GET", AGENT_DEPLOYMENTS.path(), "list agentdeployments.agentscaler.dev in the whole cluster"),
        ("GET", CONFIG_MAPS.path("a"), "list configmaps in namespace a"),
        ("GET", CONFIG_MAPS.path("a", "b"), "get configmaps in namespace a"),
        ("POST", PODS.path("a", "b", "eviction"), "create pods/eviction in namespace a"),
        ("GET", "/api/v1/namespaces/a", "get namespaces in the whole cluster"),
        ("GET", "/version", "get /version in the whole cluster"),
    ],
)
def test_a_request_is_named_as_rbac_names_it(method: str, path: str, words: str) -> None:
    assert str(access(method, path)) == words


async def test_list_above_its_size_limit_fails_and_leaves_the_pool_usable() -> None:
    async with serving() as (server, api):
        server.answer = lambda _: web.json_response({"items": [{"data": "x" * 2**21}]})
        for _ in range(15):  # more than the pool has connections
            with pytest.raises(TooLarge, match="exceeds 1 MiB"):
                await api.list(CONFIG_MAPS.path(), max_bytes=2**20)
        assert len(server.asked) == 15
        assert len(await api.list(CONFIG_MAPS.path())) == 1


async def test_oversized_list_is_read_in_smaller_pages() -> None:
    def answer(request: web.Request) -> web.StreamResponse:
        if "resourceVersion" in request.query or int(request.query["limit"]) > 100:
            return web.Response(body=b" " * (MAX_LIST_BYTES + 1))
        following = {} if "continue" in request.query else {"continue": "next"}
        return web.json_response({"items": [len(following)], "metadata": following})

    async with serving() as (server, api):
        server.answer = answer
        assert await api.list(PODS.path()) == [1, 0]
        assert [query["limit"] for _, _, query, _, _ in server.asked] == ["500", "500", "62", "62"]
