"""The `preStop` hook of the gate's container, which asks the gate in the same pod to drain.

The agent's own `preStop` hook delays its SIGTERM until the drain has ended. But that hook gives up if no drain begins
within 15 s, so this one has to be fast. On a busy node each import costs about a second, so this module imports almost
nothing, and writes its HTTP request by hand.
"""

from __future__ import annotations

import socket

_TIMEOUT_SECONDS = 30.0
"""How long the hook waits for the gate. It equals the default grace period of a pod."""


def begin(port: int) -> str:
    """Ask the gate to start draining.

    Args:
        port: The gate's admin port.

    Returns:
        An error message, or an empty string if the drain has started.
    """
    try:
        with socket.create_connection(("127.0.0.1", port), _TIMEOUT_SECONDS) as connection:
            connection.sendall(b"POST /drain HTTP/1.1\r\nHost: gate\r\nConnection: close\r\n\r\n")
            # The response begins like "HTTP/1.1 200 OK", so its second word is the status.
            words = connection.recv(64).decode("latin-1").split(" ", 2)
    except OSError as error:
        return f"Cannot reach a gate at 127.0.0.1:{port}: {error}. Check that it is running with this --admin port."
    if words[1:2] != ["200"]:
        status = f"status {words[1]}" if words[1:] else "no status"
        return f"The server at 127.0.0.1:{port} is not a gate's admin port: it returned {status}. Check --admin."
    return ""
