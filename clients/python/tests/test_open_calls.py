"""The counters of open provider calls."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import httpx
import pytest
from prometheus_client import CollectorRegistry

from agentscaler_runtime import Runtime
from agentscaler_runtime.open_calls import WARM_UP_SECONDS, OpenCalls, is_in_pod
from agentscaler_runtime.transport import Transport

REMOTE = "provider.example"


class Sampled:
    def __init__(self) -> None:
        self.now, self.registry = 0.0, CollectorRegistry()
        self.calls = OpenCalls(self.registry, lambda: self.now)
        self.calls.is_proxy = True
        self.calls.sample(0)

    def spend(self, seconds: float, runs: int, calls: int, elsewhere: int = 0) -> list[tuple[str, float]]:
        """Return the level and the value of each series, with those of the runs first."""
        self.now += seconds
        self.calls.count = lambda: calls
        self.calls.sample(runs, elsewhere)
        samples = (each for family in self.registry.collect() for each in family.samples)
        return [(each.labels["concurrency"], each.value) for each in samples if each.name.endswith("_total")]


def test_time_counts_at_the_level_of_the_pod_after_the_warm_up() -> None:
    pod = Sampled()
    assert pod.spend(WARM_UP_SECONDS, 7, 4) == []
    assert pod.spend(2, 7, 4) == [("8", 14), ("8", 8)]
    assert pod.spend(5, 0, 0) == [("8", 14), ("8", 8)]
    assert pod.spend(1, 2, 0, elsewhere=500) == [("8", 14), ("128", 2), ("8", 8), ("128", 0)]


def test_an_agent_that_has_never_called_has_no_series() -> None:
    assert Sampled().spend(2 * WARM_UP_SECONDS, 7, 0) == []


def test_the_warm_up_begins_when_the_agent_is_up() -> None:
    pod = Sampled()
    pod.calls.is_up = lambda: pod.now > 100
    assert pod.spend(100, 1, 1) == pod.spend(WARM_UP_SECONDS, 1, 1) == []
    assert pod.spend(1, 1, 1)


def test_an_agent_counts_nothing_around_a_blocked_event_loop() -> None:
    pod = Sampled()
    pod.calls.is_proxy = False
    assert pod.spend(2 * WARM_UP_SECONDS, 1, 1) == []
    assert [pod.spend(0.25, 1, 1) for _ in range(64)][-1] == [("1", 1), ("1", 1)]


@pytest.mark.parametrize("runs", [1, 4, 16])
def test_the_calls_of_background_loops_are_deducted(runs: int) -> None:
    pod, loops = Sampled(), [6, 0] * 100
    for calls in loops:
        pod.spend(1, 0, calls)
    series = [pod.spend(1, runs, calls + runs * (second % 4 == 0)) for second, calls in enumerate(loops)]
    (_, run_seconds), (_, call_seconds) = series[-1]
    assert call_seconds / run_seconds == pytest.approx(0.25, abs=0.07)


def test_a_batch_at_startup_is_not_deducted_from_a_pod_that_is_never_idle_again() -> None:
    pod = Sampled()
    pod.spend(10, 0, 20)
    assert [pod.spend(1, 4, 3) for _ in range(60)][-1] == [("4", 40), ("4", 30)]


def test_every_address_of_the_pod_is_recognized() -> None:
    assert all(map(is_in_pod, ["localhost", "127.0.0.1", "127.0.0.2", "0.0.0.0"]))
    assert not any(map(is_in_pod, [REMOTE, "203.0.113.77", "2001:db8::77"]))


async def test_only_the_calls_of_runs_that_leave_the_pod_count(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime:
        calls = runtime.metrics.open_calls
        with calls.call(REMOTE):
            async with runtime.run():
                with calls.call(REMOTE), calls.call("localhost"):
                    assert calls.count() == 1
            with calls.call(REMOTE):
                assert calls.count() == 0


async def test_a_block_around_a_call_does_not_count_because_it_may_wait_for_a_thread(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime, runtime.run(), runtime.provider("model").call():
        assert runtime.metrics.open_calls.count() == 0


async def test_the_later_messages_of_a_websocket_count(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime, AsyncExitStack() as worker:
        await worker.enter_async_context(runtime.run())
        await asyncio.create_task(worker.aclose())  # as the middleware does when the socket falls idle
        with runtime.metrics.open_calls.call(REMOTE):
            assert runtime.metrics.open_calls.count() == 1


async def test_a_call_that_waits_for_a_connection_is_not_open(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agentscaler_runtime.open_calls.is_in_pod", lambda _: False)
    accepted: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    server = await asyncio.start_server(lambda _, writer: accepted.put_nowait(writer), "127.0.0.1")
    url, pool = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", httpx.Limits(max_connections=2)
    async with server, Runtime(settings_directory=tmp_path) as runtime, runtime.run():
        transport = Transport(runtime, httpx.AsyncHTTPTransport(limits=pool))
        calls = [asyncio.create_task(transport.handle_async_request(httpx.Request("GET", url))) for _ in range(3)]
        writers = [await accepted.get(), await accepted.get()]
        assert runtime.metrics.open_calls.count() == 2
        for each in writers:
            each.close()
        (await accepted.get()).close()
        await asyncio.gather(*calls, return_exceptions=True)
        assert runtime.metrics.open_calls.count() == 0
