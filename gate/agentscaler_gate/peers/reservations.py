"""Workers that this gate has reserved for the runs (agent requests) of other pods.

With the shared queue, the gate of a full pod asks a *peer*, the gate of another pod, for a worker before it forwards a
run. The peer reserves the worker, so that it is still free when the run arrives, and replies with a random *ticket*.
The forwarded run carries that ticket, and *claims* the worker with it.

Invariant: each reserved worker is either claimed by exactly one run or released exactly once. A worker is reserved only
while no run here can use it, so a peer cannot overtake the queue.
"""

from __future__ import annotations

import asyncio
import math
import secrets
from typing import Final

from agentscaler_runtime import Runtime

RESERVED_SECONDS: Final = 2.0
"""How long a worker waits for its run. A run that arrives later joins the queue."""


class Reservations:
    """The open reservations of one gate."""

    def __init__(self, runtime: Runtime, seconds: float = RESERVED_SECONDS) -> None:
        self._runtime = runtime
        self._seconds = seconds
        self._expiry: dict[str, asyncio.TimerHandle] = {}

    def reserve(self, fewer_than: float = math.inf, client: str = "", *, has_batch: bool = False) -> str:
        """Reserve a worker and return its ticket.

        The result is empty if a run could not start now, or if this pod already has `fewer_than` runs.

        `client` and `has_batch` matter if the workers are shared fairly between clients. A client has a *batch* if many
        of its runs wait at the sender. Such a client may be denied this pod's last worker.
        """
        if has_batch:
            self._runtime.limiter.queue.note_batch(client)
        if self._runtime.running >= fewer_than or not self._runtime.reserve_worker(client):
            return ""
        ticket = secrets.token_hex(16)
        self._expiry[ticket] = asyncio.get_running_loop().call_later(self._seconds, self.release, ticket)
        return ticket

    def claim(self, ticket: str) -> bool:
        """Return whether a ticket is valid. If it is, the caller now has the worker."""
        if (expiry := self._expiry.pop(ticket, None)) is not None:
            expiry.cancel()
        return expiry is not None

    def release(self, ticket: str) -> None:
        """Release the worker of a ticket, if the ticket is valid."""
        if self.claim(ticket):
            self._runtime.limiter.release()
