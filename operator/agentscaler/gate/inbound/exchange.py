"""One request of a client and its response."""

from __future__ import annotations

from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Final

from aiohttp import web

from agentscaler.gate.inbound.progress import Progress
from agentscaler.gate.inbound.upload import Upload
from agentscaler.gate.peers.sessions import Session
from agentscaler.gate.protocols.socket_activity import SocketActivity
from agentscaler.gate.transport.http import ProxiedResponse
from agentscaler.gate.transport.request_body import RequestBody
from agentscaler_runtime import Run, json_rpc
from agentscaler_runtime.quick_lane import Timed

_SERVICE_RESTART: Final = b"\x88\x02\x03\xf4"
"""A WebSocket close frame with code 1012, which tells the client to reconnect."""


@dataclass(slots=True)
class Exchange:
    """One request and its response."""

    request: web.BaseRequest
    body: RequestBody
    socket: bool
    progress: Progress = field(init=False)
    activity: SocketActivity | None = None
    response: ProxiedResponse = field(default_factory=ProxiedResponse)
    messages: tuple[json_rpc.Message, ...] = ()
    is_run: bool = False
    """Whether it needs a worker, unless it passes as a quick request."""
    can_idle: bool = False
    """Whether it is a WebSocket or a subscription, and so a run only while it is active."""
    route: str = ""
    timed: Timed | None = None
    upload: Upload | None = None
    client: str = ""
    session: Session | None = None
    run: Run | None = None
    worker: AsyncExitStack = field(default_factory=AsyncExitStack)
    """Holds the run. Closing it releases the worker."""

    @property
    def upgrade(self) -> str:
        """The protocol to upgrade the upstream connection to, if any."""
        return "websocket" if self.socket else ""

    def upstream_status(self) -> int | None:
        """Return the status that the client got from upstream. It is None for a response of this gate's own."""
        return self.response.status if self.response.prepared else None

    def final_status(self, handled: web.StreamResponse | None = None) -> int | None:
        """Return the outcome of a run that has ended, as a status. It is None if the client left without a response.

        Args:
            handled: The result of the transfer, unless that was interrupted.
        """
        if handled is not None and handled.status >= 500:
            return handled.status
        if self.progress.outcome is not None:
            return self.progress.outcome.conclude()
        return None if handled is None else handled.status

    def close(self) -> None:
        """Close the client's connection. Buffered data is still sent."""
        if (transport := self.request.transport) is None or transport.is_closing():
            return
        if self.activity is not None and self.activity.from_agent.between_frames:
            transport.write(_SERVICE_RESTART)
        transport.close()
