import asyncio
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from agentscaler_runtime import RejectedError, Runtime, Settings, WorkerSettings
from clients.python.tests.support import WAIT_TIMEOUT_SECONDS, sample, settle

pytestmark = pytest.mark.clock("virtual")

ONE_WORKER = Settings(workers=WorkerSettings(max_concurrent=1))


async def test_drain_finishes_running_runs_and_rejects_the_rest(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path, defaults=ONE_WORKER) as runtime:
        finish = asyncio.Event()

        async def work() -> str:
            async with runtime.run():
                await finish.wait()
                return "finished"

        running, waiting = asyncio.create_task(work()), asyncio.create_task(work())
        await settle()
        ready_before = runtime.ready
        runtime.drain()
        assert (ready_before, runtime.ready) == (True, False)
        with pytest.raises(RejectedError, match="draining"):
            await waiting
        with pytest.raises(RejectedError, match="draining"):
            await asyncio.wait_for(work(), WAIT_TIMEOUT_SECONDS)
        drained = asyncio.create_task(runtime.wait_drained())
        await settle()
        assert not drained.done()
        finish.set()
        await asyncio.wait_for(drained, WAIT_TIMEOUT_SECONDS)
        assert running.result() == "finished"
        assert sample(runtime.metrics, "agent_rejected_total", reason="draining") == 2


async def test_runs_are_served_during_the_drain_delay(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path, defaults=ONE_WORKER, drain_delay_seconds=0.3) as runtime:
        runtime.drain()
        assert not runtime.ready
        async with runtime.run():
            drained = asyncio.create_task(runtime.wait_drained())
        await asyncio.wait_for(drained, WAIT_TIMEOUT_SECONDS)
        with pytest.raises(RejectedError, match="draining"):
            async with runtime.run():
                pass


async def test_drain_with_serve_while_draining_waits_for_queued_runs(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path, defaults=ONE_WORKER, serve_while_draining=True) as runtime:
        finish = [asyncio.Event() for _ in range(3)]

        async def work(number: int) -> None:
            async with runtime.run():
                await finish[number].wait()

        runs = [asyncio.create_task(work(number)) for number in range(3)]
        await settle()
        runtime.drain()
        drained = asyncio.create_task(runtime.wait_drained())
        for each in finish:
            await settle()
            assert not drained.done()
            each.set()
        await asyncio.wait_for(drained, WAIT_TIMEOUT_SECONDS)
        assert all(run.done() for run in runs)


async def test_drain_can_be_cancelled(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path, defaults=ONE_WORKER, drain_delay_seconds=0.05) as runtime:
        runtime.resume()  # no drain to cancel
        drained = asyncio.create_task(runtime.wait_drained())
        async with runtime.run():
            runtime.drain()
            await asyncio.sleep(0.1)
            runtime.resume()
            assert runtime.ready
        async with runtime.run():
            pass
        runtime.drain()
        runtime.resume()
        await asyncio.sleep(0.1)  # past the delay of the cancelled drain
        async with runtime.run():
            assert not drained.done()
        runtime.drain()
        await asyncio.wait_for(drained, WAIT_TIMEOUT_SECONDS)


DRAINING_PROGRAM = """
import asyncio
from agentscaler_runtime import Runtime

async def main():
    async with Runtime(drain_on_sigterm=True) as runtime:
        async def work():
            async with runtime.run():
                print("started", flush=True)
                while runtime.ready:
                    await asyncio.sleep(0.01)
                await asyncio.sleep(0.1)  # a drain that ignored this run would end meanwhile
                print("finished", flush=True)
        task = asyncio.create_task(work())
        await runtime.wait_drained()
        print("drained, ready:", runtime.ready, flush=True)

asyncio.run(main())
"""


def test_sigterm_drains_a_process() -> None:
    with subprocess.Popen([sys.executable, "-c", DRAINING_PROGRAM], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "started\n"
            process.send_signal(signal.SIGTERM)
            rest, _ = process.communicate(timeout=WAIT_TIMEOUT_SECONDS)
        finally:
            process.kill()
    assert rest == "finished\ndrained, ready: False\n"
    assert process.returncode == 0
