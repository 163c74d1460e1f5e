"""Reads native settings files, changes single values and writes them back, preserving everything else."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from agentscaler.frameworks.adapter import Format, Value
from agentscaler.frameworks.envfile import EnvFile
from agentscaler.frameworks.errors import BrokenFile
from agentscaler.frameworks.jsonfile import JsonFile
from agentscaler.frameworks.tomlfile import TomlFile


class Document(Protocol):
    """A parsed settings file."""

    def get(self, path: tuple[str, ...]) -> Value | None:
        """Return the value at a path, or None if there is none.

        Raises:
            BrokenFile: The path does not lead to a scalar.
        """

    def has(self, section: tuple[str, ...]) -> bool:
        """Return whether a section exists."""

    def set(self, path: tuple[str, ...], value: Value) -> None:
        """Set or replace the value at a path.

        Raises:
            BrokenFile: As for `get`.
        """

    def text(self) -> str:
        """Return the whole file."""


_READERS: Final[Mapping[Format, Callable[[str], Document]]] = {
    Format.ENV: EnvFile,
    Format.JSON: JsonFile,
    Format.TOML: TomlFile,
}


MAX_CHARACTERS: Final = 2**16
"""More than any agent's settings need. A ConfigMap can store 1 MiB, and parsing that much TOML takes a second."""


def read(form: Format, text: str) -> Document:
    """Parse a settings file.

    Raises:
        BrokenFile: It is not valid in its format, or it is too large.
    """
    if len(text) > MAX_CHARACTERS:
        raise BrokenFile(f"the file is larger than {MAX_CHARACTERS // 1024} KiB")
    return _READERS[form](text)


def line_of(text: str, path: tuple[str, ...]) -> int:
    """Estimate the line of a path by searching for its parts in order. Return 1 if none is found."""
    at = 0
    for part in path:
        found = re.compile(rf"(?<![\w-]){re.escape(part)}(?![\w-])", re.IGNORECASE).search(text, at)
        if found is None:
            break
        at = found.start() if part is path[-1] else found.end()
    return text.count("\n", 0, at) + 1


__all__ = ["BrokenFile", "Document", "line_of", "read"]
