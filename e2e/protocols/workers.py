"""Keeps all workers of a gate busy with jobs. Clients use it in the agent's working directory, in every environment."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from urllib.request import urlopen

WORKERS = 8
NAMES = [f"run-{number}" for number in range(WORKERS)]
LONG_SECONDS = 2.0
"""An age at which the gate has classified a request as long."""
TIMEOUT_SECONDS = 60.0
RUNNING, QUEUED = "agent_inflight_requests", "agent_queue_depth"

Run = Callable[[str], Awaitable[object]]
"""Sends the request that starts the job with this name, and returns the response."""


def metric(admin_url: str, name: str) -> float:
    with urlopen(f"{admin_url}/metrics", timeout=TIMEOUT_SECONDS) as response:
        return next(float(line.split()[1]) for line in response if line.startswith(f"{name} ".encode()))


def count(pattern: str) -> int:
    return len(list(Path().glob(pattern)))


def release() -> None:
    Path("release").touch()


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while not condition():  # noqa: ASYNC110 (another process changes the state)
            await asyncio.sleep(0.1)


async def expect(admin_url: str, *, running: int, queued: int) -> None:
    """Wait until the gate exports these numbers of runs."""

    def exported() -> tuple[float, float]:
        return metric(admin_url, RUNNING), metric(admin_url, QUEUED)

    try:
        await until(lambda: exported() == (running, queued))
    except TimeoutError:
        raise AssertionError(f"the running and queued runs are {exported()}, not {running, queued}") from None


async def fill(admin_url: str, run: Run) -> list[asyncio.Task[object]]:
    """Start one long run for each worker."""
    runs = [asyncio.ensure_future(run(name)) for name in NAMES]
    await until(lambda: count("started-run-*") == WORKERS or any(each.done() for each in runs))
    assert not (ended := [each.result() for each in runs if each.done()]), ended
    await asyncio.sleep(LONG_SECONDS)
    await expect(admin_url, running=WORKERS, queued=0)
    return runs


@asynccontextmanager
async def busy(admin_url: str, run: Run, *, queued: int = 1) -> AsyncIterator[None]:
    """Hold all workers, and queue further runs. Check that no run starts or ends in the block, and all end after it."""
    runs = await fill(admin_url, run)
    runs += [asyncio.ensure_future(run(f"run-{WORKERS + number}")) for number in range(queued)]
    await expect(admin_url, running=WORKERS, queued=queued)
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        yield
    await expect(admin_url, running=WORKERS, queued=queued)
    assert count("started-run-*") == WORKERS
    assert not any(each.done() for each in runs)
    release()
    await asyncio.wait_for(asyncio.gather(*runs), TIMEOUT_SECONDS)
    assert count("finished-run-*") == len(runs)
