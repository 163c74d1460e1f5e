"""Several server processes form one pod: its settings apply to them together, and a scrape reports their sums."""

import asyncio
import json
import os
import socket
import sys
from asyncio.subprocess import PIPE, Process
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import ClientSession, TCPConnector, web
from prometheus_client.parser import text_string_to_metric_families

from agentscaler_runtime import Runtime
from clients.python.tests.support import WAIT_TIMEOUT_SECONDS, until

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
MEBIBYTE = 2**20


class Upstream:
    """A fake provider that counts the concurrent runs of all processes. Each run is one call that waits for `open`."""

    def __init__(self) -> None:
        self.peak = 0
        self.open = asyncio.Event()
        self.seconds = 0.02
        self.killed_pids: set[int] = set()
        self._calls_by_pid: Counter[int] = Counter()

    @property
    def running(self) -> int:
        """The calls of live processes. Those of a killed one can arrive, and end, after others have replaced them."""
        return sum(calls for pid, calls in self._calls_by_pid.items() if pid not in self.killed_pids)

    async def answer(self, request: web.Request) -> web.Response:
        pid = int(request.query["pid"])
        self._calls_by_pid[pid] += 1
        self.peak = max(self.peak, self.running)
        try:
            await self.open.wait()
            await asyncio.sleep(self.seconds)
        finally:
            self._calls_by_pid[pid] -= 1
        return web.Response(text="done")


class Pod:
    def __init__(self, directory: Path, port: int, upstream: Upstream, session: ClientSession) -> None:
        self.settings, self.port, self.upstream, self._session = directory / "settings", port, upstream, session
        self.processes: list[Process] = []
        self._generation = 0

    async def kill(self, process: Process) -> None:
        self.upstream.killed_pids.add(process.pid)
        process.kill()
        await process.wait()

    def write_settings(self, **settings: dict[str, int]) -> int:
        self._generation += 1
        new = self.settings / "new"
        new.write_text(json.dumps({"generation": self._generation, **settings}))
        new.rename(self.settings / "tuning.json")
        return self._generation

    async def scrape(self) -> dict[str, float]:
        """Scrape one of the processes. The kernel chooses which."""
        async with self._session.get(f"http://127.0.0.1:{self.port}/metrics") as response:
            text = await response.text()
        return {
            sample.name + "".join(f":{value}" for value in sample.labels.values()): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
        }

    async def until(self, **expected: float) -> dict[str, float]:
        """Wait until several consecutive scrapes, each on a new connection, have the expected values."""
        for _ in range(int(WAIT_TIMEOUT_SECONDS * 10)):
            scraped = [await self.scrape() for _ in range(8)]
            if all(each.get(name) == value for each in scraped for name, value in expected.items()):
                return scraped[-1]
            await asyncio.sleep(0.1)
        pytest.fail(f"not within {WAIT_TIMEOUT_SECONDS} s: {expected}; the last scrape: {scraped[-1]}")

    async def run(self) -> int:
        async with self._session.get(f"http://127.0.0.1:{self.port}/run") as response:
            return response.status


@asynccontextmanager
async def pod(directory: Path, processes: int, **settings: dict[str, int]) -> AsyncIterator[Pod]:
    upstream = Upstream()
    application = web.Application()
    application.add_routes([web.get("/", upstream.answer)])
    runner = web.AppRunner(application, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    # Connections are not reused, so each request can reach another process.
    async with ClientSession(connector=TCPConnector(limit=0, force_close=True)) as session:
        with socket.socket() as free:
            free.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            free.bind(("127.0.0.1", 0))
            started = Pod(directory, free.getsockname()[1], upstream, session)
            started.settings.mkdir()
            generation = started.write_settings(**settings)
            environment = {
                **os.environ,
                "PROMETHEUS_MULTIPROC_DIR": str(directory / "shared"),
                "PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "clients" / "python" / "src")]),
            }
            address = f"http://127.0.0.1:{runner.addresses[0][1]}/"
            command = (sys.executable, "-m", "clients.python.tests.pod_server", str(started.port))
            try:
                for _ in range(processes):
                    started.processes.append(
                        await asyncio.create_subprocess_exec(
                            *command, str(started.settings), address, env=environment, cwd=ROOT, stdout=PIPE
                        )
                    )
                for process in started.processes:
                    assert process.stdout is not None
                    assert await process.stdout.readline() == b"listening\n"
                await started.until(agent_tuning_applied_generation=generation)
                yield started
            finally:
                upstream.open.set()
                for process in started.processes:
                    if process.returncode is None:
                        process.kill()
                    await process.wait()
                await runner.cleanup()


async def test_three_processes_share_the_pod_limits_and_report_sums(tmp_path: Path) -> None:
    async with pod(tmp_path, 3, workers={"maxConcurrent": 5}, cache={"maxBytes": 100 * MEBIBYTE + 1}) as agent:
        scraped = await agent.until(agent_worker_limit=5, agent_cache_limit_bytes=100 * MEBIBYTE + 1)
        assert scraped["process_resident_memory_bytes"] > 3 * 10 * MEBIBYTE
        assert scraped["process_cpu_seconds_total"] > 0

        runs = [asyncio.create_task(agent.run()) for _ in range(40)]
        await agent.until(agent_inflight_requests=5, agent_queue_depth=35)
        agent.upstream.open.set()
        assert await asyncio.gather(*runs) == [200] * 40
        assert agent.upstream.peak == 5
        await agent.until(**{"agent_requests_total:success": 40, "agent_inflight_requests": 0, "agent_queue_depth": 0})

        generation = agent.write_settings(workers={"maxConcurrent": 8})
        await agent.until(agent_worker_limit=8, agent_tuning_applied_generation=generation)
        agent.upstream.open.clear()
        runs = [asyncio.create_task(agent.run()) for _ in range(20)]
        await until(lambda: agent.upstream.running == 8, "the new limit is applied")
        agent.upstream.open.set()
        await asyncio.gather(*runs)
        assert agent.upstream.peak == 8


async def test_the_cohort_counters_cover_the_runs_of_all_processes(tmp_path: Path) -> None:
    async with pod(tmp_path, 2, workers={"maxConcurrent": 6}, measurement={"horizonSeconds": 1}) as agent:
        assert [value for name, value in (await agent.scrape()).items() if "cohort" in name] == [0] * 74
        runs = [asyncio.create_task(agent.run()) for _ in range(6)]
        await agent.until(**{f"agent_cohort_runs_total:{level}": 1 for level in range(1, 7)})
        agent.upstream.open.set()
        assert await asyncio.gather(*runs) == [200] * 6


async def test_surviving_process_takes_over_the_shares_of_killed_ones(tmp_path: Path) -> None:
    async with pod(tmp_path, 3, workers={"maxConcurrent": 6}, cache={"maxBytes": 90 * MEBIBYTE}) as agent:
        lost = [asyncio.create_task(agent.run()) for _ in range(30)]
        await agent.until(agent_inflight_requests=6, agent_queue_depth=24)
        for process in agent.processes[:2]:
            await agent.kill(process)
        await until(
            lambda: len(list((tmp_path / "shared").glob("gauge_livemin_*"))) == 1, "the killed processes are removed"
        )
        runs = [asyncio.create_task(agent.run()) for _ in range(10)]
        await until(lambda: agent.upstream.running == 6, "one process has all workers")
        await agent.until(agent_inflight_requests=6, agent_worker_limit=6, agent_cache_limit_bytes=90 * MEBIBYTE)
        agent.upstream.open.set()
        assert await asyncio.gather(*runs) == [200] * 10
        assert agent.upstream.peak == 6
        await asyncio.gather(*lost, return_exceptions=True)


async def test_fewer_workers_than_processes_starves_no_process(tmp_path: Path) -> None:
    async with pod(tmp_path, 3, workers={"maxConcurrent": 1}) as agent:
        agent.upstream.open.set()
        assert await asyncio.gather(*(agent.run() for _ in range(30))) == [200] * 30
        assert agent.upstream.peak == 1


@pytest.mark.full
async def test_provider_call_limit_is_divided_among_processes(tmp_path: Path) -> None:
    settings = {"workers": {"maxConcurrent": 60}, "providers": {"maxConcurrentCalls": 6}}
    async with pod(tmp_path, 3, **settings) as agent:
        # After this, each process knows the others.
        await agent.until(agent_tuning_applied_generation=agent.write_settings(**settings))
        runs = [asyncio.create_task(agent.run()) for _ in range(60)]
        await agent.until(agent_inflight_requests=60)
        await until(lambda: agent.upstream.running >= 6, "the permitted calls arrive")
        agent.upstream.open.set()
        assert await asyncio.gather(*runs) == [200] * 60
        assert agent.upstream.peak == 6


LIMITED = """
import asyncio, sys
from agentscaler_runtime import RejectedError, Runtime
from agentscaler_runtime.memory import resident_bytes

async def main():
    limit = int(resident_bytes() * float(sys.argv[1]))
    async with Runtime(memory_limit_bytes=limit, memory_wait_seconds=0.3) as runtime:
        try:
            async with runtime.run():
                print("ran", flush=True)
                await asyncio.sleep(60 if len(sys.argv) > 2 else 0)
        except RejectedError as refusal:
            print(refusal.reason, flush=True)

asyncio.run(main())
"""


async def test_memory_of_all_processes_counts_against_the_limit(tmp_path: Path) -> None:
    environment = {**os.environ, "PROMETHEUS_MULTIPROC_DIR": str(tmp_path / "shared")}

    async def begin(*arguments: str) -> tuple[Process, bytes]:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", LIMITED, *arguments, env=environment, stdout=PIPE
        )
        assert process.stdout is not None
        return process, await process.stdout.readline()

    alone, response = await begin("1.6")
    assert response == b"ran\n"
    await alone.wait()
    other, _ = await begin("1.6", "stays")
    second, response = await begin("1.6")
    other.kill()
    await asyncio.gather(other.wait(), second.wait())
    assert response == b"memory\n"


async def test_processes_without_a_shared_directory_log_the_remedy(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with Runtime(settings_directory=tmp_path):
        assert not caplog.records
        async with Runtime(settings_directory=tmp_path):
            assert "PROMETHEUS_MULTIPROC_DIR" in caplog.text
    caplog.clear()
    async with Runtime(settings_directory=tmp_path):
        assert not caplog.records
