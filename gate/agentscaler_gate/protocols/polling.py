"""Tracks Socket.IO sessions that use HTTP long polling in place of a WebSocket.

The gate records when each session last carried a message, so that a terminating pod waits for the work that the message
may have started. A request names its session in the query, as in `/socket.io/?transport=polling&sid=abc`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from agentscaler_runtime.socket_activity import MessageActivity

MAX_SESSIONS: Final = 1_000
"""The most sessions that are tracked, which bounds the memory. The least recently used one is forgotten first."""


class PollingSessions:
    """The activity of the most recently used sessions.

    A client sends messages with POST requests and receives them with GET requests. None of these requests lasts as long
    as the work that a message starts, so the activity belongs to the session.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._sessions: dict[int, MessageActivity] = {}  # by the hash of the ID, least recently used first

    def __iter__(self) -> Iterator[MessageActivity]:
        return iter(self._sessions.values())

    def of(self, target: str) -> MessageActivity | None:
        """Return the session that a request's path and query name, if any."""
        if (key := _key(target)) is None:
            return None
        activity = self._sessions.pop(key) if key in self._sessions else MessageActivity(self._clock)
        self._sessions[key] = activity
        if len(self._sessions) > MAX_SESSIONS:
            del self._sessions[next(iter(self._sessions))]
        return activity

    def forget(self, target: str) -> None:
        """Remove a session that the agent does not know."""
        if (key := _key(target)) is not None:
            self._sessions.pop(key, None)


def _key(target: str) -> int | None:
    """Return a hash of the session's ID, or None if the URL names none. Clients choose the ID, so it can be long."""
    path, _, query = target.partition("?")
    if not path.endswith("/socket.io/"):
        return None
    return next((hash(parameter) for parameter in query.split("&") if parameter.startswith("sid=")), None)
