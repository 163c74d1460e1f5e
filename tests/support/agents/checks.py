"""Checks that apply to the test agents of every language."""

from __future__ import annotations

import asyncio

import psutil
import requests

from harness.process import REQUEST_SECONDS, serves
from tests.support.agents.stage import Agent, RunClient, until

INVALID_BODIES = ("[]", '{"colour": 1}', '{"key": 7}', '{"memory_factor": "3"}', '{"memory_factor": 1e9}', "{")


async def drains(agent: Agent, http_client: RunClient, *, busy: int, waiting: int) -> None:
    """Check that SIGTERM rejects queued and new runs, and lets in-flight runs finish.

    Args:
        agent: An agent started with `LONG_RUNS`.
        http_client: A client of the agent.
        busy: The number of runs that occupies every worker.
        waiting: The number of additional runs, which are queued.
    """
    runs = http_client.start(busy)
    await until(lambda: agent.metric("agent_inflight_requests") == busy, "all workers are busy")
    queued = http_client.start(waiting)
    await until(lambda: agent.metric("agent_queue_depth") == waiting, "the others wait")
    psutil.Process(agent.process.pid).terminate()
    await until(lambda: not serves(f"{agent.url}/readyz"), "unready at once")
    for status, headers, body in await asyncio.gather(*queued):
        assert (status, body) == (503, {"rejected": "draining"})
        assert int({name.lower(): value for name, value in headers.items()}["retry-after"]) >= 1
    assert (await http_client.run())[0] == 503
    assert [status for status, _, _ in await asyncio.gather(*runs)] == [200] * busy
    await until(lambda: not agent.process.alive, "the agent exits")
    assert agent.process.returncode == 0


async def frees_workers_on_disconnect(agent: Agent, http_client: RunClient) -> None:
    """Check that a disconnect frees the worker. The agent must have eight workers and `LONG_RUNS`."""
    runs = http_client.start(8)
    await until(lambda: agent.metric("agent_inflight_requests") == 8, "all workers are busy")
    for run in runs:
        run.cancel()
    await until(lambda: agent.metric("agent_inflight_requests") == 0, "all workers are free")


def rejects_invalid_bodies(agent: Agent) -> None:
    for body in INVALID_BODIES:
        assert requests.post(f"{agent.url}/run", data=body, timeout=REQUEST_SECONDS).status_code == 400, body
