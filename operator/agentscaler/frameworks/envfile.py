"""Environment files: `KEY=value` lines, as dotenv libraries and shells read them."""

from __future__ import annotations

import re
from typing import Final

from agentscaler.frameworks.adapter import Value
from agentscaler.frameworks.errors import BrokenFile

_ASSIGNMENT: Final = re.compile(r"(?P<head>[ \t]*(?:export[ \t]+)?(?P<key>[A-Za-z_][A-Za-z0-9_.]*)[ \t]*=[ \t]*)")
_SINGLE: Final = re.compile(r"'(?:[^'\\]|\\.)*'", re.DOTALL)
_DOUBLE: Final = re.compile(r'"(?:[^"\\]|\\.)*"', re.DOTALL)
_PLAIN: Final = re.compile(r"[^\r\n]*")
_COMMENT: Final = re.compile(r"[ \t]#")
_REST: Final = re.compile(r"[ \t]*(?:#[^\r\n]*)?(?:\r?\n|$)")
_BLANK: Final = re.compile(r"[ \t]*(?:#[^\r\n]*)?(?:\r?\n|$)")


class EnvFile:
    """An environment file. Edits preserve comments, order and quotes, and change every occurrence of a key.

    Keys are case-insensitive, as in the loaders that these frameworks use (pydantic-settings, envy). They would treat a
    second spelling as a duplicate.

    Raises:
        BrokenFile: A line is neither an assignment nor a comment, or a quote is not closed.
    """

    def __init__(self, text: str) -> None:
        self._text = text.removeprefix("\ufeff")
        self._values: dict[str, list[tuple[int, int]]] = {}
        """The start and end offsets of each key's values."""
        self._scan()

    def _scan(self) -> None:
        self._values, text, at = {}, self._text, 0
        while at < len(text):
            blank = _BLANK.match(text, at)
            if blank is not None and blank.end() > at:
                at = blank.end()
                continue
            head = _ASSIGNMENT.match(text, at)
            if head is None:
                raise BrokenFile("the line is not of the form KEY=value", self._line(at))
            start = head.end()
            end = self._value_end(start)
            rest = _REST.match(text, end) if end is not None else None
            if end is None or rest is None:
                raise BrokenFile("the value has an unclosed quote, or text after its closing quote", self._line(start))
            self._values.setdefault(head["key"].upper(), []).append((start, end))
            at = rest.end()

    def _value_end(self, start: int) -> int | None:
        """Return the end of a value, in linear time, or None if its quote is not closed."""
        quote = {"'": _SINGLE, '"': _DOUBLE}.get(self._text[start : start + 1])
        if quote is not None:
            closed = quote.match(self._text, start)
            return None if closed is None else closed.end()
        line = _PLAIN.match(self._text, start)
        assert line is not None  # The pattern also matches the empty string.
        comment = _COMMENT.search(self._text, start, line.end())
        end = line.end() if comment is None else comment.start()
        return start + len(self._text[start:end].rstrip(" \t"))

    def _line(self, at: int) -> int:
        return self._text.count("\n", 0, at) + 1

    def get(self, path: tuple[str, ...]) -> Value | None:
        """Return the last value of a variable without its quotes, or None if it is not set."""
        (key,) = path
        places = self._values.get(key.upper())
        if not places:
            return None
        start, end = places[-1]
        value = self._text[start:end]
        return value[1:-1] if value[:1] in {"'", '"'} else value

    def has(self, section: tuple[str, ...]) -> bool:
        """Return whether `section` is the top level. The format has no sections."""
        return not section

    def set(self, path: tuple[str, ...], value: Value) -> None:
        """Set a variable to a value that needs no quotes."""
        (key,) = path
        written = str(value).lower() if isinstance(value, bool) else str(value)
        places = self._values.get(key.upper())
        if places:
            for start, end in reversed(places):
                self._text = self._text[:start] + written + self._text[end:]
        else:
            gap = "" if not self._text or self._text.endswith("\n") else "\n"
            self._text += f"{gap}{key}={written}\n"
        self._scan()

    def text(self) -> str:
        """Return the whole file."""
        return self._text
