"""Parses and prints network addresses in the form `HOST:PORT`, as the gate's options and messages contain them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Address:
    """An address on which the gate listens, or at which it reaches another gate."""

    host: str
    """Host name or IP address. Empty means all IPv4 and IPv6 interfaces."""
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse `HOST:PORT`, `[::1]:PORT`, or `:PORT` for all interfaces.

        Raises:
            ValueError: The text has none of these forms.
        """
        host, colon, port = text.rpartition(":")
        if not colon or not port.isdecimal() or not 0 <= int(port) <= 65_535:
            raise ValueError(f"{text!r} is not a valid address. Use HOST:PORT, or :PORT for all interfaces.")
        return cls(host.strip("[]"), int(port))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
