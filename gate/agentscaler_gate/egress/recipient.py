"""Where the egress proxy delivers a model provider's response.

`ProviderCall` writes each response to a `Recipient`. Usually that is `Client`, the agent's connection on which the call
arrived. With the response cache, it is a `SharedResponse`, which several identical calls can read.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aiohttp import ClientResponse, web

from agentscaler_gate.transport.http import ProxiedResponse, pass_on


class Recipient(Protocol):
    """Receives the response to one provider call."""

    @property
    def gone(self) -> bool:
        """Whether no client waits for the response any longer."""

    @property
    def begun(self) -> bool:
        """Whether the response has begun, so that no other attempt can replace it."""

    async def deliver(
        self, head: ProxiedResponse, first: bytes, rest: ClientResponse, read: Callable[[bytes], None]
    ) -> None:
        """Stream a response.

        Args:
            head: Its status and headers.
            first: The part of the body that has been read already.
            rest: The provider's response, from which the remainder is read.
            read: Called with each chunk of the remainder.

        Raises:
            aiohttp.ClientError: The provider closed the connection before the end of the response.
        """

    def abort(self) -> None:
        """Break off the call, so that the agent sees a connection error and takes no partial response for complete."""


class Client:
    """The `Recipient` that streams the response to the client that sent the call."""

    def __init__(self, request: web.BaseRequest) -> None:
        self._request = request
        self.begun = False

    @property
    def gone(self) -> bool:
        """Whether the client has disconnected."""
        return self._request.transport is None or self._request.transport.is_closing()

    async def deliver(
        self, head: ProxiedResponse, first: bytes, rest: ClientResponse, read: Callable[[bytes], None]
    ) -> None:
        """Write the response to the client's connection."""
        self.begun = True
        if first:
            await head.prepare(self._request)
            await head.write(first)
        await pass_on(self._request, rest, head, read)

    def abort(self) -> None:
        """Reset the client's connection."""
        if self._request.transport is not None:
            self._request.transport.abort()
