"""Markdown building blocks for the generated pages."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable
from pathlib import Path
from typing import Final

_WIDTH: Final = 120
_CODE_SPAN: Final = re.compile(r"(`[^`]*`)")
_BLOCK_MARKER: Final = re.compile(r" (?=(?:[-+*>#]+|\d+[.)])(?: |$))")
_BEGIN: Final = "<!-- Start of the text that `make generate` writes. Do not edit. -->\n"
_END: Final = "<!-- End of the generated text. -->\n"


def page(title: str, source: str, blocks: Iterable[str]) -> str:
    """Join blocks into a page that names the source it is generated from."""
    notice = f"<!-- Generated from {source} by `make generate`. Do not edit. -->"
    return "\n\n".join((f"# {title}", notice, *filter(None, blocks))) + "\n"


def with_generated(path: Path, *regions: Iterable[str]) -> str:
    """Return a hand-written page with the text between each pair of markers replaced by the blocks of one region."""
    done, rest = "", path.read_text(encoding="utf-8")
    for blocks in regions:
        before, begin, rest = rest.partition(_BEGIN)
        _, end, rest = rest.partition(_END)
        if not (begin and end):
            raise ValueError(f"{path} has no place for generated text. Add these two lines:\n{_BEGIN}{_END}")
        done += before + begin + "\n" + "\n\n".join(filter(None, blocks)) + "\n\n" + end
    return done + rest


def escape(text: str) -> str:
    """Escape the characters of plain text that Markdown would interpret. Code spans stay as they are."""
    parts = _CODE_SPAN.split(text)
    parts[::2] = [re.sub(r"([*\[])", r"\\\1", part).replace("<", "&lt;") for part in parts[::2]]
    return "".join(parts)


def wrap(text: str, *, bullet: bool = False) -> str:
    """Wrap a paragraph or a list item so that no continuation line starts a new block."""
    joined = _BLOCK_MARKER.sub("\0", " ".join(text.split()))
    first, later = ("- ", "  ") if bullet else ("", "")
    return textwrap.fill(
        joined, _WIDTH, initial_indent=first, subsequent_indent=later, break_long_words=False, break_on_hyphens=False
    ).replace("\0", " ")


def paragraphs(text: str) -> str:
    """Convert plain text, such as a docstring, to wrapped Markdown paragraphs."""
    return "\n\n".join(wrap(escape(each)) for each in text.split("\n\n") if each.strip())


def bullets(items: Iterable[str]) -> str:
    """Format the items that are not empty as a list."""
    return "\n".join(wrap(item, bullet=True) for item in items if item)


def table(header: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    """Format a table."""
    lines = (header, ("---",) * len(header), *rows)
    return "\n".join(
        "| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in line) + " |" for line in lines
    )


def codes(names: Iterable[object]) -> str:
    """Format names as code, separated by commas."""
    return ", ".join(f"`{name}`" for name in names)
