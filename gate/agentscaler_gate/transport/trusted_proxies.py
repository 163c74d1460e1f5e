"""Decides whose forwarding headers count. The agent cannot, because all its connections come from the gate."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from multidict import CIMultiDict

_OTHER_CLAIMS: Final = ("Forwarded", *(f"X-Forwarded-{each}" for each in ("Host", "Port", "Prefix", "Protocol", "Ssl")))


class TrustedProxies:
    """A list in uvicorn's format: `*`, or addresses and networks with commas. Any other entry matches no client."""

    def __init__(self, listed: str) -> None:
        self._networks: list[IPv4Network | IPv6Network] = []
        for entry in ("0.0.0.0/0", "::/0") if listed.strip() == "*" else listed.split(","):
            with suppress(ValueError):
                self._networks.append(ip_network(entry.strip()))

    def apply(self, headers: CIMultiDict[str]) -> None:
        """Correct the headers of a request, in place. A gate has appended its client to `X-Forwarded-For`."""
        claimed, _, client = headers.get("X-Forwarded-For", "").rpartition(", ")
        if not self._includes(client):
            headers["X-Forwarded-Proto"] = "http"
            for name in _OTHER_CLAIMS:
                headers.popall(name, None)
        elif claimed:  # for an agent that counts hops, the gate is none
            headers["X-Forwarded-For"] = claimed

    def _includes(self, client: str) -> bool:
        try:
            address = ip_address(client)
        except ValueError:
            return False
        return any(address in each for each in self._networks)
