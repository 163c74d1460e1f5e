"""The relays of a gate that has peers: one to its own agent, and one to a peer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from aiohttp import ClientResponse, web

from agentscaler.gate.inbound.exchange import Exchange
from agentscaler.gate.inbound.relay import AgentRelay, Relay
from agentscaler.gate.peers import protocol
from agentscaler.gate.peers.group import Group
from agentscaler.gate.peers.link import RefusedError
from agentscaler.gate.peers.members import Peer
from agentscaler.gate.peers.protocol import Forwarded
from agentscaler.gate.peers.sessions import Sessions, SessionType
from agentscaler.gate.transport.agent import Agent
from agentscaler.gate.transport.http import refusal
from agentscaler_runtime import Runtime

_IDEMPOTENT: Final = ("GET", "HEAD", "DELETE")


class JobElsewhereError(Exception):
    """The agent does not know the job that a request names, and the agent of a peer does."""

    def __init__(self, peer: Peer) -> None:
        super().__init__()
        self.peer = peer


class MemberRelay(AgentRelay):
    """The relay to this pod's agent, for the requests of clients or for those that peers have forwarded."""

    def __init__(self, runtime: Runtime, agent: Agent, sessions: Sessions, group: Group, *, from_peer: bool) -> None:
        super().__init__(runtime, agent, sessions)
        self._group = group
        self._from_peer = from_peer

    def ran(self, status: int) -> None:
        """Record the outcome of a run for the pod's health."""
        self._group.ran(status)

    async def transfer(self, exchange: Exchange) -> web.StreamResponse:
        """Let the agent serve the request, and measure how long a run takes."""
        if not exchange.is_run or exchange.can_idle:
            return await super().transfer(exchange)
        ended = self._group.pace.started(exchange.route)
        try:
            return await super().transfer(exchange)
        finally:
            ended(exchange.response.prepared and exchange.run is not None and not exchange.run.is_quick)

    def open(self, exchange: Exchange, peer_headers: tuple[str, ...] = ()) -> Awaitable[ClientResponse]:
        """Send the request, and wait for the response headers."""
        return super().open(exchange, protocol.REQUEST_HEADERS if self._from_peer else peer_headers)

    async def responded(self, exchange: Exchange, response: ClientResponse) -> None:
        """Examine the response headers."""
        if response.status == 404:
            await self._look_for_job(exchange)
        await super().responded(exchange, response)

    async def _look_for_job(self, exchange: Exchange) -> None:
        """Raise `JobElsewhereError` if a request that this pod answered with 404 polls the job of a peer.

        Any URL can name a job, so the peers are asked only now. The request is idempotent, so it can be sent again.
        """
        request, routed = exchange.request, exchange.session is not None or self._from_peer
        if routed or exchange.is_run or request.body_exists or request.method not in _IDEMPOTENT:
            return
        if (peer := await self._group.owner_of_job(request.raw_path)) is not None:
            raise JobElsewhereError(peer)

    def reader(self, exchange: Exchange, response: ClientResponse) -> Callable[[bytes], None]:
        """Return the function that examines each chunk of the response."""
        return _finding_handles(super().reader(exchange, response), self._group, exchange, response, local=True)

    def should_rebalance(self, exchange: Exchange) -> bool:
        """Return whether to close the client's connection."""
        return not self._from_peer and super().should_rebalance(exchange)


class PeerRelay(Relay):
    """The relay of one request to a peer. With `rebalance`, the request moves because this pod is busy."""

    name_for_client = "pod that the request was forwarded to"

    def __init__(
        self,
        runtime: Runtime,
        agent: Agent,
        sessions: Sessions,
        group: Group,
        *,
        peer: Peer,
        forwarded: Forwarded,
        rebalance: bool,
    ) -> None:
        super().__init__(runtime, agent)
        self.name = f"gate at {peer.address}"
        self._sessions = sessions
        self._group = group
        self._peer = peer
        self._forwarded = forwarded
        self._rebalance = rebalance
        self._answered = group.offers.sent(peer) if forwarded.ticket else None

    async def transfer(self, exchange: Exchange) -> web.StreamResponse:
        """Let the peer serve the request.

        Raises:
            NotSentError: The request is untouched, and can still go elsewhere.
        """
        handled = None
        try:
            handled = await super().transfer(exchange)
        except RefusedError:
            handled = refusal(503, "The request was not started because the pod that it was sent to has restarted.", 1)
        finally:
            self._report(status := exchange.final_status(handled))
            if self._forwarded.ticket and status is not None:
                self._group.ran_at(self._peer, status)
        return handled

    def _report(self, status: int | None) -> None:
        """End the wait for the response to an offered run. The status is None if its client left."""
        if (answered := self._answered) is not None:
            self._answered = None
            answered(status)

    def open(self, exchange: Exchange) -> Awaitable[ClientResponse]:
        """Send the request, and wait for the response headers."""
        link = self._group.link
        return link.forward(self._peer, self._forwarded, exchange.request, exchange.body, upgrade=exchange.upgrade)

    async def responded(self, _exchange: Exchange, response: ClientResponse) -> None:
        """Examine the response headers."""
        self._report(response.status)
        if response.status < 400:
            for session in self._sessions.named_in(response.headers):
                self._group.locator.remember(session, self._peer)

    def reader(self, exchange: Exchange, response: ClientResponse) -> Callable[[bytes], None]:
        """Return the function that examines each chunk of the response."""
        if not exchange.is_run:  # the work of a forwarded run is the peer's
            exchange.progress.responded(response.status, response.headers, local=False)
        return _finding_handles(exchange.progress.read, self._group, exchange, response, local=False)

    def should_rebalance(self, _exchange: Exchange) -> bool:
        """Return whether to close the client's connection."""
        return self._rebalance


def _finding_handles(
    read: Callable[[bytes], None], group: Group, exchange: Exchange, response: ClientResponse, *, local: bool
) -> Callable[[bytes], None]:
    """Extend the reader of a run's response, so that it also finds the handles that the agent issues."""
    if not exchange.is_run or (exchange.session is not None and exchange.session.kind != SessionType.HANDLE):
        return read
    find_handles = group.affinity.reader(
        exchange.request.raw_path, response.status, response.headers, json_rpc=bool(exchange.messages), local=local
    )
    if find_handles is None:
        return read

    def read_both(chunk: bytes) -> None:
        find_handles(chunk)
        read(chunk)

    return read_both
