"""Sends requests from the gate to the agent in its pod, and makes them wait while the agent is not listening.

The gate starts before the agent, and keeps running when the agent's container restarts. A refused connection is
therefore normal, and should not fail a run. After one, a background task tries to connect four times per second, and
requests wait for its success. That task also chooses the agent's address: the pod's IP address if the agent listens
there, and otherwise loopback.

Invariant: the gate sends a request again only if it could not open a connection for it, so no request runs twice.

Example: the agent crashes, and the gate finds its port closed at 0 s. A request that arrives at 2 s waits. If the agent
listens again at 10 s, it gets that request. Otherwise `send` raises `AgentAwayError` at 60 s, and at once for every
later request, until the agent is back.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, Self

from aiohttp import ClientConnectorError, ClientResponse, ConnectionTimeoutError, HttpVersion11, web
from aiohttp.http import RawResponseMessage
from multidict import CIMultiDict
from yarl import URL

from agentscaler_gate.transport.http import end_to_end, head, reason, session
from agentscaler_gate.transport.request_body import RequestBody
from agentscaler_gate.transport.single_write import SingleWrite
from agentscaler_gate.transport.trusted_proxies import TrustedProxies
from agentscaler_gate.transport.upstream_protocol import on_interim

_LOOPBACK: Final = ("127.0.0.1", "::1", "localhost")
CONNECT_WAIT_SECONDS: Final = 60.0
"""How long runs wait for an agent that is not listening, for example during a container restart."""
_LOOK_EVERY_SECONDS: Final = 0.25
"""The time between two attempts to connect to an agent that is not listening."""
_CONNECT_SECONDS: Final = 5.0
_CONFIRM_SECONDS, _CONFIRMED_SECONDS = 0.5, 0.1
"""The timeout of the test connection in `Agent.confirm`, and the shortest time between two such tests."""

log = logging.getLogger(__name__)


class AgentAwayError(Exception):
    """The agent has not accepted connections for too long. The request was not sent."""


class Agent:
    """The server behind the gate. Use it as an async context manager.

    Args:
        url: Its URL.
        pod_ips: The addresses to prefer to a loopback URL. Servers treat a connection over loopback differently: some
            trust it, and some refuse it unless `Host` is local too.
        trusted_proxies: The addresses that may set `X-Forwarded-*` headers, or empty if they are unknown.
    """

    def __init__(self, url: URL, pod_ips: Sequence[str] = (), trusted_proxies: str = "") -> None:
        self._url, self._origin = url, str(url.origin())
        self._is_local = url.host in _LOOPBACK
        self._preferred = tuple(map(url.with_host, pod_ips)) if self._is_local else ()
        # A server that listens on `::` may accept no IPv4, as is the case with uvicorn.
        self._candidates = (*self._preferred, url, *([url.with_host("::1")] if url.host == "127.0.0.1" else []))
        self._proxies = TrustedProxies(trusted_proxies) if trusted_proxies else None
        self._listens = False
        self._connect_wait_seconds = CONNECT_WAIT_SECONDS
        self._away_since = self._confirmed_at = time.monotonic()
        self._lookout: asyncio.Task[None] | None = None

    @property
    def listens(self) -> bool:
        """Whether the last connection attempt succeeded. False before the first attempt."""
        return self._listens

    @property
    def worth_waiting(self) -> bool:
        """Whether the agent is not listening and runs should wait for it. This ends after `CONNECT_WAIT_SECONDS`."""
        return not self.listens and time.monotonic() < self._away_since + self._connect_wait_seconds

    async def confirm(self) -> None:
        """Update `listens` with a test connection. An idle gate would not otherwise notice that the agent exited."""
        if self._listens and time.monotonic() >= self._confirmed_at + _CONFIRMED_SECONDS:
            # A timeout means that the agent's queue of unaccepted connections is full. It is busy, but still running.
            with suppress(TimeoutError):
                async with asyncio.timeout(_CONFIRM_SECONDS):
                    if await _first_listening([self._url]) is None:
                        self._gone("the connection was refused")
            self._confirmed_at = time.monotonic()

    def give_up(self) -> None:
        """Stop making runs wait for the agent to listen."""
        self._connect_wait_seconds = 0.0

    async def __aenter__(self) -> Self:
        # No connection is reused. A server can close one after its response, as uvicorn does if a background task
        # raises, and that would fail the request of another client.
        self._session = session(kept_seconds=None, connect_seconds=_CONNECT_SECONDS, local=self._is_local)
        self._single_writes = {str(x.origin()): SingleWrite(self._session, x.origin()) for x in self._candidates}
        self._look_out()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._lookout is not None:
            self._lookout.cancel()
        await self._session.close()

    async def send(
        self, request: web.BaseRequest, body: RequestBody, *, upgrade: str = "", peer_headers: Collection[str] = ()
    ) -> ClientResponse:
        """Forward a request and wait for the response headers. If the agent is not listening, wait for it first.

        The caller must enter the response as an async context manager.

        Args:
            request: The client's request.
            body: Its body.
            upgrade: The protocol to upgrade the connection to, if any.
            peer_headers: If another gate has forwarded the request, the headers that it has added.

        Raises:
            AgentAwayError: The agent did not start listening in time.
            aiohttp.ClientError: The agent closed the connection.
        """
        pass_interim_responses(request)
        if not self._listens:  # its address is not known yet
            await self._find()
        while True:
            await self._wait_for_it()
            headers = upstream_headers(request, upgrade=upgrade, peer_headers=peer_headers)
            if self._proxies is not None and self._url.host not in _LOOPBACK:
                self._proxies.apply(headers)
            url = upstream_url(self._origin, request)
            try:
                # If the gate already has the whole body, `SingleWrite` sends the request with less CPU time.
                if body.is_whole and "Host" in headers and "Content-Length" in headers:
                    return await self._single_writes[self._origin].send(request.method, url, headers, body.take_whole)
                return await self._session.request(
                    request.method, url, headers=headers, data=body.payload(), allow_redirects=False
                )
            except (ClientConnectorError, ConnectionTimeoutError) as error:
                # Nothing was sent, so a retry cannot run the request twice.
                self._gone(reason(error))

    async def _wait_for_it(self) -> None:
        while not self.listens:
            if not self.worth_waiting:
                raise AgentAwayError
            await asyncio.sleep(_LOOK_EVERY_SECONDS)

    def _gone(self, why: str) -> None:
        """Record that the agent has stopped accepting connections, and start waiting for its return."""
        if self.listens:
            log.warning(
                "The agent at %s is not accepting connections (%s). Runs are queued until it does.",
                self._url,
                why,
            )
            self._listens = False
            self._away_since = time.monotonic()
        self._look_out()

    def _look_out(self) -> None:
        """Start the background task that tries to connect to the agent, unless that task is running."""
        if self._lookout is None or self._lookout.done():
            self._lookout = asyncio.create_task(self._wait_until_it_listens())

    async def _wait_until_it_listens(self) -> None:
        logged = False
        while not await self._find():
            if not logged and not self.worth_waiting:
                log.warning(
                    "The agent at %s is still not accepting connections, so runs are rejected. "
                    "Check that the agent is running and listens on this port.",
                    self._url,
                )
                logged = True
            await asyncio.sleep(_LOOK_EVERY_SECONDS)

    async def _find(self) -> bool:
        """Choose the agent's address, and return whether it listens."""
        if (url := await _first_listening(self._candidates)) is None:
            return False
        # Only loopback has accepted. But the agent may have started just after the attempt on the pod's IP address, so
        # try that address once more.
        if url not in self._preferred:
            url = await _first_listening(self._preferred) or url
        if not self._listens:
            log.info("The agent accepts connections at %s.", url)
        self._url, self._origin, self._listens = url, str(url.origin()), True
        return True


async def _first_listening(urls: Sequence[URL]) -> URL | None:
    """Return the first of these URLs that accepts a TCP connection, or None."""
    for url in urls:
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                _, writer = await asyncio.open_connection(url.host, url.port)
        # The agent is probably listening here but too busy to accept. That is no reason to switch to another address.
        except TimeoutError:
            return None
        except OSError:
            continue
        writer.close()
        return url
    return None


def upstream_headers(
    request: web.BaseRequest, *, upgrade: str = "", peer_headers: Collection[str] = ()
) -> CIMultiDict[str]:
    """Return the headers with which a request is forwarded.

    If the gate of another pod has forwarded the request, `peer_headers` names the headers that it has added. They are
    removed, and `X-Forwarded-For` gets no second entry. The agent thus sees the same headers on both paths.
    """
    headers = end_to_end(request.headers)
    headers.popall("Expect", None)
    if upgrade:
        headers["Connection"], headers["Upgrade"] = "Upgrade", upgrade
    if peer_headers:
        for name in peer_headers:
            headers.popall(name, None)
    else:
        # There is no Via header, because some servers disable compression when they see one.
        came_by = headers.popall("X-Forwarded-For", [])
        headers["X-Forwarded-For"] = ", ".join([*came_by, request.remote or "unknown"])
        headers.setdefault("X-Forwarded-Proto", "http")
    return headers


def upstream_url(origin: str, request: web.BaseRequest) -> URL:
    """Return the URL of a request at another server."""
    # Concatenate, so that the server gets the path unchanged and a leading `//` is not parsed as a host.
    return URL(f"{origin}{_target(request.raw_path)}", encoded=True)


def pass_interim_responses(request: web.BaseRequest) -> None:
    """Send this client the interim responses to the next request that the current task makes."""
    on_interim.set(partial(_pass_interim, request))


def _pass_interim(request: web.BaseRequest, response: RawResponseMessage) -> None:
    """Forward an interim response (RFC 9110, section 15.2), unless the client is not reading."""
    transport = request.transport
    if request.version >= HttpVersion11 and transport is not None and not request.protocol.writing_paused:
        transport.write(head(f"HTTP/1.1 {response.code} {response.reason}", end_to_end(response.headers)))


def _target(raw_target: str) -> str:
    """Return the path and query of a request target, which can also be an absolute URL (from a proxy) or `*`."""
    return (
        raw_target
        if raw_target.startswith("/")
        else "/"
        if raw_target == "*"
        else URL(raw_target, encoded=True).raw_path_qs
    )
