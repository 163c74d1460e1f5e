"""Recognizes background jobs in the responses of A2A, MCP and LangGraph servers.

These servers can respond at once with the ID and state of a *job*, and do the work afterwards. The gate reads those
states, so that a terminating pod waits for its unfinished jobs.

Example: the response `{"result": {"taskId": "t1", "status": "working"}}` describes the unfinished MCP task `t1`. A
later response with the status `completed` shows that it has ended.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Final

MAX_BYTES: Final = 65_536
"""Larger responses are not examined."""

_STATE: Final = re.compile(rb'"state"\s*:\s*"(?:TASK_STATE_)?([\w-]+)"')
"""The state of an A2A task. Depending on the protocol's version, it is `working` or `TASK_STATE_WORKING`."""
_UNFINISHED_TASK: Final = ("submitted", "working")
"""The states of an A2A or MCP task in which the agent has work."""
_UNFINISHED_RUN: Final = ("pending", "running")
"""The same for a LangGraph run."""
_MAX_ID_LENGTH: Final = 200
"""The most characters of a job's ID that are kept, which bounds the memory."""


@dataclass(frozen=True, slots=True)
class Job:
    """An A2A or MCP task, or a LangGraph run."""

    id: str
    unfinished: bool
    """Whether the agent is working on it. A task that waits for its user is not being worked on."""


def jobs_in(body: bytes) -> list[Job]:
    """Return the jobs that a JSON response describes."""
    # Most responses describe no job. This search saves parsing them.
    if b'"run_id"' not in body and b'"contextId"' not in body and b'"taskId"' not in body:
        return []
    try:
        value = json.loads(body)
    except (ValueError, RecursionError):
        return []
    match value:
        case {"type": "success", "result": {"run_id": str(job_id)}}:  # a LangGraph command has started a run
            return [Job(job_id[:_MAX_ID_LENGTH], unfinished=True)]
    # JSON-RPC wraps the job in `result`, and A2A can wrap it again in `task`.
    for wrapper in ("result", "task"):
        if isinstance(value, dict) and isinstance(value.get(wrapper), dict):
            value = value[wrapper]
    candidates = value if isinstance(value, list) else [value]
    return [job for candidate in candidates if (job := _job(candidate))]


def task_is_unfinished(event: bytes) -> bool | None:
    """Return whether an event of an A2A stream shows an unfinished task, or None if it has no state."""
    state = _STATE.search(event)
    return None if state is None else state[1].decode().lower() in _UNFINISHED_TASK


def _job(value: object) -> Job | None:
    """Read a LangGraph run, an A2A task or an MCP task, in that order."""
    match value:
        case {"run_id": str(job_id), "assistant_id": _, "status": str(status)}:
            return Job(job_id[:_MAX_ID_LENGTH], status in _UNFINISHED_RUN)
        case {"id": str(job_id), "contextId": _, "status": {"state": str(state)}}:
            return Job(job_id[:_MAX_ID_LENGTH], state.removeprefix("TASK_STATE_").lower() in _UNFINISHED_TASK)
        case {"taskId": str(job_id), "status": str(status)}:
            return Job(job_id[:_MAX_ID_LENGTH], status in _UNFINISHED_TASK)
    return None
