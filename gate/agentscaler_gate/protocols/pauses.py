"""Learns from an agent's traffic after which messages its connections fall idle. No I/O.

Question: how much silence after this message shows that the agent owes nothing more?

A word such as `done` is only a *hint*, because some agents also send it before a tool call. The evidence is a table
with a row for each *kind* of message: how often it was the last one, and what the agent has sent after it otherwise.

Invariant: once the agent has continued after a kind of message, no silence after that kind is enough.

Two cases always need 60 s of silence. One is a last message that has a sentence and no end word. The other is an end
message that more output has followed on a connection without questions, where a continued answer looks like the next
one.

Example: a new pod needs 60 s of silence after `{"type": "done"}`. Five times, a client's next question follows that
message. From then on 2 s are enough. If a title had once followed it after 5 s, the gate would need 10 s.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final, NamedTuple

from cachetools import LRUCache

from agentscaler_runtime.socket_activity import IDLE_SECONDS

ENDINGS_TO_LEARN: Final = 5
"""A kind of message must have been the last one this many times before the gate relies on it."""
DOUBT_SECONDS: Final = 60.0
"""The silence that is needed after a message that is probably the last one, but not for certain."""
_PAUSE_MARGIN: Final = 2
"""The factor on the longest pause so far, because the next one may be longer."""
_MAX_KINDS: Final = 512
"""The most kinds that are remembered, which bounds the memory."""


class Kind(NamedTuple):
    """What similar messages have in common."""

    route: str
    """The path of the connection, without the IDs in it."""
    is_from_client: bool
    was_asked: bool
    """Whether the connection has carried a question. Otherwise a next answer looks like more of the last one."""
    message_type: bytes
    is_hint: bool
    """Whether the message says that nothing follows, as an end word, an error or a rating does."""


@dataclass(slots=True)
class _Row:
    times_last: int = 0
    longest_pause_seconds: float = 0.0
    was_continued: bool = False


@dataclass(slots=True)
class Message:
    """One message of a connection. It reads and updates the row of its kind, so it profits from later evidence."""

    kind: Kind
    at: float
    is_marker: bool
    """Whether it is a hint, or has a type and no sentence. Any other message can be the first part of an answer."""
    _row: _Row

    @property
    def settled_at(self) -> float:
        """When the silence after it shows that the agent owes nothing. It is infinite if no silence does."""
        row = self._row
        if row.was_continued:
            return math.inf
        if row.times_last < ENDINGS_TO_LEARN:
            return self.at + DOUBT_SECONDS if self.kind.is_hint else math.inf
        if not self.is_marker:
            return self.at + DOUBT_SECONDS
        return self.at + min(max(IDLE_SECONDS, _PAUSE_MARGIN * row.longest_pause_seconds), DOUBT_SECONDS)

    @property
    def likely_settled_at(self) -> float:
        """When more output becomes unlikely. A pod that cannot afford to wait for `settled_at` relies on this.

        An end word needs no doubt if no client has asked for anything, as after a greeting. Answers without an end
        message end in an ordinary token, so the only evidence for them is that such a token was often the last one.
        The pauses on a connection without questions do not count, because they include the time between answers.
        """
        row = self._row
        kind = self.kind
        if kind.is_hint and not kind.was_asked:
            return self.at + IDLE_SECONDS
        if row.times_last < ENDINGS_TO_LEARN:
            return self.settled_at
        usual_seconds = max(DOUBT_SECONDS, _PAUSE_MARGIN * row.longest_pause_seconds * kind.was_asked)
        return min(self.settled_at, self.at + usual_seconds)

    def was_last(self) -> None:
        """Record that the agent has sent no more of its answer."""
        self._row.times_last += 1

    def was_followed(self, now: float, *, continues: bool) -> None:
        """Record that the agent has sent more. `continues` says that this is part of the answer."""
        row = self._row
        row.longest_pause_seconds = max(row.longest_pause_seconds, now - self.at)
        row.was_continued |= continues


class Pauses:
    """The table of one gate. All its connections share it."""

    def __init__(self) -> None:
        self._rows: LRUCache[Kind, _Row] = LRUCache(_MAX_KINDS)

    def message(self, kind: Kind, at: float, *, is_marker: bool) -> Message:
        """Return a message that has arrived at this time."""
        try:
            row = self._rows[kind]
        except KeyError:
            row = self._rows.setdefault(kind, _Row())
        return Message(kind, at, is_marker, row)
