"""Refuses requests that another gate meant for a different service. A pod's address can be reused within seconds.

A standby names its service in a header, and a peer presents its key. A request with neither is a client's, or comes
from an older standby, and is served.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from aiohttp import ClientResponse, web

from agentscaler_gate.peers import protocol
from agentscaler_gate.transport.http import SERVICE_HEADER, refusal

_MISDIRECTED: Final = 421
_WHY: Final = "The request was not started because it was meant for the pod of another service."

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


def for_own_service(handle: Handler, service: str, *, has_peers: bool) -> Handler:
    """Wrap the inbound handler.

    Args:
        handle: The handler.
        service: The identity of this gate's service. If it is empty, the header is not checked.
        has_peers: Whether the handler itself checks the keys of peers.
    """

    def checked(request: web.BaseRequest) -> Awaitable[web.StreamResponse]:
        if service and request.headers.get(SERVICE_HEADER, service) != service:
            return _refused(_MISDIRECTED, SERVICE_HEADER)
        if not has_peers and protocol.KEY in request.headers:
            return _refused(403, protocol.REFUSED)
        return handle(request)

    return checked


def is_misdirected(response: ClientResponse) -> bool:
    """Return whether a gate of another service has refused the request. An agent cannot send this header."""
    return response.status == _MISDIRECTED and SERVICE_HEADER in response.headers


async def _refused(status: int, marker: str) -> web.StreamResponse:
    response = refusal(status, _WHY, 1, {marker: "other"})
    response.force_close()
    return response
