"""CORS headers for the responses that the gate generates. Without them, a browser hides a 503 from the page.

A browser lets a page read a response from another origin only if that response has CORS headers. The agent sets them on
its own responses, but it never sees a request that the gate rejects.

Example: the agent has answered a request from `https://app.example` with `Access-Control-Allow-Origin`. When the gate
later rejects a request from that origin, it adds the same header, so the page can read the 503 and its `Retry-After`.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

_ALLOW_ORIGIN: Final = "Access-Control-Allow-Origin"
_ALLOW_CREDENTIALS: Final = "Access-Control-Allow-Credentials"
_MAX_ORIGINS: Final = 256
"""The most origins that the gate remembers. Clients choose them, so their memory needs a bound."""
_MAX_ORIGIN_LENGTH: Final = 300
"""The longest origin that it remembers, in characters. That fits a scheme, the longest host name and a port."""


class Cors:
    """Repeats the agent's own decisions, so that the gate allows no origin that the agent has not allowed."""

    def __init__(self) -> None:
        self._allowed: dict[str, dict[str, str]] = {}
        """The CORS headers by origin, the least recently seen first."""

    def learn(self, origin: str, response: web.StreamResponse) -> None:
        """Remember the CORS headers of the agent's response, if they allow the origin. Keep only the latest origins."""
        allowed = response.headers.get(_ALLOW_ORIGIN)
        if allowed not in (origin, "*") or len(origin) > _MAX_ORIGIN_LENGTH:
            return
        self._allowed.pop(origin, None)  # so that the origin becomes the newest entry
        self._allowed[origin] = {_ALLOW_ORIGIN: allowed}
        if response.headers.get(_ALLOW_CREDENTIALS) == "true":
            self._allowed[origin][_ALLOW_CREDENTIALS] = "true"
        if len(self._allowed) > _MAX_ORIGINS:
            del self._allowed[next(iter(self._allowed))]

    def apply(self, origin: str, response: web.StreamResponse) -> None:
        """Let the origin read a response of the gate, if the agent has allowed that origin before."""
        if headers := self._allowed.get(origin):
            response.headers.update({**headers, "Access-Control-Expose-Headers": "Retry-After", "Vary": "Origin"})
