"""The inbound proxy of a gate that has peers. It decides which pod serves a request."""

from __future__ import annotations

import time
from contextlib import nullcontext, suppress
from functools import partial
from typing import cast

from aiohttp import web

from agentscaler.gate.inbound.exchange import Exchange
from agentscaler.gate.inbound.peer_relays import JobElsewhereError, MemberRelay, PeerRelay
from agentscaler.gate.inbound.proxy import InboundProxy, rejection
from agentscaler.gate.peers import protocol
from agentscaler.gate.peers.group import Group
from agentscaler.gate.peers.link import NotSentError
from agentscaler.gate.peers.locator import OwnerSilentError
from agentscaler.gate.peers.members import Peer
from agentscaler.gate.peers.offers import Grant
from agentscaler.gate.peers.protocol import Forwarded
from agentscaler.gate.peers.readiness import is_probe
from agentscaler.gate.peers.sessions import Sessions
from agentscaler.gate.transport.agent import Agent
from agentscaler.gate.transport.http import refusal
from agentscaler_runtime import RejectedError, RejectReason, Runtime
from agentscaler_runtime.limiter import HandedOverError
from agentscaler_runtime.run_queue import Admission


class SharingProxy:
    """Wraps the proxy of one pod. It answers peers, routes sessions, and hands runs over."""

    def __init__(self, local: InboundProxy, runtime: Runtime, agent: Agent, sessions: Sessions, group: Group) -> None:
        self._local = local
        self._runtime = runtime
        self._sessions = sessions
        self._group = group
        self._for_clients = MemberRelay(runtime, agent, sessions, group, from_peer=False)
        self._for_peers = MemberRelay(runtime, agent, sessions, group, from_peer=True)
        self._relay_to = partial(PeerRelay, runtime, agent, sessions, group)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Forward a request to the agent or to a peer, or reject it."""
        if (reply := await self._group.endpoint.intercept(request)) is not None:
            return self._local.last(reply)
        if protocol.KEY not in request.headers:
            return await self._local.receive(request, self._serve_client)
        forwarded = Forwarded.read(request.headers)
        # During a rollout, the gate that offered a run can have other rules for what a run is.
        return await self._local.receive(request, partial(self._serve, forwarded), known_run=bool(forwarded.ticket))

    async def _serve_client(self, exchange: Exchange) -> web.StreamResponse:
        """Forward a request to the pod of its session, if that is another one."""
        began, messages, request = time.monotonic(), exchange.messages, exchange.request
        if exchange.session is None:
            self._group.affinity.note_request(request.headers, request.raw_path, exchange.body.prefix)
        try:
            while peer := await self._group.destination(exchange.session, messages):
                # The peer decides when its WebSocket is a run. Here it is an open connection like any other.
                exchange.progress.classified(messages, is_run=exchange.is_run and not exchange.can_idle)
                with suppress(NotSentError):  # the peer now counts as unreachable, so the next result differs
                    return await self._forward(exchange, peer, Forwarded(time.monotonic() - began))
                exchange.progress.classified(messages, is_run=exchange.is_run)
        except OwnerSilentError:
            return refusal(
                503, "The request was not forwarded because a pod that may own its session is not responding.", 5
            )
        return await self._serve(None, exchange)

    async def _serve(self, forwarded: Forwarded | None, exchange: Exchange) -> web.StreamResponse:
        with self._sessions.serving(exchange.session):
            if not exchange.is_run:
                return await self._pass_at_once(exchange, self._for_clients if forwarded is None else self._for_peers)
            if exchange.session is not None and self._group.obligations.refuses_sessions:
                self._runtime.metrics.rejected.labels(RejectReason.DRAINING.value).inc()
                return rejection(RejectedError(RejectReason.DRAINING, 1))
            if forwarded is None:
                return await self._share(exchange)
            with self._group.obligations.local_run():
                return await self._local.run(exchange, self._for_peers, self._group.receive_run(forwarded))

    async def _pass_at_once(self, exchange: Exchange, relay: MemberRelay) -> web.StreamResponse:
        probed = is_probe(exchange.request.method, exchange.request.headers)
        try:
            with self._group.readiness.probe(exchange.upstream_status) if probed else nullcontext():
                return await self._local.pass_at_once(exchange, relay)
        except JobElsewhereError as found:
            try:
                return await self._forward(exchange, found.peer, Forwarded(0.0))
            except NotSentError:
                return refusal(503, "The request was not forwarded because its job's pod is not responding.", 5)

    async def _share(self, exchange: Exchange) -> web.StreamResponse:
        """Execute a run in this pod, or at a peer that reserves a worker when the run arrives or while it waits."""
        group, request, began = self._group, exchange.request, time.monotonic()
        free = exchange.session is None and not exchange.can_idle  # it would tie up both gates for its life
        movable = free and group.affinity.may_move(request.headers, request.raw_path, exchange.messages)
        grant: Grant | None = None

        def granted(destination: object) -> None:
            nonlocal grant
            grant = cast("Grant", destination)

        admission = Admission(movable=movable, on_hand_over=granted)
        kind = None if exchange.timed is None else exchange.timed.kind
        try:
            if movable and group.affinity.may_move_early(kind) and group.early_offers.hold_worker(exchange.client):
                grant = await group.early_offers.search(exchange.client, exchange.route)
                admission = Admission(time.monotonic() - began, movable, on_hand_over=granted, reserved=grant is None)
            while True:
                if grant is None:
                    with suppress(HandedOverError), group.obligations.local_run():
                        return await self._local.run(exchange, self._for_clients, admission)
                assert grant is not None
                with suppress(NotSentError):
                    forwarded = Forwarded(time.monotonic() - began, grant.ticket)
                    # A run that goes to the scout says nothing about this pod's load.
                    return await self._forward(exchange, grant.peer, forwarded, rebalance=not grant.to_scout)
                grant = None
                admission = Admission(time.monotonic() - began, movable, on_hand_over=granted, returning=True)
        finally:
            # A run that moves has waited, so its client may well give up on the way.
            if grant is not None and not exchange.response.prepared:
                group.offers.release(grant)

    async def _forward(
        self, exchange: Exchange, peer: Peer, forwarded: Forwarded, *, rebalance: bool = False
    ) -> web.StreamResponse:
        """Let a peer serve a request. The peer counts the run.

        Raises:
            NotSentError: The request is untouched, and can still go elsewhere.
        """
        group, began, sent = self._group, time.monotonic() - forwarded.waited_seconds, True
        try:
            with group.obligations.forwarded_run() if exchange.is_run and not exchange.can_idle else nullcontext():
                handled = await self._relay_to(peer=peer, forwarded=forwarded, rebalance=rebalance).transfer(exchange)
        except NotSentError:
            sent = False
            raise
        finally:
            if sent and exchange.is_run:
                group.metrics.runs.labels("sent").inc()
            if sent and exchange.session is not None:
                self._sessions.requests.labels("forwarded").inc()
        if exchange.is_run and isinstance(handled, web.Response):  # this gate's own error, which no peer has counted
            self._runtime.metrics.count_run("error", time.monotonic() - began)
        return self._local.last(handled)
