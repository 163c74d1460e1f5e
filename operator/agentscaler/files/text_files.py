"""Reads a file as text, up to a limit. It can be gzipped, and in UTF-8 or UTF-16 with or without a byte order mark.

Every function here raises OSError if the file cannot be read, and ValueError if its content is not text or exceeds a
limit.
"""

from __future__ import annotations

import codecs
import gzip
import io
import json
import sys
import zlib
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from itertools import chain
from pathlib import Path
from typing import Final, cast

from agentscaler.files import limits

MARK: Final = "\ufeff"
"""The byte order mark, which files from Windows often have. Concatenated files also have it in the middle."""
_BLOCK_BYTES: Final = 2**16
_GZIP: Final = b"\x1f\x8b"


class NotTextError(ValueError):
    """A file is not text in a supported encoding."""


def source_of(name: str | Path) -> Path | None:
    """Return the file that a command's argument names, or None for `-`, which is standard input."""
    return None if str(name) == "-" else Path(name)


def read_text(file: Path | None, *, keep_mark: bool = False) -> str:
    """Return the text of a file, or of standard input for None, with its line ends as they are.

    Args:
        file: The file.
        keep_mark: Whether the text starts with `MARK` if the file starts with that of UTF-8.
    """
    text = "".join(_decoded(_blocks(file, limits.MAX_TEXT_BYTES))).replace(f"\n{MARK}", "\n")
    return text if keep_mark else text.removeprefix(MARK)


def read_lines(file: Path | None) -> Iterator[str]:
    """Yield the lines of a file, or of standard input for None, as they arrive. Any line end becomes a line feed."""
    newlines = io.IncrementalNewlineDecoder(None, translate=True)
    pending: list[str] = []
    length = 0
    for block in _decoded(_blocks(file, limits.MAX_STREAM_BYTES)):
        *ended, rest = newlines.decode(block).split("\n")
        if ended:
            ended[0] = "".join([*pending, ended[0]])
            pending, length = [], 0
            yield from (f"{line.removeprefix(MARK)}\n" for line in ended)
        pending.append(rest)
        length += len(rest)
        if length > limits.MAX_TEXT_BYTES:
            raise limits.too_large("a line", limits.MAX_TEXT_BYTES)
    if last := "".join(pending).removeprefix(MARK):
        yield last


def joined(lines: Iterable[str]) -> str:
    """Return the rest of a stream that has turned out to be one document, and so has to be read whole."""
    text = io.StringIO()
    for line in lines:
        text.write(line)
        if text.tell() > limits.MAX_TEXT_BYTES:
            raise limits.too_large("the JSON document", limits.MAX_TEXT_BYTES)
    return text.getvalue()


def _blocks(file: Path | None, max_bytes: int) -> Iterator[bytes]:
    """Yield the decompressed content. The first block has at least four bytes, unless the file is shorter."""
    with ExitStack() as stack:
        stream = cast("io.BufferedIOBase", sys.stdin.buffer if file is None else stack.enter_context(file.open("rb")))
        if file is not None and file.stat().st_size > max_bytes:
            raise limits.too_large("the input", max_bytes)
        block, total = stream.read(4), 0
        try:
            if block.startswith(_GZIP):
                stream = stack.enter_context(gzip.GzipFile(fileobj=_Rejoined(block, stream)))
                block = stream.read(4)
            while block:
                if (total := total + len(block)) > max_bytes:
                    raise limits.too_large("the input", max_bytes)
                yield block
                block = stream.read1(_BLOCK_BYTES)
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise ValueError(f"the gzip file is truncated or damaged ({error}): download it again") from error


class _Rejoined(io.BytesIO):
    """A stream with the bytes that were already read from it. A pipe cannot be rewound."""

    def __init__(self, start: bytes, rest: io.BufferedIOBase) -> None:
        super().__init__(start)
        self._rest = rest

    def read(self, size: int | None = -1, /) -> bytes:
        return super().read(size) or self._rest.read(size)


def _decoded(blocks: Iterator[bytes]) -> Iterator[str]:
    """Turn bytes into text. Only the byte order mark of UTF-8 remains in it."""
    first = next(blocks, b"")
    decoder = codecs.getincrementaldecoder(json.detect_encoding(first).removesuffix("-sig"))()
    line = 1
    try:
        for block in chain([first], blocks):
            text = decoder.decode(block)
            line += text.count("\n")
            yield text
        yield decoder.decode(b"", final=True)
    except UnicodeDecodeError as error:
        line += error.object[: error.start].count(b"\n")
        # The cause is dropped because it contains the file's content, which can be a secret.
        raise NotTextError(f"line {line} is not valid UTF-8 or UTF-16: save the file as UTF-8") from None
