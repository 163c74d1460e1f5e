"""The section of docs/reference/cli.md that lists the limits on files."""

from __future__ import annotations

from typing import Final

from agentscaler.files import limits
from hack import markdown

_INTRODUCTION: Final = """\
Every file can be gzipped, and in UTF-8 or UTF-16. Sizes count after decompression, and also apply to standard input.
A command that reads past a limit names it, and exits with code 2."""
_MEMORY: Final = """\
A YAML alias counts like a copy of its anchor. A document whose `kind` the command does not need, such as a CRD, is not
parsed, and has no values that count. Of the exports of k6 and Locust, only two cells of each used row count.

At these limits, allow 2 GiB of memory to read manifests or decision records, 2.5 GiB to read a trace,
and 4 GiB to simulate it. The size of a decision log has no effect on memory."""


def blocks() -> list[str]:
    """Return the heading and the text of the section."""
    text, stream = (f"{each // limits.MEBIBYTE:,} MiB" for each in (limits.MAX_TEXT_BYTES, limits.MAX_STREAM_BYTES))
    cells = f"{limits.MAX_CELLS:,} cells, with {limits.MAX_CELL_CHARACTERS // limits.MEBIBYTE} MiB of text"
    rows = [
        ("Manifests, settings, a credential, a JSON document or a line of a log", text),
        ("Documents in one file of manifests", f"{limits.MAX_DOCUMENTS:,}"),
        ("Keys and values in YAML or JSON", f"{limits.MAX_VALUES:,}"),
        ("Levels of nesting in YAML or JSON", f"{limits.MAX_DEPTH}"),
        ("A CSV trace or a decision log", stream),
        ("A row of a CSV trace", f"{limits.MAX_ROW_CHARACTERS:,} characters"),
        ("The table of a trace", cells),
        ("The length of a trace, or of one request", f"{limits.MAX_TRACE_DAYS} days"),
        ("`rate_weighted_cv` in a trace", f"{limits.MAX_CV}"),
        ("Blocks in all `block_ranges` of a trace", f"{limits.MAX_BLOCKS:,}"),
        ("Requests of a trace after `--scale`, or of one period of `backtest`", f"{limits.MAX_REQUESTS:,}"),
    ]
    return ["## Limits on files", _INTRODUCTION, markdown.table(("What", "Limit"), rows), _MEMORY]
