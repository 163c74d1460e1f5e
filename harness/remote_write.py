"""Encodes samples for the remote-write protocol 1.0. It backfills the prebuilt Prometheus, which has no promtool."""

from __future__ import annotations

import json
import re
import struct
from collections.abc import Iterable
from functools import lru_cache

Group = tuple[list[str], list[tuple[int, float]]]
"""Series that have the same samples. A sample has its time in Unix milliseconds, and its value."""
HEADERS = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
_SERIES = re.compile(r'([a-zA-Z_:][\w:]*)(?:\{((?:\w+="(?:[^"\\]|\\.)*",?)*)\})?')
_LABEL = re.compile(r'(\w+)=("(?:[^"\\]|\\.)*")')


def encode(openmetrics: str) -> bytes:
    """Return the body of a write request.

    Args:
        openmetrics: OpenMetrics text. Every sample needs a timestamp. Quoted names are not supported.

    Raises:
        ValueError: A line is not a sample with a timestamp.
    """
    samples: dict[str, list[tuple[int, float]]] = {}
    for line in openmetrics.splitlines():
        if not line.startswith("#"):
            try:
                series, value, seconds = line.rsplit(" ", 2)
                samples.setdefault(series, []).append((int(float(seconds) * 1000), float(value)))
            except ValueError:
                raise ValueError(f"{line!r} is not a sample with a timestamp.") from None
    return encode_groups(([series], points) for series, points in samples.items())


def encode_groups(groups: Iterable[Group]) -> bytes:
    """Return the body of a write request. The samples of a group are encoded only once."""
    fields = []
    for all_series, points in groups:
        encoded = _samples(points)
        fields += [_field(1, _labels(series) + encoded) for series in all_series]
    message = b"".join(fields)
    # A Snappy block of one literal: the total size, then the tag for a literal with a 4-byte length.
    return _varint(len(message)) + struct.pack("<BI", 63 << 2, len(message) - 1) + message


@lru_cache(maxsize=2**12)  # A test that plays the scraper writes the same series again and again.
def _labels(series: str) -> bytes:
    found = _SERIES.fullmatch(series)
    if found is None:
        raise ValueError(f"{series!r} is not a metric name with labels.")
    # The escapes are those of JSON, but control characters are not escaped.
    labels = ((name, json.loads(quoted, strict=False)) for name, quoted in _LABEL.findall(found[2] or ""))
    pairs = sorted([("__name__", found[1]), *labels])
    return b"".join(_field(1, _field(1, name.encode()) + _field(2, value.encode())) for name, value in pairs)


def _samples(points: list[tuple[int, float]]) -> bytes:
    """Encode samples in time order. The value is field 1 (a double), and the time is field 2 (a varint)."""
    return b"".join(_field(2, struct.pack("<BdB", 9, value, 16) + _varint(at)) for at, value in sorted(points))


def _field(number: int, content: bytes) -> bytes:
    """Encode a length-delimited protobuf field."""
    return bytes([number << 3 | 2]) + _varint(len(content)) + content


@lru_cache(maxsize=2**14)
def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
