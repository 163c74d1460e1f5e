"""The agent behind the gate: how it is reached, and what happens while nobody listens there."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, Self

from aiohttp import ClientConnectorError, ClientError, ClientResponse, ConnectionTimeoutError, web
from yarl import URL

from agentscaler.gate.http import body_of, end_to_end, reason, session

KEPT_SECONDS: Final = 1.0
"""Servers close idle connections after two seconds (gunicorn) or five (uvicorn, Node): one that is used again must be
younger, or a run is sent into a connection that is being closed."""
PATIENCE_SECONDS: Final = 60.0
"""For so long runs wait for an agent that does not listen, while its container is restarted for one."""
_LOOK_EVERY_SECONDS: Final = 0.25
_CONNECT_SECONDS: Final = 5.0

log = logging.getLogger(__name__)


class AgentAwayError(Exception):
    """Nobody has listened at the agent's address for too long; nothing was sent."""


class Agent:
    """The server that does the work. Use it as an async context manager."""

    def __init__(self, url: URL) -> None:
        """Connect to nothing yet.

        Args:
            url: `http://host:port`.
        """
        self._url = url
        self._listens = False
        self._patience_seconds = PATIENCE_SECONDS
        self._away_since = time.monotonic()
        self._lookout: asyncio.Task[None] | None = None

    @property
    def listens(self) -> bool:
        """Whether it did when it was last tried; False until then."""
        return self._listens

    @property
    def worth_waiting(self) -> bool:
        """Whether runs are to wait for it: not if it listens, was given up, or is away for `PATIENCE_SECONDS`."""
        return not self.listens and time.monotonic() < self._away_since + self._patience_seconds

    def give_up(self) -> None:
        """From now on no run waits for it to listen."""
        self._patience_seconds = 0.0

    async def __aenter__(self) -> Self:
        self._session = session(kept_seconds=KEPT_SECONDS, connect_seconds=_CONNECT_SECONDS)
        self._look_out()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._lookout is not None:
            self._lookout.cancel()
        await self._session.close()

    @asynccontextmanager
    async def answer(self, request: web.BaseRequest, *, upgrade: str = "") -> AsyncIterator[ClientResponse]:
        """Send a request on and wait for the head of its answer. While nobody listens, the request waits.

        Args:
            request: Of the caller.
            upgrade: The protocol that the connection is to change to, if any.

        Raises:
            AgentAwayError: It is not worth waiting for.
            aiohttp.ClientError: The agent has cut the connection.
        """
        headers = end_to_end(request.headers)
        headers.popall("Expect", None)
        if upgrade:
            headers["Connection"], headers["Upgrade"] = "Upgrade", upgrade
        came_by = headers.popall("X-Forwarded-For", [])
        headers["X-Forwarded-For"] = ", ".join([*came_by, request.remote or "unknown"])
        headers.setdefault("X-Forwarded-Proto", "http")
        # By text: what stands in a path is the agent's to read, and `//` at its beginning is no host.
        url = URL(f"{self._url.origin()}{_target(request.raw_path)}", encoded=True)
        while True:
            body = body_of(request) if request.body_exists else None
            try:
                opened = await self._session.request(
                    request.method, url, headers=headers, data=body, allow_redirects=False
                )
                break
            except (ClientConnectorError, ConnectionTimeoutError) as error:
                # Nothing was sent, so that nothing is done twice.
                self._gone(error)
                await self._wait_for_it()
        async with opened:
            yield opened

    async def _wait_for_it(self) -> None:
        while not self.listens:
            if not self.worth_waiting:
                raise AgentAwayError
            await asyncio.sleep(_LOOK_EVERY_SECONDS)

    def _gone(self, error: ClientError) -> None:
        if self.listens:
            log.warning(
                "The agent at %s is not accepting connections (%s). Runs are queued until it does.",
                self._url,
                reason(error),
            )
            self._listens = False
            self._away_since = time.monotonic()
        self._look_out()

    def _look_out(self) -> None:
        if self._lookout is None or self._lookout.done():
            self._lookout = asyncio.create_task(self._wait_until_it_listens())

    async def _wait_until_it_listens(self) -> None:
        told = False
        while True:
            try:
                _, writer = await asyncio.wait_for(
                    asyncio.open_connection(self._url.host, self._url.port), _CONNECT_SECONDS
                )
            except (OSError, TimeoutError):
                if not told and not self.worth_waiting:
                    log.warning(
                        "The agent at %s is still not accepting connections, so runs are rejected. "
                        "Check that the agent is running and listens on this port.",
                        self._url,
                    )
                    told = True
                await asyncio.sleep(_LOOK_EVERY_SECONDS)
            else:
                writer.close()
                self._listens = True
                return


def _target(asked: str) -> str:
    """Path and query of what a request line asks for. Proxies may write the whole URL there, and `*` is the server."""
    return asked if asked.startswith("/") else "/" if asked == "*" else URL(asked, encoded=True).raw_path_qs
