"""Counts an event stream over GET as load while it is active. The gate neither queues nor limits such a stream.

Question: is the agent working for this stream now?

Some streams answer one prompt, and others stay open for hours to deliver notifications. As on a WebSocket, each *active
period* counts as one run. A stream is active in two cases (`stream_activity.py` defines a *flow* and a *result*):

- Its events flow.
- It is new, and streams of its *kind* end with a result. The agent is then thinking, or keeps the stream waiting for
  one of its own slots. Without this rule, an overloaded agent would show only as many runs as it has slots.

Invariant: an active period takes no worker, so no stream can delay another request. A period is recorded as a run only
if it had output, failed, or lasted until the stream ended. Its duration excludes the gate's wait for further events.

An active stream fails if it breaks, or if its client leaves before the response headers. Any stream fails if it gets
status 500 or higher, or if the agent ends it with an error. A stream that should deliver a result also fails if it
hangs until its client leaves.

Example: an agent has 4 slots and gets 10 requests for `GET /chat?q=...` at once. The load is 4 when their tokens flow.
The first stream that ends shows that this kind delivers results, and from then on the waiting streams count too.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from agentscaler_gate.inbound.conventions import EVENT_STREAM_TYPE, is_compressed
from agentscaler_gate.protocols.events import Event
from agentscaler_gate.protocols.stream_activity import StreamActivity
from agentscaler_gate.work.runs import RUN_TIME_MARGIN
from agentscaler_runtime import Runtime, signature
from agentscaler_runtime.kinds import QUICK_SECONDS, SAMPLES
from agentscaler_runtime.outcome import Outcome
from agentscaler_runtime.quick_lane import MAX_KINDS
from agentscaler_runtime.runtime import ObservedRun
from agentscaler_runtime.socket_activity import IDLE_SECONDS, REPLY_SECONDS

_LONGEST_RUN_SECONDS: Final = 600.0
"""A stream that has been open for longer is more likely a session than one run, however it ends."""
_CHECK_SECONDS: Final = IDLE_SECONDS / 8
"""How often the gate checks whether the active streams have become idle."""


@dataclass(slots=True)
class _Results:
    """The latest results of one kind of stream."""

    seconds: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    """How long each stream was open."""
    last_at: float = -math.inf

    @property
    def patience_seconds(self) -> float:
        """How long a silent stream stays active. It grows with the queue inside an overloaded agent."""
        return max(REPLY_SECONDS, RUN_TIME_MARGIN * max(self.seconds))


class EventStreams:
    """The GET requests that this pod's agent is serving outside of the queue. Any of them can become an event stream.

    Args:
        runtime: The pod's metrics.
        clock: A monotonic clock, in seconds.

    Attributes:
        results: The kinds whose streams end with a result.
        open: All of those requests.
    """

    def __init__(self, runtime: Runtime, clock: Callable[[], float]) -> None:
        self.runtime = runtime
        self.clock = clock
        self.results: LRUCache[int, _Results] = LRUCache(MAX_KINDS)
        self.open: set[EventStream] = set()
        self._active: set[EventStream] = set()
        self._check: asyncio.TimerHandle | None = None

    def opened(self, target: str, accept: str) -> EventStream:
        """Follow a request with this path and query, and this `Accept` header. Call `close` on the result."""
        stream = EventStream(self, _kind_of(target), is_expected=EVENT_STREAM_TYPE in accept)
        self.open.add(stream)
        stream.update()
        return stream

    def delivered(self, kind: int, seconds: float) -> None:
        """Record that a stream has ended with a result after this time."""
        is_new = kind not in self.results
        results = self.results.setdefault(kind, _Results())
        results.seconds.append(seconds)
        results.last_at = self.clock()
        if is_new:  # the silent streams of this kind turn out to be waiting
            for stream in self.open:
                if stream.kind == kind:
                    stream.update()

    def watch(self, stream: EventStream) -> None:
        """Update a stream until it is idle. All streams share one timer, and an idle one costs no time."""
        self._active.add(stream)
        if self._check is None:
            self._check = asyncio.get_running_loop().call_later(_CHECK_SECONDS, self._update_active)

    def _update_active(self) -> None:
        streams = self._active
        self._active = set()
        self._check = None
        for stream in streams:
            if stream.is_active:
                stream.update()
            if stream.is_active:
                self.watch(stream)


class EventStream:
    """One GET request. Its `Progress` passes on the response, and the proxy calls `ended` and `close`.

    Args:
        streams: All such requests.
        kind: The same for similar requests.
        is_expected: Whether the client has asked for an event stream.
    """

    __slots__ = (
        "_activity",
        "_has_run",
        "_is_complete",
        "_is_compressed",
        "_is_expected",
        "_outcome",
        "_run",
        "_started_at",
        "_streams",
        "kind",
    )

    def __init__(self, streams: EventStreams, kind: int, *, is_expected: bool) -> None:
        self.kind = kind
        self._streams = streams
        self._is_expected = is_expected
        self._activity = StreamActivity(streams.clock())
        self._outcome: Outcome | None = None
        """Finds an error in the last events. It is set only if the response is an event stream."""
        self._is_compressed = False
        self._run: ObservedRun | None = None
        """The current active period."""
        self._started_at = self._activity.opened_at
        """When the work of that period began, which is before the gate could recognize it."""
        self._has_run = False
        """Whether an earlier period was recorded. The stream is then no longer waiting for its first output."""
        self._is_complete = False

    @property
    def is_active(self) -> bool:
        """Whether the stream counts as load."""
        return self._run is not None

    @property
    def active_since(self) -> float | None:
        """When the current run began, or None if the stream does not count as load."""
        return self._started_at if self.is_active else None

    @property
    def delivers_result(self) -> bool:
        """Whether earlier streams of its kind have ended with a result."""
        return self.kind in self._streams.results

    def responded(self, status: int, headers: Mapping[str, str]) -> None:
        """Record the response headers."""
        media_type = headers.get("Content-Type", "").partition(";")[0].strip().lower()
        if status != 200 or media_type != EVENT_STREAM_TYPE:
            return
        self._outcome = Outcome(status, headers.get)
        self._is_compressed = is_compressed(headers)

    def read(self, chunk: bytes) -> None:
        """Examine a chunk of the response body."""
        if self._outcome is None:
            return
        self._outcome.feed(chunk)
        if self._is_compressed:
            self._activity.compressed_chunk(len(chunk), self._streams.clock())
            self.update()

    def event(self, event: Event) -> None:
        """Examine an event of an uncompressed response."""
        self._activity.event(event, self._streams.clock())
        self.update()

    def completed(self) -> None:
        """Record that the agent has ended the response."""
        self._is_complete = True
        if self._outcome is not None:
            self._outcome.completed()

    def update(self) -> None:
        """Begin or end an active period."""
        now = self._streams.clock()
        activity = self._activity
        awaits_result = self._awaits_result(now)
        if awaits_result or now < activity.flowed_at + IDLE_SECONDS:
            if self._run is None:
                self._started_at = activity.flow_began_at
                self._run = self._streams.runtime.observe_run()
                self._streams.watch(self)
            if awaits_result:
                self._started_at = activity.opened_at
        elif self._run is not None:
            self._fall_idle()

    def _awaits_result(self, now: float) -> bool:
        results = None if self._has_run else self._streams.results.get(self.kind)
        if results is None:
            return False
        activity = self._activity
        # A much later flow is not the response to the request that has opened the stream.
        has_timely_flow = activity.flow_began_at < activity.opened_at + results.patience_seconds
        silent_since = max(activity.opened_at, activity.flowed_at) if has_timely_flow else activity.opened_at
        return now < silent_since + results.patience_seconds

    def _fall_idle(self) -> None:
        assert self._run is not None
        activity = self._activity
        # In an overloaded agent, other streams deliver their results while this one waits. If none did, the kind's
        # last result was an exception, and its streams must not count as waiting any longer.
        results = self._streams.results.get(self.kind)
        if results is not None and not self._has_run and results.last_at < activity.opened_at:
            del self._streams.results[self.kind]
        if activity.flowed_at > self._started_at:
            self._run.finish(activity.flowed_at - self._started_at)
            self._has_run = True
        else:
            self._run.discard()
        self._run = None

    def ended(self, status: int | None, *, has_hung: bool = False) -> None:
        """Record the end of the request.

        Args:
            status: The status of the response, 502 if it broke off, or None if the client left before its headers.
            has_hung: Whether the client has given up on a stream that should have delivered a result.
        """
        now = self._streams.clock()
        reported_status = 0 if self._outcome is None else self._outcome.conclude()
        has_failed = has_hung or status is None or max(status, reported_status) >= 500
        if self._outcome is not None and not has_failed:
            self._learn(now)
        self.update()
        if self._run is not None:
            ended_at = now if self._awaits_result(now) else self._activity.flowed_at
            self._run.finish(ended_at - self._started_at, failed=has_failed)
            self._run = None
        elif has_hung or (has_failed and self._was_refused(status)):
            # A release whose streams all fail never shows a result. The stream may have been idle, so its age must
            # not pass for the duration of a run.
            self._streams.runtime.metrics.count_run("error", 0.0)

    def close(self) -> None:
        """Stop following the request. Without `ended`, no run is recorded, as for a request that moves to a peer."""
        self._streams.open.discard(self)
        if self._run is not None:
            self._run.discard()
            self._run = None

    def _was_refused(self, status: int | None) -> bool:
        """Return whether a failed stream has got an error from the agent, and has not merely lost its connection."""
        if self._outcome is None:
            return self._is_expected and status is not None
        return self._is_complete

    def _learn(self, now: float) -> None:
        """Learn from the end of an event stream whether streams of its kind deliver a result."""
        seconds = now - self._activity.opened_at
        if not QUICK_SECONDS <= seconds <= _LONGEST_RUN_SECONDS:
            return
        if self._activity.has_result(now, ended_by_agent=self._is_complete):
            self._streams.delivered(self.kind, seconds)
        elif self._is_complete:  # many servers end an idle stream after a fixed time
            self._streams.results.pop(self.kind, None)


def _kind_of(target: str) -> int:
    """Return a hash of the route and of the first query parameter's name, which tells `/chat?q=Hi` from `/chat`.

    Later parameters are often optional, and each combination of them would have to be learned separately.
    """
    path, _, query = target.partition("?")
    return hash((signature.route_of(path), query.partition("=")[0]))
