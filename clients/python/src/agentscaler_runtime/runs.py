"""Selection of the requests that count as runs."""

import re
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Runs:
    """Selects the requests that are runs. Other requests are passed on immediately and are not counted.

    Attributes:
        methods: HTTP methods in upper case.
        paths: Path patterns, in which `*` matches any characters. The query string is ignored.
    """

    methods: Sequence[str] = ("POST",)
    paths: Sequence[str] = ("/*",)

    def include(self, method: str, path: str, *, socket: bool = False) -> bool:
        """Return whether a request is a run. A WebSocket is matched only by path, because its method is always GET."""
        return (socket or method in self.methods) and any(_pattern(each).fullmatch(path) for each in self.paths)


def _pattern(path: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, path.split("*"))), re.DOTALL)
