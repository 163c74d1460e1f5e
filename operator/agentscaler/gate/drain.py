"""Tells a gate of this machine that its pod ends: the `preStop` hook of its container.

The agent is kept alive from the moment at which the gate knows. On a busy node an import more is a second more, so that
this is done with next to none.
"""

from __future__ import annotations

import socket

_PATIENCE_SECONDS = 30.0


def begin(port: int) -> str:
    """Have the gate begin its drain.

    Args:
        port: Its admin port.

    Returns:
        What went wrong; empty when the drain has begun.
    """
    try:
        with socket.create_connection(("127.0.0.1", port), _PATIENCE_SECONDS) as connection:
            connection.sendall(b"POST /drain HTTP/1.1\r\nHost: gate\r\nConnection: close\r\n\r\n")
            answer = connection.recv(64).decode("latin-1").split(" ", 2)
    except OSError as error:
        return f"Cannot reach a gate at 127.0.0.1:{port}: {error}. Check that it is running with this --admin port."
    if answer[1:2] != ["200"]:
        status = f"status {answer[1]}" if answer[1:] else "no status"
        return f"The server at 127.0.0.1:{port} is not a gate's admin port: it returned {status}. Check --admin."
    return ""
