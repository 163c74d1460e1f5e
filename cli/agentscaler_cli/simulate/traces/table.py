"""Read a trace file as a table of text, in any common encoding and CSV dialect."""

from __future__ import annotations

import csv
import re
from array import array
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import chain, pairwise
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from agentscaler.core.model.wording import counted
from agentscaler.files import limits
from agentscaler.files.text_files import NotTextError, read_lines

Floats = NDArray[np.float64]

TIME = "t_seconds"
TIME_NAMES = re.compile(r"(t|ts|time|timestamp|time_stamp|datetime|date_time|date)(_(s|sec|seconds|ms|milliseconds))?")
MAX_TITLE_ROWS = 30
MAX_LISTED_COLUMNS = 30
SEPARATORS = ",;\t|"
_SEPARATOR_LINE = re.compile(r'"?sep=([^"])"?\n')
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
class Export:
    """The CSV format of a tool, of which only some rows and columns are used. The reader keeps no others."""

    known_by: frozenset[str]
    """The columns that identify the format."""
    key: str
    value: str
    """The rows that are used have this value in the column `key`."""
    used: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Table:
    """The cells of a trace file, by `column_key`."""

    file: str
    columns: dict[str, list[str]]
    lines: Sequence[int] | None = None
    """The line of each row; None if the file has no lines, as with JSON."""
    labels: dict[str, str] = field(default_factory=dict)
    """The column names as the file spells them."""
    header_line: int | None = None
    decimal_mark: str | None = None
    """As the user gave it. None: detect it in each column."""
    export: Export | None = None
    has_title: bool = False
    """Whether rows above the header were skipped."""

    def label(self, key: str) -> str:
        """Return the name of a column as the file spells it."""
        return self.labels.get(key, key)

    def listed(self, keys: Sequence[str] | None = None) -> str:
        """List these columns, or all of them, for a message."""
        names = [self.label(key) for key in (self.columns if keys is None else keys)]
        shown = names[:MAX_LISTED_COLUMNS]
        return ", ".join(shown) + (f" and {len(names) - len(shown)} more" if len(shown) < len(names) else "")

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


@contextmanager
def lines_of(path: Path) -> Iterator[Iterator[str]]:
    """Provide the lines of a file, and turn a failure to read them into a TraceError."""
    try:
        yield read_lines(path)
    except OSError as error:
        problem = f"the file cannot be read ({error.strerror or error})"
        raise TraceError(str(path), None, problem, "check the path") from None
    except ValueError as error:
        problem, _, remedy = str(error).rpartition(": ")
        if isinstance(error, NotTextError):
            remedy = "save a spreadsheet as CSV in UTF-8, and unpack any archive other than gzip"
        raise TraceError(str(path), None, problem, remedy) from None


def parse_table(file: str, lines: Iterator[str], exports: Iterable[Export] = ()) -> Table:
    """Parse CSV lines, without empty rows and titles. Raise TraceError if a row does not fit the header."""
    head, declared = _head(file, lines)
    start = _header_index(head, declared)
    header_line, text = head[start]
    rows = _rows(file, chain(head[start:], enumerate(lines, head[-1][0] + 1)), declared or _separator(text))
    header = next(rows, (0, []))[1]
    places = _places(file, header_line, header)
    export = next((each for each in exports if each.known_by <= places.keys()), None)
    columns: dict[str, list[str]] = {key: [] for key in (places if export is None else export.used)}
    kept = [(places[key], cells) for key, cells in columns.items()]
    numbers, characters = array("q"), 0
    for line, row in rows:
        if len(row) != len(header):
            raise _misfit(file, line, len(row), header_line, header)
        if export is None or row[places[export.key]] == export.value:
            numbers.append(line)
            for place, cells in kept:
                cells.append(row[place])
                characters += len(row[place])
            if len(numbers) * (len(kept) or 1) > limits.MAX_CELLS or characters > limits.MAX_CELL_CHARACTERS:
                limit = f"{limits.MAX_CELLS:,} cells or {limits.MAX_CELL_CHARACTERS / limits.MEBIBYTE:g} MiB"
                remedy = "remove unused columns, shorten the file, or write it as rates"
                raise TraceError(file, line, f"the table exceeds the limit of {limit}", remedy)
    labels = {key: header[place].strip() for key, place in places.items()}
    if not numbers and export is not None:
        raise TraceError(
            file, None, f"no row has {export.value} in column {labels[export.key]}", "export those rows too"
        )
    if not numbers:
        raise TraceError(file, None, "the file has no rows, so zero requests", "add at least one row below the header")
    return Table(file, columns, numbers, labels, header_line, export=export, has_title=start > 0)


def _head(file: str, lines: Iterator[str]) -> tuple[list[tuple[int, str]], str | None]:
    """Read the numbered lines among which the header is, and the separator if the file declares one."""
    head: list[tuple[int, str]] = []
    declared = None
    for number, line in enumerate(lines, 1):
        if len(line) > limits.MAX_ROW_CHARACTERS:
            raise _long_row(file, number)
        if number == 1 and (match := _SEPARATOR_LINE.match(line)):
            declared = match[1]
        elif re.search(rf'[^\s"{SEPARATORS}]', line):
            head.append((number, line))
        if len(head) > MAX_TITLE_ROWS + 1:
            break
    if not head:
        raise TraceError(file, None, "the file is empty", f"pass a CSV file with a header and a column {TIME}")
    return head, declared


def _header_index(head: Sequence[tuple[int, str]], declared: str | None) -> int:
    """Find the header: the first row that names a time column, below which a number or a date follows."""
    naming = []
    for index, (line, below) in enumerate(pairwise([*(text for _, text in head), ""])):
        separator = declared or _separator(line)
        names, cells = ([each.strip().strip('"') for each in text.split(separator)] for text in (line, below))
        times = [place for place, name in enumerate(names) if TIME_NAMES.fullmatch(column_key(name))]
        if len(names) == len(cells) and any(cells[place][:1].isdigit() for place in times):
            return index
        naming += [index] if times else []
    return naming[0] if naming else 0


def _separator(line: str) -> str:
    return max(SEPARATORS, key=re.sub(r'"[^"]*"', "", line).count)


def _rows(file: str, lines: Iterable[tuple[int, str]], separator: str) -> Iterator[tuple[int, list[str]]]:
    """Yield each row that is not empty, with the number of its last line."""
    number = length = 0

    def texts() -> Iterator[str]:
        nonlocal number, length
        for number, line in lines:
            length += len(line)
            if length > limits.MAX_ROW_CHARACTERS:
                raise _long_row(file, number)
            yield line

    try:
        for row in csv.reader(texts(), delimiter=separator, skipinitialspace=True):
            length = 0
            if any(map(str.strip, row)):
                yield number, row
    except csv.Error as error:
        raise TraceError(file, number, f"the file is not valid CSV ({error})", "save it as CSV") from None


def _misfit(file: str, line: int, cells: int, header_line: int, header: Sequence[str]) -> TraceError:
    problem = f"the header has {counted(len(header), 'column')}, but this row has {cells}"
    if any(TIME_NAMES.fullmatch(column_key(name)) for name in header):
        return TraceError(file, line, problem, "complete the row or remove it, and quote cells that contain commas")
    return TraceError(file, line, problem, f"remove row {header_line} if it is a title, or else complete this row")


def _long_row(file: str, line: int) -> TraceError:
    problem = f"the row is longer than the limit of {limits.MAX_ROW_CHARACTERS:,} characters"
    return TraceError(file, line, problem, "save the file as CSV, and check its quotes")


def _places(file: str, line: int, header: Sequence[str]) -> dict[str, int]:
    """Return the index of each column. An unnamed one is a row index, or the result of a trailing separator."""
    places: dict[str, int] = {}
    for place, name in enumerate(header):
        if (key := column_key(name)) and places.setdefault(key, place) != place:
            raise TraceError(file, line, f"column {name!r} appears twice in the header", "rename one of them")
    return places
