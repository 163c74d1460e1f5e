"""Read a trace file as a table of text, in any common encoding and CSV dialect."""

from __future__ import annotations

import codecs
import csv
import gzip
import io
import re
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from agentscaler.core.model.wording import counted

Floats = NDArray[np.float64]

TIME = "t_seconds"
SEPARATORS = ",;\t|"
_SEPARATOR_LINE = re.compile(r'"?sep=(.)"?\n')
"""The first line of a CSV file that was exported for Excel."""


class TraceError(Exception):
    """A trace that cannot be simulated as it is.

    Attributes:
        file: the path as the user gave it.
        row: the line in the file, counted from 1; None if the error concerns the whole file.
        problem: what is wrong, as a sentence fragment.
        remedy: what to do about it, as a sentence fragment.
    """

    def __init__(self, file: str, row: int | None, problem: str, remedy: str) -> None:
        where = file if row is None else f"{file}, row {row}"
        super().__init__(f"{where}: {problem}. {remedy[:1].upper()}{remedy[1:]}.")
        self.file = file
        self.row = row
        self.problem = problem
        self.remedy = remedy


def column_key(name: str) -> str:
    """Normalize a column name, so that letter case, spaces and punctuation do not matter."""
    return re.sub(r"[\s()\[\]-]+", "_", name.lower().replace("/", "_per_")).strip("_")


@dataclass(frozen=True, slots=True)
class Table:
    """The cells of a trace file, by `column_key`."""

    file: str
    columns: dict[str, list[str]]
    lines: list[int] | None = None
    """The line of each row; None if the file has no lines, as with JSON."""
    labels: dict[str, str] = field(default_factory=dict)
    """The column names as the file spells them."""
    header_line: int | None = None
    decimal_mark: str | None = None
    """As the user gave it. None: detect it in each column."""

    def label(self, key: str) -> str:
        """Return the name of a column as the file spells it."""
        return self.labels.get(key, key)

    def listed(self, keys: Sequence[str] | None = None) -> str:
        """List these columns, or all of them, for a message."""
        return ", ".join(map(self.label, self.columns if keys is None else keys))

    def text(self, key: str) -> list[str]:
        """Return the cells of a column. Raise TraceError if it is missing."""
        if key not in self.columns:
            raise self.in_header(f"column {key} is missing", f"add it; the file has {self.listed()}")
        return self.columns[key]

    def at(self, index: int, problem: str, remedy: str) -> TraceError:
        """Create the error for the row with this index."""
        return TraceError(self.file, None if self.lines is None else self.lines[index], problem, remedy)

    def in_header(self, problem: str, remedy: str) -> TraceError:
        """Create an error about the columns."""
        return TraceError(self.file, self.header_line, problem, remedy)

    def where(self, key: str, value: str) -> Table:
        """Select the rows that have this value in a column. Raise TraceError if there are none."""
        kept = [index for index, cell in enumerate(self.text(key)) if cell == value]
        if not kept:
            raise TraceError(
                self.file, None, f"no row has {value} in column {self.label(key)}", "export those rows too"
            )
        return replace(
            self,
            columns={name: [cells[index] for index in kept] for name, cells in self.columns.items()},
            lines=self.lines and [self.lines[index] for index in kept],
        )


def read_text(path: Path) -> str:
    """Read a plain or gzipped file in UTF-8 or UTF-16, with any line endings. Raise TraceError if that fails."""
    file = str(path)
    try:
        raw = path.read_bytes()
        if raw[:2] == b"\x1f\x8b":
            raw = gzip.decompress(raw)
        text = raw.decode(_encoding(raw))
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise TraceError(file, None, f"the gzip file is truncated or damaged ({error})", "download it again") from None
    except OSError as error:
        raise TraceError(file, None, f"the file cannot be read ({error.strerror or error})", "check the path") from None
    except UnicodeDecodeError:
        raise TraceError(file, None, "the file is not UTF-8 or UTF-16 text", "save it as CSV in UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _encoding(raw: bytes) -> str:
    if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    # Without a byte order mark, UTF-16 shows in the zero byte of the first character.
    return {0: "utf-16-be", 1: "utf-16-le"}.get(raw[:2].find(0), "utf-8-sig")


def parse_table(file: str, text: str) -> Table:
    """Parse CSV text with a header, and skip empty rows. Raise TraceError if a row does not fit the header."""
    if declared := _SEPARATOR_LINE.match(text):
        separator, text = declared[1], "\n" + text[declared.end() :]
    else:
        unquoted = re.sub(r'"[^"]*"', "", text.lstrip().partition("\n")[0])
        separator = max(SEPARATORS, key=unquoted.count)
    reader = csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True)
    try:
        rows = [(reader.line_num, row) for row in reader if any(map(str.strip, row))]
    except csv.Error as error:
        raise TraceError(file, reader.line_num, f"the file is not valid CSV ({error})", "save it as CSV") from None
    if not rows:
        raise TraceError(file, None, "the file is empty", f"pass a CSV file with a header and a column {TIME}")
    (header_line, header), body = rows[0], rows[1:]
    for line, row in body:
        if len(row) != len(header):
            problem = f"the header has {counted(len(header), 'column')}, but this row has {len(row)}"
            raise TraceError(file, line, problem, "complete the row or remove it, and quote cells that contain commas")
    if not body:
        raise TraceError(file, None, "the file has no rows, so zero requests", "add at least one row below the header")
    columns: dict[str, list[str]] = {}
    labels: dict[str, str] = {}
    for name, cells in zip(header, zip(*(row for _, row in body), strict=True), strict=True):
        if not (key := column_key(name)):
            continue  # An unnamed column is a row index, or the result of a trailing separator.
        if key in columns:
            raise TraceError(file, header_line, f"column {name!r} appears twice in the header", "rename one of them")
        columns[key], labels[key] = list(cells), name.strip()
    return Table(file, columns, [line for line, _ in body], labels, header_line)
