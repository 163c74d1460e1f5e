"""The counters of open provider calls."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import httpx
from prometheus_client import CollectorRegistry

from agentscaler_runtime import Runtime
from agentscaler_runtime.open_calls import WARM_UP_SECONDS, OpenCalls
from agentscaler_runtime.transport import Transport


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
    assert pod.spend(5, 0, 4) == [("8", 14), ("8", 8)]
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


async def test_only_the_calls_of_runs_count(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime, runtime.provider("outside").call():
        async with runtime.run(), runtime.provider("inside").call():
            assert runtime.metrics.open_calls.count() == 1
        async with runtime.provider("afterwards").call():
            assert runtime.metrics.open_calls.count() == 0


async def test_the_later_messages_of_a_websocket_count(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime, AsyncExitStack() as worker:
        await worker.enter_async_context(runtime.run())
        await asyncio.create_task(worker.aclose())  # as the middleware does when the socket falls idle
        async with runtime.provider("model").call():
            assert runtime.metrics.open_calls.count() == 1


async def test_a_call_that_waits_for_a_connection_is_not_open(tmp_path: Path) -> None:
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
