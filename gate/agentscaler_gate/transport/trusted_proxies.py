"""Decides whether a request's `X-Forwarded-*` headers come from a trusted proxy, and corrects them if they do not.

A proxy such as an Ingress uses these headers to report the original client, protocol and host. Any other client could
forge them, so a server normally accepts them only from known addresses. Behind the gate, the agent cannot make that
check, because all its connections come from the gate. The gate therefore makes it.

Example: the list is `10.0.0.0/8`, and a request has `X-Forwarded-For: 203.0.113.7`. If it comes from 10.1.2.3, the
agent gets that header unchanged. If it comes from 192.168.0.5, the header ends with 192.168.0.5, the protocol is reset
to `http`, and headers such as `X-Forwarded-Host` are removed.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from multidict import CIMultiDict

_OTHER_CLAIMS: Final = (
    "Forwarded",
    "X-Forwarded-Host",
    "X-Forwarded-Port",
    "X-Forwarded-Prefix",
    "X-Forwarded-Protocol",
    "X-Forwarded-Ssl",
)
"""The headers that are removed if the client is not a trusted proxy."""


class TrustedProxies:
    """A list in uvicorn's format: `*`, or addresses and networks with commas. Any other entry matches no client."""

    def __init__(self, listed: str) -> None:
        self._networks: list[IPv4Network | IPv6Network] = []
        entries = ["0.0.0.0/0", "::/0"] if listed.strip() == "*" else listed.split(",")
        for entry in entries:
            with suppress(ValueError):
                self._networks.append(ip_network(entry.strip()))

    def apply(self, headers: CIMultiDict[str]) -> None:
        """Correct the headers of a request, in place. A gate has appended its client to `X-Forwarded-For`."""
        claimed, _, client = headers.get("X-Forwarded-For", "").rpartition(", ")
        if not self._includes(client):
            headers["X-Forwarded-Proto"] = "http"
            for name in _OTHER_CLAIMS:
                headers.popall(name, None)
        # The client is a trusted proxy, so remove the entry that the gate has appended. An agent that counts the
        # entries from the end then finds the same client as it would without the gate.
        elif claimed:
            headers["X-Forwarded-For"] = claimed

    def _includes(self, client: str) -> bool:
        try:
            address = ip_address(client)
        except ValueError:
            return False
        return any(address in network for network in self._networks)
