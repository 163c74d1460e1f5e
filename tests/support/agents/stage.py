"""A test agent as a real process with its settings volume, and a client for it."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import psutil
import requests
from aiohttp import ClientSession
from prometheus_client.parser import text_string_to_metric_families

from harness.fleet.mount import Volume
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

TIME_SCALE = 0.02
PATIENT = ("--call-timeout-seconds", "30")
"""Flags for an agent whose provider calls must all succeed. A busy machine can stall for seconds."""
HASTY = ("--call-timeout-seconds", "2.4")
"""Flags for an agent whose provider calls should time out."""
LONG_RUNS = ("--run-seconds", "200")
"""Flags for an agent whose runs take about 4 s."""

RunResult = tuple[int, dict[str, str], Any]
"""Status, headers and body."""


class Agent:
    """An agent process. Call `start` to start it.

    Args:
        directory: Holds its log and its settings.
        argv: The command. The port and the settings directory are appended.
        env: Variables in addition to the environment of the tests.
        cwd: The working directory.
    """

    def __init__(
        self,
        directory: Path,
        argv: Sequence[str | Path],
        *,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> None:
        port = free_port()
        self.url = f"http://127.0.0.1:{port}"
        self.volume = Volume(directory / "settings")
        arguments = ("--port", str(port), "--settings-dir", self.volume.directory)
        self.process = Process([*argv, *arguments], directory / "agent.log", env=env, cwd=cwd)

    def start(self) -> None:
        self.process.start_serving(f"{self.url}/readyz", "the agent")

    def tune(self, generation: int, *, other_files: Mapping[str, str] | None = None, **sections: Any) -> None:
        """Publish `tuning.json` and any other files in the settings volume, as the kubelet does."""
        files = {"tuning.json": json.dumps({"generation": generation, **sections}), **(other_files or {})}
        self.volume.show({name: content.encode() for name, content in files.items()})

    def metric(self, name: str, **labels: str) -> float:
        text = requests.get(f"{self.url}/metrics", timeout=REQUEST_SECONDS).text
        for family in text_string_to_metric_families(text):
            for sample in family.samples:
                if sample.name == name and sample.labels == labels:
                    return sample.value
        raise AssertionError(f"no series {name} {labels}")

    def resident_megabytes(self) -> float:
        return float(psutil.Process(self.process.pid).memory_info().rss) / 1e6


class RunClient:
    """Sends runs to an agent and returns the status, headers and body of each response."""

    def __init__(self, session: ClientSession, agent: Agent) -> None:
        self._session = session
        self._agent = agent

    async def run(self, **body: Any) -> RunResult:
        async with self._session.post(f"{self._agent.url}/run", json=body) as response:
            return response.status, dict(response.headers), await response.json(content_type=None)

    def start(self, count: int, **body: Any) -> list[asyncio.Task[RunResult]]:
        return [asyncio.create_task(self.run(**body)) for _ in range(count)]

    async def statuses(self, count: int, **body: Any) -> list[int]:
        return [status for status, _, _ in await asyncio.gather(*self.start(count, **body))]


async def until(condition: Callable[[], bool], what: str, timeout_seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
    await asyncio.to_thread(wait_until, condition, timeout_seconds, what)
