"""The size limits and timeouts that one listener of the gate applies to its clients. `connection.py` enforces them.

The *head* of a request is its request line and its headers. The *budget* is the memory that the gate's connections may
use together. The defaults are those of the port for clients, and `listener_limits.py` has those of the other ports.
"""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler_gate.transport.budget import ADMISSION_SHARE


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one listener."""

    head_bytes: int = 131_072
    """Maximum size of the request line and all headers. It also applies to trailers."""
    head_seconds: float = 60.0
    """How long a client may take from the first byte of a head to the last."""
    upload_seconds: float = 60.0
    """How long the gate waits for the next byte of a request body, unless the response has started."""
    reader_seconds: float = 120.0
    """How long a client may accept no data while the gate has some to send."""
    request_bytes: int = 16_384
    """Estimated memory of a request in progress, including the connection on which it is forwarded."""
    admission_share: float = ADMISSION_SHARE
    """New requests are rejected if they would take the memory in use above this share of the budget."""
    memory_wait_seconds: float = 0.0
    """How long a request may wait for the listener's other requests to free memory. With 0, it does not wait."""
