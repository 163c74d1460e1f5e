"""Guesses from timing which queued run the runs in flight are waiting for. No I/O.

A *parent* is a run that calls its own Service, and keeps its worker while it waits. That request arrives as a new run,
the *child*, which looks like any other. If parents use all workers, `nested.py` must find a child in the queue.

The kernel shows the gate the agent's outgoing TCP connections, here named *calls*, and when each of them last sent and
received data. That gives two clues. The call of a waiting parent is silent. And a child arrives just after its parent
has sent the call.

Example: both workers are taken by 0.2 s, and the agent sends a call at 1.00 s. Runs enter the queue at 0.5 s, 1.02 s
and 9 s. The second is the likeliest child. Without a run that arrived with a call, it would be the newest one.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from agentscaler_gate.transport.socket_diag import TcpSocket
from agentscaler_runtime.run_queue import Waiter

_SILENT_SECONDS: Final = 5.0
"""A call that has received data within this time is a stream in progress. Heartbeats are usually rarer."""
_TRANSIT_SECONDS: Final = 0.1
"""How long a request may take from the agent to this queue. More would also match runs that arrive by coincidence."""
_START_MARGIN_SECONDS: Final = 1
"""How much earlier than the oldest run in flight a call may seem to have been sent, and still count as that run's."""


@dataclass(frozen=True, slots=True)
class Ranking:
    """The queued runs that could be children of the runs in flight."""

    likeliest_first: list[Waiter]
    """All of them, by how close their arrival was to a call. In a tie, the newest is first."""
    arrived_after_parents: list[Waiter]
    """Those that arrived after all supposed parents had started, in the order of the queue.

    A child arrives after its parent has started. In a deadlock, the child of the newest parent is therefore such a run
    in some pod. A pod without one leaves it to the other pods to end the deadlock.
    """
    arrived_with_call: list[Waiter]
    """Those of `arrived_after_parents` that arrived within `_TRANSIT_SECONDS` of a call, the newest first."""

    @property
    def likeliest_child(self) -> Waiter | None:
        """The run to start first, or None if no run arrived after the parents.

        If none arrived with a call, it is the last one in the queue. The oldest would often be one more parent.
        """
        if self.arrived_with_call:
            return self.arrived_with_call[0]
        return self.arrived_after_parents[-1] if self.arrived_after_parents else None

    def child_of_unanswered_call(self, calls_sent_at: Sequence[float]) -> Waiter | None:
        """Return a run that is very likely the child of one of these calls, or None.

        This test is stricter than that of `likeliest_child`, because the gate rejects the run.
        """
        children = [
            waiter
            for waiter in self.arrived_with_call
            if _seconds_from_nearest_call(waiter, calls_sent_at) <= _TRANSIT_SECONDS
        ]
        # Each child has a call of its own. If more runs match than there are calls, they are probably a burst from an
        # outside client that arrived at that moment by chance.
        are_plausible = 0 < len(children) <= len(calls_sent_at)
        return children[0] if are_plausible else None


def rank(queued: Iterable[Waiter], calls_sent_at: Sequence[float], newest_parent_start: float) -> Ranking:
    """Compare the arrival of each queued run with the times of the calls, and with the start of the newest parent."""
    seconds_from_call = {waiter: _seconds_from_nearest_call(waiter, calls_sent_at) for waiter in queued}
    # Within the transit time, a closer arrival is no better evidence, so those runs tie.
    likeliest_first = sorted(
        seconds_from_call, key=lambda waiter: (max(seconds_from_call[waiter], _TRANSIT_SECONDS), -waiter.arrived_at)
    )
    arrived_after_parents = [waiter for waiter in seconds_from_call if waiter.arrived_at >= newest_parent_start]
    arrived_with_call = [
        waiter
        for waiter in likeliest_first
        if waiter.arrived_at >= newest_parent_start and seconds_from_call[waiter] <= _TRANSIT_SECONDS
    ]
    return Ranking(likeliest_first, arrived_after_parents, arrived_with_call)


def _seconds_from_nearest_call(waiter: Waiter, calls_sent_at: Sequence[float]) -> float:
    return min((abs(waiter.arrived_at - sent_at) for sent_at in calls_sent_at), default=math.inf)


def silent_calls(calls: Sequence[TcpSocket], min_seconds: float, *, oldest_run_seconds: float) -> list[TcpSocket]:
    """Return the calls that have been silent for `min_seconds`, and that a run in flight can have sent."""
    # A call that is older than every run in flight is an idle connection that an earlier run has left open.
    max_age_seconds = oldest_run_seconds + _START_MARGIN_SECONDS
    return [call for call in calls if _is_silent(call, min_seconds) and call.sent_seconds_ago <= max_age_seconds]


def _is_silent(call: TcpSocket, min_seconds: float) -> bool:
    """Return whether a call has sent nothing for `min_seconds`, and is not receiving a stream."""
    received_seconds_ago = math.inf if call.received_seconds_ago is None else call.received_seconds_ago
    return call.sent_seconds_ago >= min_seconds and received_seconds_ago >= min(min_seconds, _SILENT_SECONDS)


def awaits_response(call: TcpSocket) -> bool:
    """Return whether a call has received nothing since it last sent data."""
    return call.received_seconds_ago is None or call.received_seconds_ago > call.sent_seconds_ago
