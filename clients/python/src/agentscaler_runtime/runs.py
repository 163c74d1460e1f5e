"""Selection of the requests that count as runs."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache

_CONTROL_ROUTES = re.compile(
    r"(?:"
    # LangGraph Server
    r"/runs(/[^/]+)?/cancel|/(assistants|threads|runs/crons)/(search|count)|/store/(items/search|namespaces)"
    r"|/threads/[^/]+/(history|state/checkpoint|stream/events)|/assistants/[^/]+/versions"
    # Agent Development Kit (ADK)
    r"|/apps/[^/]+/users/[^/]+/sessions(/[^/]+(/artifacts|/rewind)?)?"
    # A2A over HTTP+JSON
    r"|/tasks/[^/]+(:cancel|:subscribe|/pushNotificationConfigs)"
    # Gradio, and the packets of Socket.IO's polling transport, which include its heartbeats
    r"|/gradio_api/(cancel|reset|stream/[^/]+(/close)?)|/socket\.io"
    r")/?\Z"
)
"""Routes that cancel, query or feed work but start none. They match under any path prefix."""


@dataclass(frozen=True, slots=True)
class Runs:
    """Selects the requests that are runs. Other requests are passed on immediately and are not counted.

    The cancel and query routes of well-known agent servers are not runs, unless a pattern that matches them ends in
    something other than `*`.

    Attributes:
        methods: HTTP methods in upper case.
        paths: Path patterns, in which `*` matches any characters. The query string is ignored.
    """

    methods: Sequence[str] = ("POST",)
    paths: Sequence[str] = ("/*",)

    def include(self, method: str, path: str, *, socket: bool = False) -> bool:
        """Return whether a request is a run. A WebSocket is matched only by path, because its method is always GET."""
        if not socket and method not in self.methods:
            return False
        matching = [each for each in self.paths if _pattern(each).fullmatch(path)]
        if any(not each.endswith("*") for each in matching):
            return True
        return bool(matching) and (socket or _CONTROL_ROUTES.search(path) is None)


@cache
def _pattern(path: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, path.split("*"))), re.DOTALL)
