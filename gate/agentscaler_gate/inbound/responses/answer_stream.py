"""Tells a drain whether a response that stays open is an answer, or only waits for notifications. No I/O.

A stream has no message of the client that could show a question. It is an answer if its events have flowed, if its URL
contains a sentence, or if streams of its kind end with a result. Any other stream delays a drain only briefly.

A new pod does not know yet which kinds are answers. If nothing else shows that, a drain waits for 60 s after the
request, and after each later event. If the URL has neither a query nor an ID, only the events of the first minute
count.

Example: `GET /chat?q=Where+is+my+order` is silent for 40 s, and a drain waits for it. It does not wait for
`GET /events`, which has been open for minutes, and has sent a greeting and the time of day.
"""

from __future__ import annotations

from agentscaler_gate.inbound.event_streams import EventStream
from agentscaler_gate.inbound.responses.plain import Response
from agentscaler_gate.protocols import handles, jobs
from agentscaler_gate.protocols.answers import LONGEST_SILENCE_SECONDS, Answers
from agentscaler_gate.protocols.events import Event
from agentscaler_gate.protocols.messages import HEAD_BYTES
from agentscaler_gate.work.jobs import ASSUMED_LOAD_SECONDS, QUIET_SECONDS
from agentscaler_gate.work.outlook import FLOWING, Outlook
from agentscaler_gate.work.tracker import Role, Work, outlook_of
from agentscaler_runtime.socket_activity import IDLE_SECONDS


class AnswerStream(Response):
    """A stream of an unknown protocol, whose request is no run.

    Args:
        work: The work of the agent.
        target: The path and query of the request.
        answers: Follows the answers on the stream.
        load: Counts the stream as load. It is None unless the request is a GET to this pod's agent.
        is_compressed: Whether the body is compressed.
    """

    can_idle = True

    def __init__(
        self, work: Work, target: str, answers: Answers, load: EventStream | None, *, is_compressed: bool
    ) -> None:
        self._work = work
        self._target = target
        self._answers = answers
        self._load = load
        self._is_compressed = is_compressed
        has_input = "?" in target or bool(handles.ids_in(target))
        self._step_seconds = LONGEST_SILENCE_SECONDS if has_input else ASSUMED_LOAD_SECONDS
        """How long each event renews the wait. A query or an ID can name a question, whose steps the events report."""

    @property
    def role(self) -> Role:
        """What its connection is for."""
        return Role.STREAM

    @property
    def is_answer(self) -> bool:
        """Whether streams of its kind end with a result, or its URL contains a sentence."""
        return self._delivers_result or self._answers.was_asked

    @property
    def _delivers_result(self) -> bool:
        return self._load is not None and self._load.delivers_result

    def read(self, chunk: bytes) -> None:
        """Examine a compressed chunk, or JSON lines, of which the last one shows the state."""
        if self._is_compressed:
            self._answers.compressed_chunk(len(chunk), self._work.clock())
        else:
            self.event(Event(b"", chunk.rstrip().rpartition(b"\n")[2][:HEAD_BYTES], b""))

    def event(self, event: Event) -> None:
        """Follow the answers."""
        self._answers.event(event, self._work.clock())

    def pending(self, now: float) -> int:
        """Return 1 for a while after each event of an answer."""
        return not self._answers.has_ended and now < self._answers.output_at + QUIET_SECONDS

    def outlook(self, now: float) -> Outlook:
        """Return what a drain waits for."""
        answers = self._answers
        if answers.is_flowing(now) or (self._load is not None and self._load.is_active):
            return FLOWING
        outlook = outlook_of(answers, answers.opened_at + IDLE_SECONDS)
        # A server without a gate waits for its open responses too, so this wait does not prolong an outage.
        return Outlook(outlook.active_until, owed_until=max(outlook.unseen_until, self._output_due_at()))

    def _output_due_at(self) -> float:
        """Return until when the stream may be silent, even if none of its events has begun an answer."""
        answers = self._answers
        if self._delivers_result:  # the agent or the client ends it, so no word needs to be trusted
            return max(answers.opened_at, answers.output_at) + LONGEST_SILENCE_SECONDS
        if answers.has_ended:
            return answers.opened_at
        # Nothing shows yet what a new stream is for, so it gets the time of a slow step. Only its early events renew
        # that time, or each notification would.
        step_at = max(answers.opened_at, answers.output_at, answers.changed_at)
        return step_at + ASSUMED_LOAD_SECONDS if step_at < answers.opened_at + self._step_seconds else answers.opened_at

    def ended(self) -> None:
        """Record the end of a job that the stream has followed."""
        if self._answers.has_ended:
            self._answers.closed()
            known_jobs = self._work.jobs
            known_jobs.finished(known_jobs.named_by(jobs.ids_polled_by(self._target)), result_follows=True)
