"""Recognizes the session of a request, and records the sessions that this pod owns. No I/O.

A *session* is a series of requests that need state in one agent's memory. With the shared queue, the gates of all pods
(*peers*) route each such request to that agent's pod. They route a *handle* in the same way, which is an ID that the
agent has issued for a task or a job. The *journal* is a file that keeps both across a restart of the gate.

Question: is this session's state in this pod's agent? If so, the pod *owns* it, and peers send its requests here. An
owned session is *active* once the agent has served it, and *inactive* before that and after it has ended. An active
session is *live* while it is in use or was used recently.

Invariant: the pod owns a session from before its client can know the ID, and ownership ends only when the table is
full. An MCP session is never claimed on the word of a client alone, because it may exist in a pod that was not found.
After a restart of the gate, the sessions in its journal are *unconfirmed*: another pod may have taken them meanwhile.

Example: the agent answers `initialize` with a new `Mcp-Session-Id`, which makes the session active. After 600 s without
a request, it no longer counts in `agent_sessions`. A successful DELETE makes it inactive. The pod owns it throughout.
"""

from __future__ import annotations

import math
import re
import time
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from enum import StrEnum
from itertools import takewhile
from typing import Final
from urllib.parse import quote, unquote

import prometheus_client

from agentscaler_gate.peers.journal import Journal
from agentscaler_gate.peers.protocol import digest
from agentscaler_gate.protocols import handles
from agentscaler_gate.protocols.sse_sessions import SseSession, session_key
from agentscaler_runtime.json_rpc import Message

MCP_HEADER: Final = "mcp-session-id"
"""The header in which MCP's Streamable HTTP transport names a session."""
IDLE_SECONDS: Final = 600.0
"""How long an unused session counts as live. Clients often leave without ending their session."""
MAX_LIVE: Final = 20_000
"""The most active sessions, and the most handles. It bounds the memory, and the least recently used go first."""
MAX_INACTIVE: Final = 5_000
"""The most inactive sessions. They have their own bound, so that rejected requests cannot displace active ones."""
_SSE_PARAMETER: Final = re.compile(r"[?&]session_?id=", re.IGNORECASE)
"""How the MCP SDKs name the session in the message URL of the HTTP+SSE transport."""
_NO_SESSION: Final = nullcontext()
"""The context of a request without a session. It is shared, which saves an object for each such request."""
_MAX_SSE_KEY: Final = 1_024
"""The longest key of an HTTP+SSE session, in characters. It is not hashed, and peers send it in a header."""
_HEADER_NAME: Final = re.compile(r"[!#$%&'*+.^_`|~0-9a-z-]+")
"""A valid header name in lower case."""
_RESERVED_HEADER: Final = re.compile(
    r"host|connection|keep-alive|expect|te|trailer|transfer-encoding|upgrade|(content|proxy|agentscaler)-.*"
)
"""The headers that describe the message or the connection, and those of the gates."""


def is_session_header(name: str) -> bool:
    """Return whether a header can name a session. Those that describe the message or the connection cannot."""
    return _HEADER_NAME.fullmatch(name.lower()) is not None and _RESERVED_HEADER.fullmatch(name.lower()) is None


class SessionType(StrEnum):
    """How a request names its session."""

    MCP = "mcp"
    """`Mcp-Session-Id`. The server assigns the ID."""
    CUSTOM = "custom"
    """A header that the user has named. The client may choose the ID, so an unknown ID starts a session."""
    SSE = "sse"
    """The message URL of MCP's HTTP+SSE transport. The session lasts as long as its stream."""
    HANDLE = "handle"
    """The ID of a task or job, or the state of an unfinished call. It is routed, but does not count as a session."""


class Session(str):
    """The key of a session, in the form `KIND:NAME`. Header values are hashed, which bounds their size."""

    __slots__ = ()

    @property
    def kind(self) -> str:
        """The value of a `SessionType`."""
        return self.partition(":")[0]


def handle_key(handle: str) -> Session:
    """Return the key under which a handle is routed."""
    return Session(f"{SessionType.HANDLE}:{digest(handle)}")


def names_sse_session(target: str) -> bool:
    """Return whether a URL looks like the message URL of MCP's HTTP+SSE transport."""
    return _SSE_PARAMETER.search(target) is not None


class Sessions:
    """Recognizes sessions, and records those of this pod.

    Args:
        registry: The registry of the gate's metrics.
        headers: Session headers in addition to `Mcp-Session-Id`.
        idle_seconds: How long an unused session counts as live.
        clock: A monotonic clock, in seconds.
        journal: Keeps the sessions across restarts of the gate.

    Attributes:
        streams: The open sessions with the HTTP+SSE transport, which `Progress` maintains.
        requests: Counts the requests that belong to a session, by route.
    """

    def __init__(
        self,
        registry: prometheus_client.CollectorRegistry,
        headers: Sequence[str] = (),
        idle_seconds: float = IDLE_SECONDS,
        clock: Callable[[], float] = time.monotonic,
        journal: Journal | None = None,
    ) -> None:
        self._journal = journal
        self._unconfirmed = dict.fromkeys(map(Session, journal.read() if journal else ()))
        """The sessions and handles that the journal had when the gate started."""
        self._handles: OrderedDict[Session, None] = OrderedDict()
        self._headers = tuple(dict.fromkeys([MCP_HEADER, *(each.lower() for each in headers)]))
        self._idle_seconds = idle_seconds
        self._clock = clock
        self._used_at: OrderedDict[Session, float] = OrderedDict()
        """The active sessions with the time of their last use, least recently used first."""
        self._inactive: OrderedDict[Session, None] = OrderedDict()
        """The sessions that have ended, or that the agent has not served yet."""
        self._open_requests: Counter[Session] = Counter()
        self._stream_used_at = -math.inf
        self.streams: dict[str, SseSession] = {}
        live = prometheus_client.Gauge("agent_sessions", "Number of live sessions in this pod.", registry=registry)
        live.set_function(self.live)
        self._created_total = prometheus_client.Counter(
            "agent_sessions_created", "Sessions with a session header that this pod has served.", registry=registry
        )
        self.requests = prometheus_client.Counter(
            "agent_session_requests", "Requests that belong to a session, by route.", ["route"], registry=registry
        )
        for route in ("local", "forwarded"):
            self.requests.labels(route)

    def named_in(self, headers: Mapping[str, str]) -> list[Session]:
        """Return the sessions in the case-insensitive headers of a request or response, with MCP's first."""
        sessions = []
        for name in self._headers:
            if value := headers.get(name):
                kind = SessionType.MCP if name == MCP_HEADER else SessionType.CUSTOM
                sessions.append(Session(f"{kind}:{digest(f'{name}:{value}')}"))
        return sessions

    def of_request(self, headers: Mapping[str, str], target: str, messages: Sequence[Message]) -> Session | None:
        """Return the session that a request belongs to."""
        if named := self.named_in(headers):
            return named[0]
        if not messages and not self.streams:
            return None
        key = session_key(target)
        # The stream of an HTTP+SSE session can be open here. If it is in another pod, only the URL's form shows that.
        is_sse_message = key in self.streams or (bool(messages) and names_sse_session(target))
        if is_sse_message and len(key) <= _MAX_SSE_KEY:
            return Session(f"{SessionType.SSE}:{quote(key, errors='surrogateescape')}")
        handle = handles.of_messages(messages, headers)
        return None if handle is None else handle_key(handle)

    def owns(self, session: Session) -> bool:
        """Return whether requests of a session belong in this pod."""
        if session.kind == SessionType.SSE:
            return unquote(session.partition(":")[2], errors="surrogateescape") in self.streams
        return session in self._used_at or session in self._inactive or session in self._handles

    def is_unconfirmed(self, session: Session) -> bool:
        """Return whether this pod owned a session before the gate restarted, and has not served it since."""
        return session in self._unconfirmed and not self.owns(session)

    def issued(self, handle: Session) -> None:
        """Record that the agent has named a handle. Call this before the client gets it."""
        self._add_to_journal(handle)
        self._handles[handle] = None
        self._handles.move_to_end(handle)
        if len(self._handles) > MAX_LIVE:
            self._handles.popitem(last=False)

    def live(self) -> int:
        """Return the number of sessions that have not ended, and are open or were used recently."""
        since = self._clock() - self._idle_seconds
        recent = sum(1 for _ in takewhile(lambda at: at > since, reversed(self._used_at.values())))
        # A session with a long open request, such as a stream, is live although its last use was recorded long ago.
        only_held_by_open_request = sum(self._used_at.get(each, math.inf) <= since for each in self._open_requests)
        return recent + only_held_by_open_request + len(self.streams)

    def may_be_live(self, unused_seconds: float) -> bool:
        """Return whether an active session can still be live if the whole pod has been unused for this long."""
        return bool(self._used_at) and unused_seconds < self._idle_seconds

    def unused_seconds(self) -> float:
        """Return the time since a session that has not ended was last used, or infinity if there is none."""
        latest = next(reversed(self._used_at.values()), -math.inf)
        return self._clock() - max(latest, self._stream_used_at if self.streams else -math.inf)

    def serving(self, session: Session | None) -> AbstractContextManager[None]:
        """Record that this pod handles a request of a session, including the time that it waits for a worker."""
        return _NO_SESSION if session is None or session.kind == SessionType.HANDLE else self._serving(session)

    @contextmanager
    def _serving(self, session: Session) -> Iterator[None]:
        self.requests.labels("local").inc()
        if session.kind == SessionType.CUSTOM and not self.owns(session):
            self._deactivate(session)  # claimed now, so that concurrent first requests end up in one pod
        self._open_requests[session] += 1
        self._mark_used(session)
        try:
            yield
        finally:
            self._mark_used(session)
            self._open_requests[session] -= 1
            if not self._open_requests[session]:
                del self._open_requests[session]

    def responded(self, session: Session | None, method: str, status: int, headers: Mapping[str, str]) -> None:
        """Update the sessions from the agent's response headers. Call this before the client gets them.

        A 404 or a successful DELETE ends an MCP session. Any other success activates the request's session, and each
        session that the response names.
        """
        has_ended = status == 404 or (method == "DELETE" and status < 300)
        if session is not None and session.kind == SessionType.MCP and has_ended:
            if self.owns(session):
                self._deactivate(session)
        elif status < 400:
            for each in (session, *self.named_in(headers)):
                if each is not None and each.kind in (SessionType.MCP, SessionType.CUSTOM):
                    self._activate(each)

    def _mark_used(self, session: Session) -> None:
        if session in self._used_at:
            self._activate(session)
        elif session.kind == SessionType.SSE and self.owns(session):
            self._stream_used_at = self._clock()

    def _add_to_journal(self, session: Session) -> None:
        if self._journal is not None and not self.owns(session):
            self._journal.add(session, lambda: (*self._unconfirmed, *self._inactive, *self._handles, *self._used_at))

    def _activate(self, session: Session) -> None:
        self._add_to_journal(session)
        if self._used_at.pop(session, None) is None:
            self._created_total.inc()
            self._inactive.pop(session, None)
        self._used_at[session] = self._clock()
        if len(self._used_at) > MAX_LIVE:
            self._used_at.popitem(last=False)

    def _deactivate(self, session: Session) -> None:
        self._add_to_journal(session)
        self._used_at.pop(session, None)
        self._inactive[session] = None
        if len(self._inactive) > MAX_INACTIVE:
            self._inactive.popitem(last=False)
