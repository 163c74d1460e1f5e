"""Derive model calls, tasks and a day of load from recorded sessions of a coding agent."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from itertools import groupby, takewhile
from math import fsum
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from agentscaler_cli.simulate.traces.table import Floats
from benchmarks.traces.recorded import Rows
from benchmarks.traces.servegen import DAY_SECONDS

SESSIONS_PER_DAY = 2500
MAX_TOOL_SECONDS = 300.0
"""A longer wait for a tool is probably a user who has not yet approved the call."""
MAX_USER_GAP_SECONDS = 1800.0


class Call(NamedTuple):
    """One model call. The fields are the columns of the file."""

    sess: int
    sub: int
    """1 inside a sub-agent."""
    turn: int
    t_rel: float
    kind: str
    """Whether a message of the `user` or the result of a `tool` came before."""
    input_tokens: int
    prefix_tokens: int
    """The input tokens that repeat the start of the previous call."""
    output_tokens: int
    api_s: float
    api_imputed: int
    """1 if the duration was not recorded and comes from a fit."""
    think_s: float
    """The wait before the call."""


class Task(NamedTuple):
    """The calls from one message of the user to the next."""

    number: int
    user_gap_s: float
    n_calls: int
    llm_s: float
    tool_s: float
    input_tokens: int
    prefix_tokens: int
    output_tokens: int
    max_context: int


def read_calls(folder: Path, sessions: list[int]) -> list[Call]:
    """Return the calls of these sessions. Missing durations come from a linear fit on the tokens of the others."""
    calls: list[Call] = []
    for number in sessions:
        session = json.loads((folder / "traces" / f"trace_{number:04d}.json").read_text())
        calls += _calls(number, session["requests"], session["block_size"], sub=0)
    tokens = np.array([(1, c.output_tokens, c.input_tokens - c.prefix_tokens, c.prefix_tokens) for c in calls], float)
    measured = np.array([not call.api_imputed for call in calls])
    fit = np.linalg.lstsq(tokens[measured], np.array([call.api_s for call in calls])[measured], rcond=None)[0]
    return [
        call._replace(api_s=round(seconds, 2)) if call.api_imputed else call
        for call, seconds in zip(calls, (tokens @ fit).tolist(), strict=True)
    ]


def tasks_of(calls: Sequence[Call]) -> list[Task]:
    """Return the tasks of one session, without the calls of its sub-agents."""
    groups: list[list[Call]] = []
    for call in (call for call in calls if not call.sub):
        if call.kind == "user" or not groups:
            groups.append([])
        groups[-1].append(call)
    # Nothing was measured of a task that is a single call without a duration.
    return [_task(number, group) for number, group in enumerate(groups, 1) if group[1:] or not group[0].api_imputed]


def day(calls: Sequence[Call], arrivals: Floats, rng: np.random.RandomState) -> Rows:
    """Yield the tasks of random sessions, each of which starts at a random one of these arrival times."""
    yield "t_seconds", "session_instance", "source_session", "source_task", *Task._fields[2:]
    found = [(number, tasks_of(list(group))) for number, group in groupby(calls, lambda call: call.sess)]
    sessions = [(number, tasks) for number, tasks in found if tasks]
    rows: list[tuple[float, ...]] = []
    for instance, time in enumerate(sorted(rng.choice(arrivals, SESSIONS_PER_DAY).tolist())):
        number, tasks = sessions[rng.randint(len(sessions))]
        begin = time
        for task in tasks:
            if task is not tasks[0]:
                begin += min(task.user_gap_s, MAX_USER_GAP_SECONDS)
            rows.append((round(begin, 1), instance, number, task.number, *task[2:]))
            begin += task.llm_s + task.tool_s
    yield from sorted(row for row in rows if row[0] < DAY_SECONDS)


def _calls(session: int, requests: list[dict[str, Any]], block_tokens: int, *, sub: int) -> Iterator[Call]:
    turn, previous = 0, list[int]()
    for request in requests:
        if request["type"] == "subagent":
            yield from _calls(session, request["requests"], block_tokens, sub=1)
            continue
        blocks, seconds = request["hash_ids"], request.get("api_time")
        shared = len(list(takewhile(lambda pair: pair[0] == pair[1], zip(blocks, previous, strict=False))))
        yield Call(
            sess=session,
            sub=sub,
            turn=turn,
            t_rel=round(float(request["t"]), 1),
            kind="tool" if "tool_result" in request["input_types"] else "user",
            input_tokens=request["in"],
            prefix_tokens=shared * block_tokens,
            output_tokens=request["out"],
            api_s=float(seconds or 0),
            api_imputed=int(seconds is None),
            think_s=float(request.get("think_time") or 0),
        )
        turn, previous = turn + 1, blocks


def _task(number: int, calls: list[Call]) -> Task:
    return Task(
        number=number,
        user_gap_s=calls[0].think_s,
        n_calls=len(calls),
        llm_s=round(fsum(call.api_s for call in calls), 1),
        tool_s=round(fsum(min(call.think_s, MAX_TOOL_SECONDS) for call in calls[1:]), 1),
        input_tokens=sum(call.input_tokens for call in calls),
        prefix_tokens=sum(call.prefix_tokens for call in calls),
        output_tokens=sum(call.output_tokens for call in calls),
        max_context=max(call.input_tokens for call in calls),
    )
