"""JSON settings files as .NET reads them: comments and trailing commas are allowed, and keys are case-insensitive.

Comments are not preserved in the written file.
"""

from __future__ import annotations

import json
import re
from math import isinf
from typing import Any, Final

from agentscaler.frameworks.adapter import Value
from agentscaler.frameworks.errors import BrokenFile

# An unclosed string or comment matches to its end, which keeps the scan linear.
_STRING: Final = r'"(?:[^"\\\n]|\\.)*"?'
_STRING_OR_COMMENT: Final = re.compile(rf"{_STRING}|//[^\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL)
_TRAILING_COMMA: Final = re.compile(rf"{_STRING}|,(?=\s*[}}\]])", re.DOTALL)
_HALF: Final = re.compile("[\ud800-\udfff]")
_MAX_DEPTH: Final = 64
"""The maximum nesting depth that .NET reads."""
_MAX_PATH_LENGTH: Final = 512
"""Every value repeats the keys above it, so a long key above a long array would take gigabytes."""


def _int(text: str) -> int:
    try:
        return int(text)
    except ValueError:  # Python rejects integers with thousands of digits.
        raise BrokenFile("a number is out of range") from None


def _float(text: str) -> float:
    number = float(text)
    if isinf(number):
        raise BrokenFile(f"the number {text} is out of range")
    return number


class JsonFile:
    """A JSON settings file.

    Raises:
        BrokenFile: It is not a JSON object, is nested more deeply than .NET allows, or has a duplicate key.
    """

    def __init__(self, text: str) -> None:
        plain = _TRAILING_COMMA.sub(_without_comma, _STRING_OR_COMMENT.sub(_blank, text.removeprefix("\ufeff")))
        try:
            self._root: Any = json.loads(
                plain or "{}",
                object_pairs_hook=_object,
                parse_int=_int,
                parse_float=_float,
                parse_constant=_no_constant,
            )
        except json.JSONDecodeError as error:
            raise BrokenFile(f"invalid JSON: {error.msg}", error.lineno) from None
        except RecursionError:
            raise BrokenFile("the JSON is nested too deeply") from None
        if not isinstance(self._root, dict):
            raise BrokenFile("the top-level value must be a JSON object", 1)
        self._values = _values(self._root)

    def get(self, path: tuple[str, ...]) -> Value | None:
        """Return the value at a path, or None if it is missing or null."""
        found = _find(self._root, path)
        if found is None:
            return None
        parent, key = found
        value: Value | None = parent[key]
        if isinstance(value, dict | list):
            raise BrokenFile(f"{':'.join(path)} must be a single value")
        return value

    def has(self, section: tuple[str, ...]) -> bool:
        """Return whether a section exists."""
        found = _find(self._root, section)
        if found is not None:
            return isinstance(found[0][found[1]], dict)
        below = ":".join((*section, "")).lower()
        return any(path.startswith(below) for path in self._values)

    def set(self, path: tuple[str, ...], value: Value) -> None:
        """Set the value at a path, creating missing sections."""
        found = _find(self._root, path)
        if found is not None:
            parent, key = found
            parent[key] = value
            return
        at = self._root
        for part in path[:-1]:
            key = _key(at, part) or part
            at = at.setdefault(key, {})
        at[path[-1]] = value

    def text(self) -> str:
        """Return the whole file, indented by two spaces."""
        text = json.dumps(self._root, indent=2, ensure_ascii=False)
        if not text.isascii() and _HALF.search(text):
            text = json.dumps(self._root, indent=2)  # The API server can store a lone surrogate only as an escape.
        return text + "\n"


def _find(at: Any, path: tuple[str, ...]) -> tuple[dict[str, Any], str] | None:
    """Locate a value. .NET treats `"A:B": 1` like `"A": {"B": 1}`."""
    if not isinstance(at, dict):
        raise BrokenFile(f"the parent of {path[0]} must be an object")
    for length in range(len(path), 0, -1):
        key = _key(at, ":".join(path[:length]))
        if key is None:
            continue
        if length == len(path):
            return at, key
        if (found := _find(at[key], path[length:])) is not None:
            return found
    return None


def _values(root: dict[str, Any]) -> set[str]:
    """Return the paths of all values as .NET compares them: in lowercase, joined with colons."""
    found: set[str] = set()

    def walk(at: Any, path: str, level: int) -> None:
        if level > _MAX_DEPTH:
            raise BrokenFile("the JSON is nested too deeply")
        for key, value in enumerate(at) if isinstance(at, list) else at.items():
            here = f"{path}{key}".lower()
            if len(here) > _MAX_PATH_LENGTH:
                raise BrokenFile(f"the path that starts with {here[:40]} has more than {_MAX_PATH_LENGTH} characters")
            if isinstance(value, dict | list):
                walk(value, f"{here}:", level + 1)
            elif here in found:
                raise BrokenFile(f"{here} is set twice, as nested sections and as a key with colons")
            else:
                found.add(here)

    walk(root, "", 1)
    return found


def _key(at: dict[str, Any], name: str) -> str | None:
    return next((key for key in at if key.lower() == name.lower()), None)


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    seen: set[str] = set()
    for name, _ in pairs:
        if name.lower() in seen:
            raise BrokenFile(f"{name} is set twice (keys are case-insensitive)")
        seen.add(name.lower())
    return dict(pairs)


def _no_constant(name: str) -> Any:
    raise BrokenFile(f"{name} is not valid in JSON")


def _blank(found: re.Match[str]) -> str:
    """Keep strings and replace comments with spaces, so that line and column numbers stay the same."""
    text = found[0]
    if text.startswith("/*") and not text.endswith("*/", 2):
        raise BrokenFile("a comment is not closed", found.string.count("\n", 0, found.start()) + 1)
    return text if text.startswith('"') else re.sub(r"[^\n]", " ", text)


def _without_comma(found: re.Match[str]) -> str:
    return " " if found[0] == "," else found[0]
