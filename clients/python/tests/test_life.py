"""The lifecycle of a runtime. Misuse raises an error or logs a warning."""

import asyncio
import signal
from pathlib import Path
from typing import Any

import pytest

from agentscaler_runtime import RejectedError, Runtime
from clients.python.tests.support import WAIT_TIMEOUT_SECONDS, until


async def test_using_a_runtime_that_was_not_entered_raises(tmp_path: Path) -> None:
    runtime = Runtime(settings_directory=tmp_path)
    assert not runtime.ready
    with pytest.raises(RuntimeError, match="async with runtime"):
        async with runtime.run():
            pytest.fail("the run started without settings and memory checks")


async def test_runtime_can_be_entered_again_after_exit(tmp_path: Path) -> None:
    runtime = Runtime(settings_directory=tmp_path)
    for _ in range(2):
        async with runtime:
            with pytest.raises(RuntimeError, match="Create a new one"):
                await runtime.__aenter__()
            assert runtime.ready
            async with runtime.run():
                pass
        with pytest.raises(RejectedError, match="draining"):
            async with runtime.run():
                pytest.fail("the run started")


def test_sigterm_handling_outside_the_main_thread_raises_and_leaks_no_task(tmp_path: Path) -> None:
    async def enter() -> set[str]:
        with pytest.raises((ValueError, RuntimeError)):
            await Runtime(settings_directory=tmp_path, drain_on_sigterm=True).__aenter__()
        return {task.get_name() for task in asyncio.all_tasks()}

    async def in_a_thread() -> set[str]:
        return await asyncio.to_thread(asyncio.run, enter())

    assert "agentscaler-runtime" not in asyncio.run(in_a_thread())


async def test_replacing_the_sigterm_handler_of_a_server_logs_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with Runtime(settings_directory=tmp_path, drain_on_sigterm=True):
        assert not caplog.records
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, loop.stop)  # as uvicorn and aiohttp's run_app do before the agent starts
    async with Runtime(settings_directory=tmp_path, drain_on_sigterm=True):
        assert "leave drain_on_sigterm off" in caplog.text


async def test_settings_that_failed_to_apply_are_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime:
        failed = asyncio.Event()

        def fail_once(_: object) -> None:
            monkeypatch.undo()
            failed.set()
            raise ZeroDivisionError

        monkeypatch.setattr(runtime.breaker, "retune", fail_once)
        (tmp_path / "tuning.json").write_text('{"generation": 3, "workers": {"maxConcurrent": 3}}')
        await asyncio.wait_for(failed.wait(), WAIT_TIMEOUT_SECONDS)
        assert runtime.applied_generation == 0
        await until(lambda: runtime.applied_generation == 3, "the second attempt")
        assert runtime.settings.workers.max_concurrent == 3


@pytest.mark.parametrize("arguments", [{"memory_limit_bytes": 0}, {"queue_size": -1}, {"memory_wait_seconds": -1.0}])
def test_invalid_limits_are_rejected(arguments: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(arguments))):
        Runtime(**arguments)
