"""The `Upgrade` header of a request. No I/O."""

from __future__ import annotations

from collections.abc import Mapping


def is_websocket(headers: Mapping[str, str]) -> bool:
    """Return whether a request opens a WebSocket.

    The gate honors no other upgrade. Clients that offer HTTP/2 accept an ordinary response too.
    """
    return headers.get("Upgrade", "").lower() == "websocket"
