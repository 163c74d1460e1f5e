"""Recognizes a WebSocket handshake by its `Upgrade` header, for both of the gate's proxies. No I/O."""

from __future__ import annotations

from collections.abc import Mapping


def is_websocket(headers: Mapping[str, str]) -> bool:
    """Return whether a request opens a WebSocket.

    The gate honors no other upgrade. A client that offers an upgrade to HTTP/2 also accepts a response in HTTP/1.1.
    """
    return headers.get("Upgrade", "").lower() == "websocket"
