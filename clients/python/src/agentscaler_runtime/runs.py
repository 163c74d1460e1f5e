"""Selection of the requests that count as runs."""

import fnmatch
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache

from agentscaler_runtime.signature import Signature

_CONTROL_ROUTES = re.compile(
    r"(?:"
    r"/tasks/[^/]+(:cancel|:subscribe|/pushNotificationConfigs)"  # A2A over HTTP+JSON, as its JSON-RPC methods
    # LangGraph Server
    r"|/runs(/[^/]+)?/cancel|/(assistants|threads|runs/crons)/(search|count)|/store/(items/search|namespaces)"
    r"|/threads/[^/]+/(history|state/checkpoint|stream/events)|/assistants/[^/]+/versions"
    # Agent Development Kit (ADK)
    r"|/apps/[^/]+/users/[^/]+/sessions(/[^/]+(/artifacts|/rewind)?)?"
    # Gradio, and the packets of Socket.IO's polling transport, which include its heartbeats
    r"|/gradio_api/(cancel|reset|stream/[^/]+(/close)?)|/socket\.io"
    r")/?\Z"
)
"""Routes that start no work. They match under any path prefix.

Do not remove one that the quick lane would serve. A program with its own middleware has only `Runs.include`.
"""


@dataclass(frozen=True, slots=True)
class Runs:
    """Selects the requests that are runs. Other requests are passed on immediately and are not counted.

    Among the selected requests, control traffic and quick requests are not runs. A pattern that does not end in `*`
    overrides that, except for requests that name an operation, such as an MCP tool.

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
        if not _any_of(*self.paths).fullmatch(path):
            return False
        return socket or _CONTROL_ROUTES.search(path) is None or self.lists(path)

    def lists(self, path: str) -> bool:
        """Return whether a path matches a pattern that does not end in `*`."""
        return _listed(*self.paths).fullmatch(path) is not None

    def measures(self, path: str, signature: Signature) -> bool:
        """Return whether the duration of a selected request's kind decides if it is a run."""
        return not self.lists(path) or (
            signature.names_operation and not signature.has_prompt and not signature.can_idle
        )


@cache
def _any_of(*paths: str) -> re.Pattern[str]:
    # With `.*` for each `*`, a long path would take polynomial time. The expressions of `fnmatch` do not backtrack.
    literal = (re.sub(r"[\[?]", r"[\g<0>]", each) for each in paths)  # Only `*` is special.
    return re.compile("|".join(map(fnmatch.translate, literal)) if paths else "(?!)")


@cache
def _listed(*paths: str) -> re.Pattern[str]:
    return _any_of(*(each for each in paths if not each.endswith("*")))
