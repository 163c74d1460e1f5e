"""`HOST:PORT` as people write it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Address:
    """Where to listen."""

    host: str
    """Empty: every address, of IPv4 and IPv6."""
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read `HOST:PORT`, `[::1]:PORT`, or `:PORT` for every address of the machine.

        Raises:
            ValueError: It is none of these.
        """
        host, colon, port = text.rpartition(":")
        if not colon or not port.isdecimal() or not 0 <= int(port) <= 65_535:
            raise ValueError(f"{text!r} is not a valid address. Use HOST:PORT, or :PORT for all interfaces.")
        return cls(host.strip("[]"), int(port))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
