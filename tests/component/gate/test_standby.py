"""A standby in front of real gates, and the idle time that a gate reports."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import signal
from io import BytesIO

import pytest
from aiohttp import ClientTimeout

from agentscaler.controller.sleep import gate_client
from agentscaler_gate.standby_messages import CHECK_HEADER, CHECK_METHOD, CHECK_PATH, DISMISS_PATH, UID_HEADER, Report
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.peers_stage import MCP, READY, eventually, stage  # noqa: F401 - a fixture
from tests.support.gate.stage import until
from tests.support.gate.standby_stage import Standby, asleep, pod, standby  # noqa: F401 - fixtures

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

IDLE = "agent_idle_seconds"
LISTEN = {"jsonrpc": "2.0", "id": 1, "method": "subscriptions/listen"}
QUIET = [
    ("GET", "/", {"headers": {"User-Agent": "kube-probe/1.34"}}, 200),
    ("GET", "/any", {"headers": {"User-Agent": "ELB-HealthChecker/2.0"}}, 200),
    ("GET", "/health?status=200", {}, 200),
    ("GET", "/metrics", {}, 200),
    ("HEAD", "/status/a", {}, 200),
    ("GET", "/status/a", {"headers": {"Connection": "Upgrade", "Upgrade": "h2c"}}, 200),  # Java's HttpClient
    ("POST", "/status/a", {}, 503),
    ("GET", "/mcp", {"headers": {MCP: "old", "Accept": "text/event-stream"}}, 405),
    ("POST", "/who", {"json": LISTEN}, 503),
]


async def test_requests_of_every_kind_are_parked_and_handed_over(standby, pod):
    await asleep(standby)
    client, upload = standby.client, bytes(3_000_000)
    run = asyncio.create_task(standby.request("/threads/4f9c2a/run?key=secret", data="hello"))
    first = await standby.reports(lambda report: report.runs)
    assert first == Report("POST /threads/* from Python", 1, backends=standby.file.read_text())
    others = asyncio.gather(
        standby.request("/upload", data=BytesIO(upload), expect100=True),
        standby.request("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "initialize"}),
        client.get(f"{standby.url}/events"),
        client.ws_connect(f"{standby.url}/chat"),
    )
    await standby.reports(lambda report: report.runs == 2)
    assert not pod.agent.seen

    standby.name(pod)
    (status, text, headers), (uploaded, session, events, socket) = await run, await others
    assert (status, text, headers["Connection"], uploaded[1]) == (200, "POST hello", "close", str(len(upload)))
    assert float(headers["X-Queue-Wait-Seconds"]) < 0.5  # The cold wait is no queue wait.
    await standby.reports(lambda report: report == Report(backends=standby.file.read_text()))

    standby.process.signal(signal.SIGTERM)
    await until(client, f"{standby.admin_url}/readyz", 503)
    await asyncio.sleep(2)  # Its listener has closed, and its open connections live on.
    await socket.send_str("abc")
    assert (await socket.receive()).data == "cba"
    for number in range(3):
        assert await events.content.readuntil(b"\n\n") == f"data: {number}\n\n".encode()
        pod.agent.go_on.set()
    assert (await pod.request("/mcp", headers={MCP: session[2][MCP]})).status == 200
    assert await events.read() == b""
    await socket.close()
    await eventually(lambda: standby.process.returncode == 0)


@pytest.mark.parametrize(
    ("path", "shown"),
    [("/users/alice/sessions/7", "/users/*"), ("/alice.smith/chat", "/*/*"), ("/chat?q=alice", "/chat"), ("/", "/")],
)
async def test_open_port_shows_no_text_of_a_user(standby, path, shown):
    await asleep(standby)
    run = asyncio.create_task(standby.request(path))
    assert (await standby.reports(lambda report: report.runs)).request == f"POST {shown} from Python"
    run.cancel()


async def test_quiet_requests_are_answered_and_wake_nothing(standby):
    await asleep(standby)
    for method, path, options, status in QUIET:
        assert (await standby.request(path, method, **options))[0] == status, path
    assert await standby.parked() == Report()


@pytest.mark.parametrize(
    ("path", "headers"),
    [
        ("/.well-known/agent-card.json", {}),
        ("/.well-known/oauth-protected-resource", {"MCP-Protocol-Version": "2025-06-18"}),
    ],
    ids=["a document that is also probed", "an MCP client's OAuth discovery"],
)
async def test_a_client_that_needs_the_agents_response_wakes_the_service(standby, pod, path, headers):
    await asleep(standby)
    read = asyncio.create_task(standby.request(path, "GET", headers=headers))
    woken = asyncio.create_task(standby.reports(lambda report: report.request))
    await asyncio.wait([read, woken], return_when=asyncio.FIRST_COMPLETED)
    woken.cancel()
    assert not read.done(), read.result()
    standby.name(pod)
    assert (await read)[:2] == (200, "GET ")


async def test_quiet_requests_do_not_keep_a_gate_awake(pod):
    await pod.request("/health?status=200", "GET", headers={"User-Agent": "kube-probe/1.34"})
    await pod.exceeds(IDLE, 0.5)
    before = await pod.value(IDLE)
    for method, path, options, _ in QUIET:
        await pod.request(path, method, **options)
    assert await pod.value(IDLE) > before
    await pod.request("/docs", "GET")
    assert await pod.value(IDLE) < before + 0.2


@pytest.mark.parametrize(
    ("client", "work"), [("kube-probe/1.34", 0), ("Prometheus/3.5.0", 0), ("ELB-HealthChecker/2.0", 0), ("curl/8", 1)]
)
async def test_a_slow_read_is_work_unless_it_monitors_the_agent(pod, client, work):
    read = pod.later("/busy", method="GET", headers={"User-Agent": client})
    await eventually(lambda: pod.agent.count("/busy"))
    assert await pod.value("agent_background_work") == work
    pod.agent.release.set()
    await read


async def test_a_gate_is_not_idle_with_a_run_a_socket_a_session_or_a_job(pod, standby):
    run = await pod.occupy()
    assert await pod.value(IDLE) == 0
    pod.agent.release.set()
    await run
    async with standby.client.ws_connect(f"{pod.url}/chat"):
        await asyncio.sleep(0.2)
        assert await pod.value(IDLE) == 0
    await pod.exceeds(IDLE, 0)

    session = (await pod.request("/mcp")).headers[MCP]
    async with standby.client.get(f"{pod.url}/events", headers={MCP: session, "Accept": "text/event-stream"}):
        await pod.exceeds(IDLE, 0)
        assert await pod.value(IDLE) >= 3  # The session was live until then.
    await pod.request("/mcp", "DELETE", headers={MCP: session})
    await pod.request("/jobs")
    await asyncio.sleep(0.2)
    assert await pod.value(IDLE) == 0


@pytest.mark.parametrize("standby", [("--max-hold-seconds=3", "--queue-size=2")], indirect=True)
async def test_parking_is_limited_in_time_and_count(standby):
    await asleep(standby)
    parked = asyncio.gather(standby.request("/a"), standby.request("/b"))
    await standby.reports(lambda report: report.runs == 2)
    status, text, headers = await standby.request("/c")
    assert (status, headers["Retry-After"], "too many requests" in text) == (503, "5", True)
    for status, text, headers in await parked:
        assert (status, headers["Retry-After"], "no pod of the service has started" in text) == (503, "5", True)
    assert (await standby.request("/health", "GET"))[0] == 503


async def test_health_checks_fail_while_the_operator_reports_a_failed_wake(standby):
    await asleep(standby)
    followed = (await standby.report()).backends
    standby.name(has_failed=True)
    await until(standby.client, f"{standby.url}/health", 503)
    assert await standby.report() == Report(backends=followed)
    standby.name()
    await until(standby.client, f"{standby.url}/health", 200)


@pytest.mark.parametrize("standby", [("--memory-limit=64", "--queue-size=10000")], indirect=True)
async def test_parking_is_limited_in_bytes(standby):
    await asleep(standby)
    parked = [asyncio.create_task(standby.request("/a", headers={"X-Large": "x" * 60_000})) for _ in range(150)]
    done, _ = await asyncio.wait(parked, return_when=asyncio.FIRST_COMPLETED)
    status, text, _ = done.pop().result()
    assert (status, "low on memory" in text) == (503, True)
    for each in parked:
        each.cancel()
    await asyncio.gather(*parked, return_exceptions=True)


@pytest.mark.parametrize("size", [10, 1_000_000])
async def test_a_client_that_gives_up_wakes_the_service_and_its_request_is_not_run(standby, pod, size):
    await asleep(standby)
    with pytest.raises(TimeoutError):
        await standby.request("/run", data=bytes(size), timeout=ClientTimeout(total=0.5))
    assert (await standby.reports(lambda report: not report.runs)).request
    standby.name(pod)
    await standby.reports(lambda report: not report.request)
    assert not pod.agent.seen


async def test_it_gets_traffic_only_after_it_has_reached_a_gate(standby, pod):
    standby.name(type("NoGate", (), {"listen_port": pod.agent_port}))  # It responds, as the proxy of a mesh would.
    await standby.reports(lambda report: report.is_cut_off)
    await until(standby.client, f"{standby.admin_url}/readyz", 503)
    standby.name(pod)
    await standby.ready()
    assert await standby.parked() == Report()


@pytest.mark.clock("real")
async def test_a_request_waits_if_the_listed_pod_is_gone_but_is_never_sent_twice(standby, stage):
    gone, new = stage.create("ab")
    await stage.start([new], [])
    await asleep(standby)
    standby.name(gone)
    run = asyncio.create_task(standby.request("/who", data="x"))
    await standby.reports(lambda report: report.request)
    standby.name(new)
    assert (await run)[:2] == (200, "b")

    cut = asyncio.create_task(standby.request("/busy"))
    await eventually(lambda: new.agent.count("/busy"))
    new.process.kill()
    assert (await cut)[0] == 502
    assert await standby.parked() == Report()


async def test_a_burst_is_spread_over_the_pods_that_start_for_it(standby, stage):
    first, second = pods = stage.create("ab")
    await stage.start(pods, [], "--workers=3")
    await asleep(standby)
    runs = asyncio.gather(*(standby.request("/busy") for _ in range(6)))
    await standby.reports(lambda report: report.runs == 6)
    standby.name(first, starting=[second], workers=3)
    await eventually(lambda: first.agent.count("/busy") == 3)
    await standby.reports(lambda report: report.runs == 3)
    standby.name(first, second)
    await eventually(lambda: second.agent.count("/busy") == 3)
    for each in pods:
        each.agent.release.set()
    assert sorted(text for _, text, _ in await runs) == list("aaabbb")


async def test_gates_with_a_shared_queue_meet_the_standby_without_waking_or_using_it(standby, stage):
    await asleep(standby)
    (pod,) = stage.create("a")
    await stage.start([pod], [pod, standby], "--session-header=X-Session")
    await pod.reaches(READY, 1)
    for number in range(10):
        assert (await pod.request("/who", headers={"X-Session": str(number)})).text == "a"
    assert await standby.parked() == Report()


@pytest.fixture
async def with_dns(stage, tmp_path):
    """A sleeping standby, and a pod that DNS names but that has not started."""
    (pod,) = stage.create("a")
    one = Standby(tmp_path / "standby", stage.client, pods=pod)
    one.process.start()
    await asleep(one)
    yield one, pod
    one.process.kill()


@pytest.mark.parametrize("is_evicted", [False, True])
async def test_it_finds_a_pod_without_the_operator_even_after_an_eviction(with_dns, stage, is_evicted):
    standby, pod = with_dns
    run = asyncio.create_task(standby.request("/who", data="x"))
    await standby.reports(lambda report: report.runs)
    if is_evicted:
        standby.process.signal(signal.SIGTERM)
        await asyncio.sleep(1)  # It is past its drain time, but no successor may be ready yet.
        await standby.ready()
        assert (await standby.request("/metrics", "GET"))[0] == 200
    await stage.start([pod], [])
    assert (await run)[:2] == (200, "a")
    await eventually(lambda: standby.process.returncode == (0 if is_evicted else None))


async def test_a_standby_that_is_stopped_after_a_failed_wake_does_not_wait(with_dns):
    standby, _ = with_dns
    standby.name(has_failed=True)
    await until(standby.client, f"{standby.url}/metrics", 503)
    run = asyncio.create_task(standby.request("/who", data="x"))
    await standby.reports(lambda report: report.runs)
    standby.process.signal(signal.SIGTERM)
    await eventually(lambda: standby.process.returncode == 0)
    assert (await run)[0] == 503


async def test_an_evicted_standby_stops_waiting_if_the_operator_dismisses_it(with_dns, monkeypatch):
    standby, _ = with_dns

    async def dismissal(uid):
        async with standby.client.post(f"{standby.admin_url}{DISMISS_PATH}", headers={UID_HEADER: uid}) as response:
            return response.status

    run = asyncio.create_task(standby.request("/who", data="x"))
    await standby.reports(lambda report: report.runs)
    assert await dismissal("pod-uid") == 409
    standby.process.signal(signal.SIGTERM)
    assert [await dismissal(uid) for uid in ("", "other", "é")] == [403] * 3
    assert (await standby.request("/metrics", "GET"))[0] == 200

    monkeypatch.setattr(gate_client, "ADMIN_PORT", int(standby.admin_url.rpartition(":")[2]))
    operator = gate_client.GateClient(lambda _: None)
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not run.done():  # The signal may arrive after the first attempt.
            await operator.dismiss("127.0.0.1", "pod-uid")
            await asyncio.wait([run], timeout=0.2)
    await operator.close()
    assert (await run)[0] == 503
    await eventually(lambda: standby.process.returncode == 0)


async def test_the_check_of_another_standby_wakes_nothing(standby):
    await asleep(standby)
    status, _, headers = await standby.request(CHECK_PATH, CHECK_METHOD)
    assert (status, CHECK_HEADER in headers, await standby.parked()) == (404, False, Report())
