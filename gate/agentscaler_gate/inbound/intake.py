"""Decides which requests a draining pod still takes.

A drain can last for minutes. Work that began during it would prolong it, and could be cut at its end. After
`--drain-seconds`, the gate therefore rejects new runs and WebSockets, unless no other pod could serve them.

Invariant: a request on a connection that was open in time is served. Its client could not know of the drain, and the
response closes the connection.

The rejections begin one second after that time. A nested run from the agent in this pod is still served.

Example: a pod waits for its job `a17`. On a new connection, `POST /jobs` gets 503, and `POST /jobs/a17/input` passes.
"""

from __future__ import annotations

from typing import Final, cast

from aiohttp import web

from agentscaler_gate.inbound.exchange import Exchange
from agentscaler_gate.inbound.runner import rejection
from agentscaler_gate.peers.sessions import Sessions
from agentscaler_gate.protocols import handles
from agentscaler_gate.transport.connection import Connection
from agentscaler_gate.work.drainer import Drainer
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime import RejectedError, RejectReason, Runtime

_RETRY_ELSEWHERE_SECONDS: Final = 1
"""The `Retry-After` of a rejection. Another pod can take the retry at once."""
_SAME_POD_ADDRESSES: Final = ("127.0.0.1", "::1")


class Intake:
    """Rejects new work during a drain."""

    def __init__(self, runtime: Runtime, work: Work, sessions: Sessions, drainer: Drainer) -> None:
        self._runtime = runtime
        self._work = work
        self._sessions = sessions
        self._drainer = drainer

    def refusal(self, exchange: Exchange) -> web.Response | None:
        """Return the response that rejects a request, or None if this pod takes it."""
        is_work = exchange.is_run or exchange.socket
        connected_at = cast("Connection", exchange.request.protocol).accepted_at
        if not is_work or not self._drainer.is_late(connected_at) or self._must_stay(exchange):
            return None
        self._runtime.metrics.rejected.labels(RejectReason.DRAINING.value).inc()
        return rejection(RejectedError(RejectReason.DRAINING, _RETRY_ELSEWHERE_SECONDS))

    def _must_stay(self, exchange: Exchange) -> bool:
        request = exchange.request
        may_be_nested_run = request.remote in _SAME_POD_ADDRESSES and self._runtime.running > 0
        ids = handles.ids_in(request.raw_path) + handles.ids_in_body(exchange.body.prefix)
        return (
            may_be_nested_run
            or (exchange.session is not None and self._sessions.owns(exchange.session))
            or self._work.polling.knows(request.raw_path)
            or self._work.jobs.named_by(ids) is not None
        )
