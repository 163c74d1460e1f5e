"""Finds HTTP responses that a test has neither read nor released.

Such a response keeps its connection if the body arrives later than the headers. The garbage collector then raises a
ResourceWarning, only in some runs and during another test. This check fails the responsible test in every run.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from aiohttp import ClientResponse


@contextmanager
def no_unread_responses() -> Iterator[None]:
    """Fail at the end of the block if an aiohttp response that was started in it is still unread."""
    pending: list[ClientResponse] = []
    start = ClientResponse.start

    async def record(response, connection):
        started = await start(response, connection)
        pending[:] = [*filter(_is_unread, pending), response]
        return started

    with patch.object(ClientResponse, "start", record):
        yield
    unread = list(filter(_is_unread, pending))
    for response in unread:
        response.close()
    assert not unread, f"Read or release these responses: {[f'{each.method} {each.url}' for each in unread]}"


def _is_unread(response: ClientResponse) -> bool:
    # Releasing or closing a response sets an exception on its content.
    return response.status != 101 and not response.content.at_eof() and response.content.exception() is None
