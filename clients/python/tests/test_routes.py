import gzip
import json
import math
import time
from email.utils import formatdate
from typing import Any

import httpx
import pytest

from agentscaler_runtime import BreakerState, CircuitBreakerSettings, CircuitOpenError, Runtime, classify_error
from agentscaler_runtime.circuit import Circuit
from agentscaler_runtime.routes import MAX_ROUTES, CallHistory, Route, Routes
from agentscaler_runtime.target import Operation, Target
from agentscaler_runtime.transport import Transport
from agentscaler_runtime.upstream import is_out_of_quota, retry_after_seconds
from clients.python.tests.support import Clock, sample
from clients.python.tests.web import serving


def chat(model: str, key: bytes = b"key") -> Target:
    return Target(model, key, Operation.GENERATION)


def new_routes() -> Routes:
    return Routes(lambda: Circuit(CircuitBreakerSettings()))


def fail(route: Route, status: int, calls: int = 1) -> None:
    for _ in range(calls):
        route.record_failure(route.circuit.take(), CallHistory(), status, refused=True)


def succeed(route: Route) -> None:
    route.record_success(route.circuit.take(), time.monotonic())


@pytest.mark.parametrize(
    ("path", "body", "model", "operation"),
    [
        ("/v1/chat/completions", {"messages": ['"model": "x"'], "model": "a"}, "a", Operation.GENERATION),
        ("/v1/messages?beta=true", {"m": [{"t": '}]"', "model": "x"}], "model": "a"}, "a", Operation.GENERATION),
        ("/openai/deployments/a/embeddings", {"model": "x"}, "a", Operation.EMBEDDING),
        ("/v1beta/models/a:streamGenerateContent?alt=sse", {}, "a", Operation.GENERATION),
        ("/v1/realtime?model=a", {}, "a", Operation.OTHER),
        ("/v1/threads/1/messages", {}, "", Operation.OTHER),
        ("/v1/messages/batches", [], "", Operation.OTHER),
    ],
)
def test_target_of_a_request(path: str, body: object, model: str, operation: Operation) -> None:
    target = Target.of("POST", path, {}, json.dumps(body).encode())
    assert (target.model, target.operation) == (model, operation)


def test_credentials_are_distinguished_and_not_kept() -> None:
    names = ("authorization", "x-api-key", "api-key", "x-goog-api-key")
    targets = [Target.of("GET", "/", {name: key}) for name in names for key in ("secret-1", "secret-2")]
    targets += [Target.of("GET", f"/?key={key}", {}) for key in ("secret-1", "secret-2")]
    assert len(set(targets)) == 10
    assert Target.of("GET", "/", {"authorization": "secret-1"}) == targets[0]
    assert not any(b"secret" in each.credential or "credential" in repr(each) for each in targets)


def test_routes_are_bounded_and_busy_ones_are_kept() -> None:
    routes = new_routes()
    busy = routes.get("p", chat("busy"))
    busy.calls = 1
    for number in range(2 * MAX_ROUTES):
        routes.get("p", chat(f"idle {number}"))
    assert len(list(routes)) == MAX_ROUTES
    for number in range(2 * MAX_ROUTES):
        routes.get("p", chat(f"busy {number}")).calls = 1
    assert len(list(routes)) == MAX_ROUTES + 1
    assert routes.get("p", chat("busy")) is busy


def test_unused_routes_expire() -> None:
    routes = new_routes()
    routes.get("p", chat("old")).called_at -= 601
    recent = routes.get("p", chat("recent"))
    routes.expire()
    assert list(routes) == [recent]


def test_one_call_neither_opens_the_breaker_nor_keeps_it_open() -> None:
    clock, history = Clock(), CallHistory()
    route = Route("p", chat("a"), Circuit(CircuitBreakerSettings(), clock=clock))
    counted = [route.record_failure(route.circuit.take(), history, 503, refused=True) for _ in range(50)]
    assert counted == [True] + [False] * 49
    fail(route, 503, calls=9)
    for expected in (BreakerState.OPEN, BreakerState.HALF_OPEN):
        clock.now += 30
        route.record_failure(route.circuit.take(), history, 503, refused=True)
        assert route.circuit.state is expected


def test_new_runs_are_rejected_only_if_all_routes_in_use_are_down() -> None:
    routes = new_routes()
    first, second, unused = routes.get("p", chat("a")), routes.get("q", chat("b")), routes.get("p", chat("c"))
    first.used_by_run_at = second.used_by_run_at = time.monotonic()
    unused.used_by_run_at = time.monotonic() - 120
    fail(first, 503, calls=10)
    routes.check()
    fail(second, 503, calls=10)
    with pytest.raises(CircuitOpenError):
        routes.check()
    first.last_status = second.last_status = 429
    routes.check()


@pytest.mark.parametrize(
    ("status", "provider", "other", "works", "seconds"),
    [
        (503, "p", chat("b"), True, 2),
        (503, "p", chat("a", b"another key"), True, 20),
        (503, "q", chat("b"), True, 20),
        (503, "p", Target("b", b"key", Operation.EMBEDDING), True, math.inf),
        (503, "p", chat("b"), False, math.inf),
        (529, "q", chat("b"), False, 10),
        (529, "p", chat("b"), False, math.inf),
        (503, "p", chat("a"), True, 10),
    ],
)
def test_hold_limit(status: int, provider: str, other: Target, works: bool, seconds: float) -> None:
    routes, history = new_routes(), CallHistory()
    route = routes.get("p", chat("a"))
    succeed(routes.get("p", chat("worked before the failure")))
    route.record_failure(route.circuit.take(), history, status, refused=True)
    if works:
        succeed(routes.get(provider, other))
    else:
        fail(routes.get(provider, other), status)
    assert routes.hold_limit_seconds(route, history) == pytest.approx(seconds, abs=1)


def test_forms_of_retry_after() -> None:
    assert retry_after_seconds({"Retry-After": "9", "Retry-After-Ms": "4500"}) == 4.5
    assert retry_after_seconds({"retry-after": "4.0", "retry-after-ms": "soon"}) == 4
    assert retry_after_seconds({"Retry-After": formatdate(time.time() + 60, usegmt=True)}) == pytest.approx(60, abs=3)
    for value in ("", "nan", "inf", "-1", "tomorrow", "Fri, 31 Dec 99999999999 23:59:59 GMT"):
        assert retry_after_seconds({"Retry-After": value}) == 0


def test_only_lasting_quotas_are_not_rate_limits() -> None:
    assert is_out_of_quota(b'{"quotaId": "GenerateRequestsPerDayPerProjectPerModel"}')
    assert not is_out_of_quota(b'{"message": "You exceeded your current quota", "quotaId": "TokensPerModelPerMinute"}')
    error: Any = Exception("Error code: 429 - {'error': {'code': 'insufficient_quota'}}")
    error.status_code = 429
    assert classify_error(error) is None


async def test_the_transport_separates_models_and_ignores_an_exhausted_quota() -> None:
    async def provider(_: Any, receive: Any, send: Any) -> None:
        model = json.loads((await receive())["body"])["model"]
        headers = [(b"content-encoding", b"gzip")]
        await send({"type": "http.response.start", "status": 200 if model == "good" else 429, "headers": headers})
        await send({"type": "http.response.body", "body": gzip.compress(model.encode())})

    async with (
        serving(provider, lifespan="off") as url,
        Runtime() as runtime,
        httpx.AsyncClient(transport=Transport(runtime, hold_seconds=0), base_url=url) as client,
    ):
        for model, calls, state in (("insufficient_quota", 12, 0), ("limited", 10, 2), ("good", 1, 2)):
            for _ in range(calls):
                assert (await client.post("/v1/responses", json={"model": model})).text == model
            assert sample(runtime.metrics, "agent_breaker_state") == state
        assert sample(runtime.metrics, "agent_upstream_errors_total", kind="429") == 10
