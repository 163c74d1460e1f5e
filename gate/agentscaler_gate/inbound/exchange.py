"""The state of one request and its response, which the proxy and the relay share."""

from __future__ import annotations

from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Final

from aiohttp import web

from agentscaler_gate.inbound.progress import Progress
from agentscaler_gate.inbound.upload import Upload
from agentscaler_gate.peers.sessions import Session
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.transport.http import ProxiedResponse
from agentscaler_gate.transport.request_body import RequestBody
from agentscaler_runtime import Run, json_rpc
from agentscaler_runtime.quick_lane import Timed

_SERVICE_RESTART_FRAME: Final = b"\x88\x02\x03\xf4"
"""A WebSocket close frame with code 1012, which tells the client to reconnect."""


@dataclass(slots=True)
class Exchange:
    """One request and its response. The proxy and the relay fill in the fields as the request advances."""

    request: web.BaseRequest
    body: RequestBody
    socket: bool
    """Whether the request is a WebSocket handshake."""
    progress: Progress = field(init=False)
    """Tells a drain whether the request still has work. The proxy sets it immediately, as it needs `close`."""
    activity: SocketActivity | None = None
    """The frames of the WebSocket, once the handshake has succeeded."""
    response: ProxiedResponse = field(default_factory=ProxiedResponse)
    """The upstream response as the client gets it. It is `prepared` once its headers are on their way."""
    messages: tuple[json_rpc.Message, ...] = ()
    """The JSON-RPC messages at the start of the body. The proxy reads them only if the request can be a run."""
    is_run: bool = False
    """Whether the request needs a worker, unless it passes the queue as a quick request."""
    can_idle: bool = False
    """Whether the request opens a WebSocket or a subscription, which is a run only while it is active."""
    route: str = ""
    """The path of a run, without the IDs in it."""
    timed: Timed | None = None
    """The limiter's measurement of a run. It is None if the run may never pass the queue as a quick request."""
    upload: Upload | None = None
    """Set if the body is still arriving when the run starts, and the run may give up its worker meanwhile."""
    client: str = ""
    """The ID of the client for the fair queue, or an empty string if it is unknown."""
    session: Session | None = None
    """The session that the request names, if any."""
    run: Run | None = None
    """Set when this pod has admitted the run."""
    worker: AsyncExitStack = field(default_factory=AsyncExitStack)
    """Holds the run's worker. Closing it releases the worker, which a WebSocket does when it first falls idle."""

    @property
    def upgrade(self) -> str:
        """The protocol to upgrade the upstream connection to, if any."""
        return "websocket" if self.socket else ""

    def upstream_status(self) -> int | None:
        """Return the status that the client got from upstream. It is None for a response of this gate's own."""
        return self.response.status if self.response.prepared else None

    def final_status(self, result: web.StreamResponse | None = None) -> int | None:
        """Return the outcome of a run that has ended, as a status. It is None if the client left without a response.

        A server error of the transfer takes precedence. Next comes the body, in which a protocol can report a failure
        despite status 200.

        Args:
            result: What `Relay.transfer` has returned, or None if the transfer was interrupted.
        """
        if result is not None and result.status >= 500:
            return result.status
        if self.progress.outcome is not None:
            return self.progress.outcome.conclude()
        return None if result is None else result.status

    def close(self) -> None:
        """Close the client's connection. Buffered data is still sent."""
        if (transport := self.request.transport) is None or transport.is_closing():
            return
        # A close frame in the middle of one of the agent's frames would corrupt that frame.
        if self.activity is not None and self.activity.from_agent.between_frames:
            transport.write(_SERVICE_RESTART_FRAME)
        transport.close()
