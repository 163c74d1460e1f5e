"""The gate's fast path for sending a request to the agent, if the whole body has already arrived.

`ClientSession.request` of aiohttp prepares for redirects, cookies, authentication and a streamed body, and starts a
task to write that body. A typical run needs none of this, and it would take a fifth of the gate's CPU time. This module
takes a connection from the same session, and sends the headers and the body with one write. The result is an ordinary
aiohttp response, so the remaining code is the same for both paths.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from aiohttp import ClientRequest, ClientResponse, ClientSession, ConnectionTimeoutError, RequestInfo
from aiohttp.helpers import TimerNoop
from aiohttp.http import StreamWriter
from multidict import CIMultiDict, CIMultiDictProxy
from yarl import URL

from agentscaler_gate.transport.http import BUFFER_BYTES, LONGEST_HEADER, MOST_HEADERS, head
from agentscaler_gate.transport.upstream_protocol import UpstreamResponse


class SingleWrite:
    """Sends requests to one origin, with the settings of `http.session`."""

    def __init__(self, session: ClientSession, origin: URL) -> None:
        self._session = session
        self._loop = asyncio.get_running_loop()
        self._destination = ClientRequest("POST", origin, loop=self._loop)
        """A request that is never sent. aiohttp's connector takes the address to connect to from a request object."""

    async def send(
        self, method: str, url: URL, headers: CIMultiDict[str], take_body: Callable[[], bytes]
    ) -> ClientResponse:
        """Send a request, and wait for the response headers. `headers` must contain `Host` and `Content-Length`.

        Raises:
            aiohttp.ClientConnectorError: There is no connection, and `take_body` has not been called.
            aiohttp.ConnectionTimeoutError: The same.
            aiohttp.ClientError: The server closed the connection.
        """
        assert self._session.connector is not None
        try:
            connection = await self._session.connector.connect(self._destination, [], self._session.timeout)
        except TimeoutError as error:
            raise ConnectionTimeoutError from error
        protocol, transport = connection.protocol, connection.transport
        assert protocol is not None
        response = UpstreamResponse(
            method,
            url,
            writer=None,
            continue100=None,
            timer=TimerNoop(),
            request_info=RequestInfo(url, method, CIMultiDictProxy(headers), url),
            traces=[],
            loop=self._loop,
            session=self._session,
            stream_writer=StreamWriter(protocol, self._loop),
        )
        try:
            protocol.set_response_params(
                skip_payload=method == "HEAD",
                read_until_eof=True,
                auto_decompress=False,
                read_bufsize=BUFFER_BYTES,
                max_line_size=LONGEST_HEADER,
                max_field_size=LONGEST_HEADER,
                max_headers=MOST_HEADERS,
            )
            if transport is not None:  # otherwise `start` reports the lost connection
                transport.write(head(f"{method} {url.raw_path_qs} HTTP/1.1", headers) + take_body())
            return await response.start(connection)
        except BaseException:
            response.close()
            connection.close()
            raise
