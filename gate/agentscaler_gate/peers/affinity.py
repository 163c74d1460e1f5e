"""State in an agent that no session header names, and the runs that must therefore stay where they arrive. No I/O.

Invariant: a run moves to a peer only if nothing in it suggests that its client has chosen this pod. While the
pod has a free worker, a run moves only if no other request suggests that either: the run itself may create the state.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from agentscaler_gate.peers.sessions import Sessions, handle_key
from agentscaler_gate.protocols import handles
from agentscaler_runtime.json_rpc import Message
from agentscaler_runtime.kinds import Kind

_MAX_JOB_PATHS: Final = 256
LOCAL_RUNS: Final = 5
"""The first runs of a kind stay, so that their clients can show whether they come back for state."""
STATE_SECONDS: Final = 3600.0
"""How long a service counts as stateful after a request that may refer to state."""
_EXAMINED_BYTES: Final = 1_024
"""IDs come before or after a long prompt, so only this much of each end of a body is searched."""
_STATE_NAME: Final = re.compile(
    rb"(?:session|thread|conversation|context|chat|task|job|run|response|message|user)[_-]?id|[?&]id="
)
_ID_SEGMENT: Final = re.compile(r"/(?!v[0-9]\w{0,7}(?:/|\Z))[^/0-9]*+[0-9]")
"""A path segment that has a digit, and is not an API version."""


class Affinity:
    """Records the handles that this pod's agent issues in `sessions`."""

    def __init__(self, sessions: Sessions, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._state_at = -math.inf
        self._sessions = sessions
        self._job_paths: dict[int, None] = {}
        """An ordered set of the hashed paths at which runs were answered with 202."""

    @property
    def has_seen_jobs(self) -> bool:
        """Whether any run has been answered with 202."""
        return bool(self._job_paths)

    def may_move_early(self, kind: Kind | None) -> bool:
        """Return whether a movable run may leave although a worker is free. Without a kind, it is known to be a run."""
        # A quick request creates or controls something in this pod, and is no load that is worth moving.
        is_run = kind is None or (len(kind.seconds) >= LOCAL_RUNS and not kind.is_quick)
        return is_run and self._clock() >= self._state_at + STATE_SECONDS

    def note_request(self, headers: Mapping[str, str], target: str, body: bytes) -> None:
        """Look for an ID in a client's request that belongs to no session. `body` can be only its beginning."""
        names = (
            f"{target} {' '.join(headers)} ".encode(errors="replace") + body[:_EXAMINED_BYTES] + body[-_EXAMINED_BYTES:]
        )
        if _ID_SEGMENT.search(target.partition("?")[0]) or _STATE_NAME.search(names.lower()):
            self._state_at = self._clock()

    def may_move(self, headers: Mapping[str, str], target: str, messages: Sequence[Message]) -> bool:
        """Return whether any pod can serve a run that names no session."""
        if "Cookie" in headers:  # a load balancer may have used it to choose this pod
            return False
        if any(each.params != {} for each in messages):  # they name state, or were too long to be read
            return False
        if not self._job_paths:
            return True
        # A job takes a worker only for a moment, and the gates cannot route IDs that each pod counts from 1.
        starts_job = hash(target.partition("?")[0]) in self._job_paths
        return not starts_job and not any(self._sessions.owns(handle_key(each)) for each in handles.ids_in(target))

    def reader(
        self, target: str, status: int, headers: Mapping[str, str], *, json_rpc: bool, local: bool
    ) -> Callable[[bytes], None] | None:
        """Note the response to a run. Return a function that needs each chunk of its body before the client has it."""
        if json_rpc:
            return handles.mcp_reader(self._issued) if local else None
        if status != 202:
            return None
        self._job_paths[hash(target.partition("?")[0])] = None
        if len(self._job_paths) > _MAX_JOB_PATHS:
            del self._job_paths[next(iter(self._job_paths))]
        return handles.job_reader(target, headers, self._issued) if local else None

    def _issued(self, handle: str) -> None:
        self._sessions.issued(handle_key(handle))
