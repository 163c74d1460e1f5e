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
from typing import Final, Self

from aiohttp import ClientConnectorError, ClientResponse, ConnectionTimeoutError, web
from yarl import URL

from agentscaler_gate.transport.http import reason, session
from agentscaler_gate.transport.request_body import RequestBody
from agentscaler_gate.transport.single_write import SingleWrite
from agentscaler_gate.transport.trusted_proxies import TrustedProxies
from agentscaler_gate.transport.upstream_request import pass_interim_responses, upstream_headers, upstream_url

_LOOPBACK: Final = ("127.0.0.1", "::1", "localhost")
CONNECT_WAIT_SECONDS: Final = 60.0
"""How long runs wait for an agent that is not listening, for example during a container restart."""
_RETRY_SECONDS: Final = 0.25
"""The time between two attempts to connect to an agent that is not listening."""
_CONNECT_SECONDS: Final = 5.0
"""The timeout of one attempt to connect."""
_CONFIRM_TIMEOUT_SECONDS: Final = 0.5
"""The timeout of the test connection in `Agent.confirm`. It is short, because the caller waits for the result."""
_CONFIRM_EVERY_SECONDS: Final = 0.1
"""The shortest time between two such tests, so that frequent calls do not flood the agent with connections."""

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
        self._url = url
        """The address that was chosen last."""
        self._origin = str(url.origin())
        self._is_local = url.host in _LOOPBACK
        self._pod_urls = tuple(map(url.with_host, pod_ips)) if self._is_local else ()
        # A server that listens on `::` may accept no IPv4, as is the case with uvicorn.
        ipv6_fallback = [url.with_host("::1")] if url.host == "127.0.0.1" else []
        self._candidate_urls = (*self._pod_urls, url, *ipv6_fallback)
        """The addresses at which the agent may listen, in order of preference."""
        self._trusted_proxies = TrustedProxies(trusted_proxies) if trusted_proxies else None
        self._listens = False
        self._connect_wait_seconds = CONNECT_WAIT_SECONDS
        self._away_since = time.monotonic()
        """When the agent was found to have stopped listening. At first, it is the start of the gate."""
        self._confirmed_at = self._away_since
        self._search: asyncio.Task[None] | None = None
        """The background task that tries to connect while the agent is not listening."""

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
        if self._listens and time.monotonic() >= self._confirmed_at + _CONFIRM_EVERY_SECONDS:
            # A timeout means that the agent's queue of unaccepted connections is full. It is busy, but still running.
            with suppress(TimeoutError):
                async with asyncio.timeout(_CONFIRM_TIMEOUT_SECONDS):
                    if await _first_listening([self._url]) is None:
                        self._record_not_listening("the connection was refused")
            self._confirmed_at = time.monotonic()

    def give_up(self) -> None:
        """Stop making runs wait for the agent to listen."""
        self._connect_wait_seconds = 0.0

    async def __aenter__(self) -> Self:
        # No connection is reused. A server can close one after its response, as uvicorn does if a background task
        # raises, and that would fail the request of another client.
        self._session = session(kept_seconds=None, connect_seconds=_CONNECT_SECONDS, local=self._is_local)
        self._single_writes = {
            str(url.origin()): SingleWrite(self._session, url.origin()) for url in self._candidate_urls
        }
        self._start_search()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._search is not None:
            self._search.cancel()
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
        if not self._listens:  # it may have just started, so try now instead of waiting for the background task
            await self._choose_address()
        while True:
            await self._wait_until_listening()
            headers = upstream_headers(request, upgrade=upgrade, peer_headers=peer_headers)
            # The list of trusted proxies does not apply over loopback (see "Client addresses" in the gate's reference).
            if self._trusted_proxies is not None and self._url.host not in _LOOPBACK:
                self._trusted_proxies.apply(headers)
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
                self._record_not_listening(reason(error))

    async def _wait_until_listening(self) -> None:
        """Wait until the background task has found the agent. Raise `AgentAwayError` if that takes too long."""
        while not self.listens:
            if not self.worth_waiting:
                raise AgentAwayError
            await asyncio.sleep(_RETRY_SECONDS)

    def _record_not_listening(self, why: str) -> None:
        """Record that the agent has stopped accepting connections, and start waiting for its return."""
        if self.listens:
            log.warning(
                "The agent at %s is not accepting connections (%s). Runs are queued until it does.",
                self._url,
                why,
            )
            self._listens = False
            self._away_since = time.monotonic()
        self._start_search()

    def _start_search(self) -> None:
        """Start the background task that tries to connect to the agent, unless that task is running."""
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._search_until_found())

    async def _search_until_found(self) -> None:
        has_warned = False
        while not await self._choose_address():
            if not has_warned and not self.worth_waiting:
                log.warning(
                    "The agent at %s is still not accepting connections, so runs are rejected. "
                    "Check that the agent is running and listens on this port.",
                    self._url,
                )
                has_warned = True
            await asyncio.sleep(_RETRY_SECONDS)

    async def _choose_address(self) -> bool:
        """Choose the agent's address, and return whether it listens."""
        if (url := await _first_listening(self._candidate_urls)) is None:
            return False
        # Only loopback has accepted. But the agent may have started just after the attempt on the pod's IP address, so
        # try that address once more.
        if url not in self._pod_urls:
            url = await _first_listening(self._pod_urls) or url
        if not self._listens:
            log.info("The agent accepts connections at %s.", url)
        self._url = url
        self._origin = str(url.origin())
        self._listens = True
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
