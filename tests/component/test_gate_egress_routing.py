"""The egress proxy sends calls where the agent would have sent them, and keeps its connections alive."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.component.agent_stage import until as until_true
from tests.component.test_gate_egress_failures import Stage, stage

__all__ = ["stage"]

KEEP_ALIVE_TIMER = "02"
TICKS_PER_SECOND = 100


def keep_alive_seconds(remote_port: int) -> list[float]:
    """Return the time until the next keep-alive probe of each connection to a local port that has such a timer."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    timers = [row[5].split(":") for row in rows if row[2].endswith(f":{remote_port:04X}")]
    return [int(ticks, 16) / TICKS_PER_SECOND for kind, ticks in timers if kind == KEEP_ALIVE_TIMER]


async def test_connections_to_providers_have_tcp_keep_alive(stage: Stage) -> None:
    stage.provider.answers = [stage.provider.waits]
    call = asyncio.create_task(stage.call("a"))
    await until_true(lambda: bool(keep_alive_seconds(stage.provider.port)), "a keep-alive timer")
    assert max(keep_alive_seconds(stage.provider.port)) <= 60
    stage.provider.go_on.set()
    assert await call == 200
