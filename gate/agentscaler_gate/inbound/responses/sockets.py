"""WebSockets and GraphQL subscriptions, which stay open between their messages."""

from __future__ import annotations

import math

from agentscaler_gate.inbound.responses.plain import Response
from agentscaler_gate.protocols.answers import LONGEST_SILENCE_SECONDS
from agentscaler_gate.protocols.inflaters import Inflaters
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.work.jobs import ASSUMED_LOAD_SECONDS
from agentscaler_gate.work.outlook import FLOWING, Outlook
from agentscaler_gate.work.tracker import Role, busy_until, outlook_of
from agentscaler_runtime.socket_activity import MessageActivity


class Subscription(Response):
    """A GraphQL response that stays open for later results. With `is_run`, its active periods count as runs."""

    can_idle = True

    def __init__(self, activity: MessageActivity, *, is_run: bool) -> None:
        self._activity = activity
        self._is_run = is_run

    @property
    def role(self) -> Role:
        """What its connection is for."""
        return Role.STREAM

    def pending(self, now: float) -> int:
        """Return 1 while a message has no reply, or while messages flow that count as no run."""
        activity = self._activity
        return now < (activity.asked_at + ASSUMED_LOAD_SECONDS if self._is_run else busy_until(activity))

    def outlook(self, _now: float) -> Outlook:
        """Return what a drain waits for."""
        return FLOWING if self._activity.is_active else Outlook(busy_until(self._activity))


class Socket(Subscription):
    """A WebSocket. The gate reads its messages, so it knows whether an answer is unfinished."""

    def __init__(self, activity: SocketActivity, inflaters: Inflaters, *, is_run: bool) -> None:
        super().__init__(activity, is_run=is_run)
        self._socket = activity
        self._inflaters = inflaters

    @property
    def role(self) -> Role:
        """What its connection is for."""
        return Role.CHAT if self._socket.answers.was_asked else Role.LISTENING_SOCKET

    @property
    def is_call(self) -> bool:
        """Whether it carries a voice call."""
        return self._socket.is_call

    def outlook(self, _now: float) -> Outlook:
        """Return what a drain waits for."""
        socket = self._socket
        if socket.is_flowing:
            return FLOWING
        awaited_until = max(socket.awaited_until, socket.asked_at + ASSUMED_LOAD_SECONDS)
        call_until = socket.message_at + LONGEST_SILENCE_SECONDS if socket.is_call else -math.inf
        return outlook_of(socket.answers, awaited_until, call_until)

    def ended(self) -> None:
        """Free the memory for compressed messages now, because the garbage collector may come much later."""
        self._socket.answers.closed()
        self._inflaters.remove(self._socket)
