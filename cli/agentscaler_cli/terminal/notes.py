"""Paragraphs for the user, as plain lines or as the comments of a manifest."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

_WIDTH: Final = 114


@dataclass(frozen=True, slots=True)
class Note:
    """A paragraph, and what the user can copy from below it."""

    text: str
    block: str = ""
    """YAML, flags or commands. Its lines are never wrapped."""


def plain_lines(notes: Iterable[Note]) -> list[str]:
    """Return the lines of some notes, with an empty one between two notes."""
    lines: list[str] = []
    for note in notes:
        block = [f"  {printable(line)}" for line in note.block.splitlines()]
        lines += ["", *wrapped(note.text), *block]
    return lines[1:]


def wrapped(text: str) -> list[str]:
    """Return the lines of a paragraph. They leave room for the mark of a comment."""
    return textwrap.wrap(printable(text), _WIDTH, break_long_words=False, break_on_hyphens=False)


def printable(text: str) -> str:
    """Escape line breaks and control characters, so that text from a manifest cannot leave its comment or line."""
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)
