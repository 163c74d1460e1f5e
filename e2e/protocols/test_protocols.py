"""Agent servers and their clients work behind a gate with default options, and lose nothing in a drain."""

from __future__ import annotations

import time

import pytest

from agentscaler_gate.work.jobs import ASSUMED_LOAD_SECONDS, QUIET_SECONDS
from agentscaler_gate.work.outlook import DrainLimits
from e2e.protocols.pod import Pod, pod
from e2e.protocols.workers import WORKERS
from harness.process import WAIT_TIMEOUT_SECONDS

__all__ = ["pod"]


@pytest.mark.parametrize(
    ("server", "client", "runs"),
    [
        ("mcp", "mcp-elicitation", WORKERS),
        ("a2a", "a2a-cancel", WORKERS),
        ("adk", "adk-control", WORKERS),
        ("langgraph", "langgraph-control", 2 * WORKERS),  # creating a thread is a run too
    ],
)
def test_control_messages_pass_while_all_workers_are_busy(pod: Pod, server: str, client: str, runs: int) -> None:
    pod.start(server, client, WORKERS)
    pod.wait(lambda: not pod.client.alive, "the client has all results")
    assert pod.client.returncode == 0, pod.client.log.read_text()
    assert pod.metric("agent_queue_wait_seconds_count") == runs
    assert pod.metric("agent_early_responses_total") == 0


@pytest.mark.parametrize(
    ("server", "client", "jobs"),
    [
        ("mcp", "mcp", WORKERS),
        ("mcp-sse", "mcp-sse", 30),
        ("a2a", "a2a", 30),
        ("gradio", "gradio", 20),
        ("langgraph", "langgraph-join", 12),
        ("langgraph", "langgraph-poll", 12),
    ],
)
def test_a_drain_loses_no_job(pod: Pod, server: str, client: str, jobs: int) -> None:
    pod.start(server, client, jobs)
    pod.wait_for_files("started-*", jobs)
    in_background = server != "mcp"
    # The GET stream of the session is new, so it may still deliver an answer. The drain waits for that until its limit.
    within_seconds = DrainLimits().silent_seconds if server == "mcp" else QUIET_SECONDS
    assert (pod.drain(jobs, within_seconds=within_seconds) > 0) == in_background
    assert pod.metric("agent_early_responses_total") == (jobs if in_background else 0)
    if server == "mcp":  # the session's idle GET stream has added no run
        assert pod.metric('agent_requests_total{status="success"}') == jobs


def test_adk_runs_are_limited_counted_and_drained(pod: Pod) -> None:
    jobs = WORKERS + 4
    pod.start("adk", "adk", jobs)
    pod.wait_for_files("started-*", WORKERS)
    pod.wait(lambda: pod.metric("agent_queue_depth") == jobs - WORKERS, "the other runs are queued")
    assert pod.metric("agent_inflight_requests") == WORKERS
    pod.drain(jobs, within_seconds=WAIT_TIMEOUT_SECONDS)
    assert pod.metric('agent_requests_total{status="success"}') == jobs


def test_a_drain_waits_for_a_silent_run_that_a_langgraph_command_started(pod: Pod) -> None:
    jobs = 4
    pod.start("langgraph", "langgraph-commands", jobs)
    pod.wait_for_files("started-*", jobs)
    time.sleep(QUIET_SECONDS)  # the event streams are now idle
    pod.drain(jobs, within_seconds=ASSUMED_LOAD_SECONDS)


@pytest.mark.parametrize("transport", ["polling", "websocket", "upgrade"])
def test_idle_socketio_clients_hold_no_worker_and_a_drain_loses_no_job(pod: Pod, transport: str) -> None:
    clients = WORKERS + 4
    pod.start("socketio", f"socketio-{transport}", clients)
    pod.wait_for_files("connected")
    pod.wait(lambda: pod.metric("agent_inflight_requests") == 0, "all workers are free")
    (pod.directory / "start").touch()
    pod.wait_for_files("started-*", clients)
    pod.drain(clients, within_seconds=2 * QUIET_SECONDS)
    assert pod.metric("agent_early_responses_total") == 0


def test_get_streams_are_load_while_they_wait_inside_the_agent_and_a_drain_loses_none(pod: Pod) -> None:
    jobs = WORKERS + 4
    pod.start("event-source", "event-source", jobs)
    pod.wait_for_files("started-*", 4)
    pod.wait(lambda: pod.metric("agent_inflight_requests") == jobs, "all streams but the idle one are load")
    assert pod.metric("agent_queue_depth") == 0
    pod.drain(jobs, within_seconds=WAIT_TIMEOUT_SECONDS)
    assert pod.metric('agent_requests_total{status="success"}') == 1 + jobs
    assert pod.metric('agent_request_duration_seconds_bucket{le="1.0",status="success"}') == 0
    assert pod.metric('agent_requests_total{status="error"}') == 0
