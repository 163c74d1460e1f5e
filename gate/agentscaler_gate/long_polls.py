"""Limits the long polls on an admin port, so that no client uses up the memory that probes and hooks need.

A *long poll* is a request that the gate answers only when something has happened. The kubelet sends one to wait for the
end of a drain. The operator sends one to learn that a service without pods has a request. But any client that reaches
the pod can send them too, and each uses memory while it waits.

Example: one address can have 8 requests waiting, and its ninth gets status 429. Once 32 are waiting in total, only an
address without a waiting request gets another, so the kubelet and the operator still get theirs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final

from aiohttp import web

PER_ADDRESS: Final = 8
"""The most waiting requests of one client address."""
_CROWDED: Final = 32
"""Once this many requests are waiting in total, only an address without a waiting request gets another.

The kubelet and the operator each need one, from their own addresses. The total itself is not capped.
"""


class LongPolls:
    """The waiting requests, by client address."""

    def __init__(self) -> None:
        self._waiting: Counter[str | None] = Counter()

    async def serve(self, request: web.BaseRequest, wait: Callable[[], Awaitable[web.Response]]) -> web.Response:
        """Return the response of `wait`, or status 429 at once if the client's address has its share."""
        address = request.remote
        allowed = PER_ADDRESS if self._waiting.total() < _CROWDED else 1
        if self._waiting[address] >= allowed:
            refusal = web.Response(status=429, text="Too many requests from this address are waiting.\n")
            refusal.force_close()
            return refusal
        self._waiting[address] += 1
        try:
            return await wait()
        finally:
            self._waiting -= Counter([address])  # this also removes an entry that reaches zero
