"""The replies of a gate to its peers.

Invariant: a call never reaches the agent, and a request with an unknown key changes nothing. No reply waits for
another gate, so two gates that call each other cannot block.
"""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from aiohttp import web

from agentscaler_gate.peers import protocol
from agentscaler_gate.peers.discovery import Discovery
from agentscaler_gate.peers.members import Members, State
from agentscaler_gate.peers.protocol import Call, Offer, Reply
from agentscaler_gate.peers.reservations import Reservations
from agentscaler_gate.peers.sessions import Session, Sessions


class Endpoint:
    """Answers calls and checks keys.

    `status` returns a reply that describes this gate, and `confirm_agent` makes sure that its agent still listens.
    `takes_runs` returns whether its pod is fit for the runs of others, however busy it is. `keeps_pace` is
    `Pace.admits`.
    """

    def __init__(
        self,
        members: Members,
        discovery: Discovery,
        reservations: Reservations,
        sessions: Sessions,
        *,
        status: Callable[[], Reply],
        takes_runs: Callable[[], bool],
        keeps_pace: Callable[[str], bool],
        confirm_agent: Callable[[], Awaitable[None]],
    ) -> None:
        self._confirm_agent = confirm_agent
        self._members = members
        self._discovery = discovery
        self._reservations = reservations
        self._sessions = sessions
        self._takes_runs = takes_runs
        self._keeps_pace = keeps_pace
        self._status = status

    async def intercept(self, request: web.BaseRequest) -> web.Response | None:
        """Return the response to a call or to an unknown key. Return None for a request that the proxy handles."""
        call = protocol.CALLS.get(request.path) if request.method == protocol.METHOD else None
        key = request.headers.get(protocol.KEY)
        if call is None and key is None:
            return None
        subject, own_id = request.headers.get(protocol.SUBJECT, ""), self._members.own_id
        if call is Call.HELLO:
            known = self._discovery.greeted(subject, request.remote or "")
            return _response(Reply(own_id, knows_sender=known, leaving=self._status().leaving))
        if key is None or (sender := self._members.with_id(protocol.digest(key))) is None:
            rejection = _response(Reply(own_id, knows_sender=False))
            rejection.set_status(403)
            rejection.headers[protocol.REFUSED] = own_id
            return rejection
        if call is None:
            return None
        if call is Call.RELEASE and subject == protocol.LEAVING:
            sender.leaving = True
        elif (
            call is not Call.RELEASE
            and self._may_have_worker(call, subject)
            and not self._sessions.owns(Session(subject))
        ):
            await self._confirm_agent()  # the reply may attract a run
        return _response(self._reply(call, subject, request.headers.get(protocol.USUAL, "")))

    def _may_have_worker(self, call: Call, subject: str) -> bool:
        """A pod with a queue can still have a spare worker for another client, and must learn of that client."""
        return self._takes_runs() if call is Call.OFFER and Offer.decode(subject).client else self._status().free

    def _reply(self, call: Call, subject: str, usual: str) -> Reply:
        if call is Call.RELEASE:
            self._reservations.release(subject)
        ticket = ""
        if call is Call.OFFER and self._may_have_worker(call, subject) and self._keeps_pace(usual):
            offer = Offer.decode(subject)
            ticket = self._reservations.reserve(
                math.inf if offer.fewer_than is None else offer.fewer_than, offer.client, has_batch=offer.has_batch
            )
        if call is not Call.LOCATE:
            return replace(self._status(), ticket=ticket)
        if subject == protocol.PEERS:
            now = time.monotonic()
            alive = (each for each in self._members if each.state in (State.READY, State.PENDING) or each.in_doubt(now))
            return replace(self._status(), peers=tuple(str(each.address) for each in alive if not each.leaving))
        unconfirmed = self._sessions.is_unconfirmed(Session(subject))
        return replace(
            self._status(), owns=unconfirmed or self._sessions.owns(Session(subject)), unconfirmed=unconfirmed
        )


def _response(reply: Reply) -> web.Response:
    return web.Response(body=reply.encode(), content_type="application/json")
