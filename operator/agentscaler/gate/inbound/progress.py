"""What a request and its response reveal about the agent's work."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from typing import Final

from agentscaler.gate.protocols import jobs
from agentscaler.gate.protocols.events import Event, Events, is_heartbeat
from agentscaler.gate.protocols.sse_sessions import SseSession, response_in, session_key
from agentscaler.gate.work.tracker import QUIET_SECONDS, Work, busy_until
from agentscaler_runtime.json_rpc import Message
from agentscaler_runtime.outcome import Outcome
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, MessageActivity

_EVENT_STREAM: Final = "text/event-stream"
_OTHER_STREAM: Final = re.compile(r"application/(x-)?(ndjson|jsonl|json-seq|stream\+json)|multipart/x-mixed-replace")
_GRADIO_JOB: Final = re.compile(r"(/queue/join|/gradio_api/call/(v2/)?[^/]+)/?\Z")
_GRADIO_STREAM_FOLLOWS_SECONDS: Final = 5.0
_JOB_STREAM: Final = re.compile(r"(/queue/data|/gradio_api/call/.+/[^/]+|/threads/[^/]+/runs/[^/]+/stream)\Z")
"""Streams that Gradio and LangGraph end together with the job."""
_LANGGRAPH_RESULT: Final = re.compile(r"/threads/[^/]+/runs/([^/]+)/(join|stream)\Z")
_LANGGRAPH_RUN: Final = re.compile(r"/runs/(stream|wait)\Z")
_MCP_CANCELS_ON_CLOSE: Final = "2026-07-28"
"""From this version of MCP on, a client cancels its request by closing the response."""
_A2A_ROUTE: Final = re.compile(r"(/message:stream|/tasks/[^/]+:subscribe)\Z")
_A2A_STREAMS: Final = frozenset({"message/stream", "tasks/resubscribe", "SendStreamingMessage", "SubscribeToTask"})


class Progress:
    """Follows one request, and reports the work that outlives it.

    Args:
        work: The work of the agent.
        sessions: The open MCP sessions with the HTTP+SSE transport, which all requests share.
        target: The path and query of the request.
        close: Closes the client's connection.

    Attributes:
        abandoned: Whether the request is a run whose client is known to have left before the result.
        outcome: Follows the response to a run.
    """

    def __init__(self, work: Work, sessions: dict[str, SseSession], target: str, close: Callable[[], None]) -> None:
        self.abandoned = False
        self.outcome: Outcome | None = None
        self._work = work
        self._sessions = sessions
        self._target = target
        self._path = target.partition("?")[0]
        self._close = close
        self._is_run = False
        self._messages: tuple[Message, ...] = ()
        self._sent_at: float | None = None
        self._status = 0
        self._local = True
        # Socket.IO's long polls replace a stream, and an idle client always has one open.
        self._is_stream = self._path.endswith("/socket.io/")
        self._event_at = -math.inf
        self._awaits_result = False
        self._events: Events | None = None
        self._json: bytearray | None = None
        self._jobs: list[jobs.Job] = []
        self._ends_with_client = False
        self._socket: MessageActivity | None = None
        self._polls: MessageActivity | None = None
        self._polled_bytes = 0
        self._sends_packets = False
        self._posts_to: SseSession | None = None
        self._session: tuple[str, SseSession] | None = None

    def pending(self) -> int:
        """Return the number of results that the client is waiting for, not counting a run that has a worker."""
        now = self._work.clock()
        if (socket := self._socket) is not None:
            counted = self._is_run and socket.is_active
            return not counted and now < busy_until(socket)
        if self._is_run:
            return 0
        if self._session is not None:
            return self._session[1].unanswered
        return not self._is_stream or self._awaits_result or now < self._event_at + QUIET_SECONDS

    def close(self) -> None:
        """Close the connection if it is an idle stream or WebSocket."""
        if self._socket is not None:
            if not self._socket.is_active and not self.pending():
                self._close()
        elif self._is_stream and not self._is_run and not self.pending():
            self._close()

    def classified(self, messages: tuple[Message, ...], *, is_run: bool) -> None:
        """Record the request's JSON-RPC messages, and whether it is a run."""
        self._messages, self._is_run = messages, is_run

    def sending(self, method: str, body_bytes: int | None, mcp_version: str = "") -> None:
        """Record that the request is about to be forwarded. `body_bytes` is None if the size is unknown."""
        self._ends_with_client = mcp_version >= _MCP_CANCELS_ON_CLOSE
        self._sent_at = self._work.clock()
        if method == "GET":
            self._polls = self._work.polling.of(self._target)
        elif method == "POST" and (polling := self._work.polling.of(self._target)) is not None:
            self._sends_packets = True
            polling.client_sent(HEARTBEAT_BYTES + 1 if body_bytes is None else body_bytes)
        if self._is_run:
            self._work.run_started(self)
        if self._messages and (session := self._sessions.get(session_key(self._target))) is not None:
            self._posts_to = session
            for each in self._messages:
                session.sent(each)

    def upgraded(self, activity: MessageActivity) -> None:
        """Record that the connection has become a WebSocket or a subscription."""
        self._status, self._socket = 101, activity

    def responded(self, status: int, headers: Mapping[str, str], *, local: bool = True) -> None:
        """Record the response headers. `local` is False if they come from the agent of another pod."""
        self._status, self._local = status, local
        if self._sends_packets and 400 <= status < 500:
            self._work.polling.forget(self._target)
        kind = headers.get("Content-Type", "").partition(";")[0].strip().lower()
        plain = "Content-Encoding" not in headers
        if kind == _EVENT_STREAM or _OTHER_STREAM.fullmatch(kind):
            self._is_stream = True
            is_mcp_call = self._is_run and bool(self._messages)
            self._awaits_result = is_mcp_call or self._is_a2a or _JOB_STREAM.search(self._path) is not None
            # The events of an ordinary run reveal nothing, and there can be thousands of them.
            if kind == _EVENT_STREAM and plain and (not self._is_run or self._awaits_result):
                self._events = Events(self._event)
        elif kind.endswith("json") and plain and status < 300:
            self._json = bytearray()

    def read(self, chunk: bytes) -> None:
        """Examine a chunk of the response body."""
        if self.outcome is not None:
            self.outcome.feed(chunk)
        if self._polls is not None:
            self._polled_bytes += len(chunk)
        elif self._events is not None:
            self._events.feed(chunk)
        elif self._json is not None:
            self._json += chunk
            if len(self._json) > jobs.MAX_BYTES:
                self._json = None
        elif self._is_stream and not self._is_run and not is_heartbeat(chunk):
            self._event_at = self._work.clock()

    def completed(self) -> None:
        """Record that the agent has sent the whole response."""
        found = self._jobs if self._json is None else jobs.jobs_in(bytes(self._json))
        self._note_jobs(found)
        if not 200 <= self._status < 300 or self._sent_at is None:
            return
        if self._polls is not None:
            self._polls.agent_sent(self._polled_bytes)
        if not self._is_run:
            if result := _LANGGRAPH_RESULT.search(self._path):
                self._work.finished(result[1])
        elif any(job.unfinished for job in found) or self._posts_to is not None:
            self._work.responded_early()
        elif _GRADIO_JOB.search(self._path):
            self._work.responded_early()
            self._work.assume(_GRADIO_JOB, _GRADIO_STREAM_FOLLOWS_SECONDS)
        elif self._status == 202:
            self._work.responded_early()
            self._work.assume(object())
        elif self._final_status() < 400:
            self._work.run_completed(self._work.clock() - self._sent_at)

    def client_left(self) -> None:
        """Record that the client disconnected before the response ended."""
        if not self._is_run or self._sent_at is None or self._socket is not None:
            return
        # A server stops an ordinary stream when it cannot write. Older MCP, A2A and LangGraph continue by design.
        may_continue = self._awaits_result or _LANGGRAPH_RUN.search(self._path)
        if not self._status or (may_continue and self._final_status() < 400):
            self.abandoned = True
            if not self._ends_with_client:
                seconds = self._work.clock() - self._sent_at
                self._work.run_abandoned(seconds, has_responded=bool(self._status), run=self)
        else:
            self.completed()  # many clients close a stream at its last event

    def ended(self) -> None:
        """Release what the request holds, however it ended."""
        status = self._final_status()
        self._work.run_ended(self, failed=self.abandoned or not 0 < status < 400, status=status)
        if self._posts_to is not None and self._status != 202:
            for each in self._messages:
                self._posts_to.refused(each)
        if self._session is not None and self._sessions.get(self._session[0]) is self._session[1]:
            del self._sessions[self._session[0]]
        # Both are reference cycles, which would keep the request in memory until the garbage collector runs.
        self._close, self._events = lambda: None, None

    def _final_status(self) -> int:
        return self._status if self.outcome is None else self.outcome.conclude()

    @property
    def _is_a2a(self) -> bool:
        return any(each.method in _A2A_STREAMS for each in self._messages) or _A2A_ROUTE.search(self._path) is not None

    def _note_jobs(self, found: list[jobs.Job]) -> None:
        for job in found:
            if not job.unfinished:
                self._work.finished(job.id)
            elif self._is_run:
                self._work.assume(job.id)
            else:
                self._work.still_running(job.id)

    def _event(self, event: Event) -> None:
        if self._messages and not self._is_a2a:
            self._jobs = jobs.jobs_in(event.data) or self._jobs
        if self._session is not None:
            if (response := response_in(event)) is not None:
                self._session[1].answered(response.id)
        elif event.name == b"endpoint" and not self._is_run:
            self._session = session_key(event.data.decode("latin-1")), SseSession()
            if self._local:  # otherwise this gate would keep the session's messages from the pod that owns it
                self._sessions[self._session[0]] = self._session[1]
        elif self._is_a2a:
            if (unfinished := jobs.task_is_unfinished(event.data)) is not None:
                self._awaits_result = unfinished
        elif self._is_run:
            self._awaits_result = self._awaits_result and response_in(event) is None
        elif not event.is_heartbeat:
            self._event_at = self._work.clock()
