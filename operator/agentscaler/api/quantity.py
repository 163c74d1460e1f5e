"""Parsing and formatting of sizes and decimal numbers.

The sizes of an AgentDeployment use a subset of the Kubernetes quantity grammar: a number with no suffix, a decimal
suffix (k, M, G, T) or a binary suffix (Ki, Mi, Gi, Ti). Exponents and milli-bytes are rejected because in a size they
are almost always a mistake. The resources of a container use the whole grammar.
"""

from __future__ import annotations

import re
from decimal import Decimal
from math import ceil
from typing import Final

SIZE_PATTERN: Final = r"^[0-9]{1,15}([.][0-9]{1,6})?(k|M|G|T|Ki|Mi|Gi|Ti)?$"
MAX_SIZE_BYTES: Final = 2**40
"""1Ti, the largest cache that the agent contract allows."""

_SUFFIXES: Final = {
    "Ti": 2**40,
    "Gi": 2**30,
    "Mi": 2**20,
    "Ki": 2**10,
    "T": 10**12,
    "G": 10**9,
    "M": 10**6,
    "k": 10**3,
}
_MAX_DIGITS: Final = 40
"""More than any size has: 15 digits and the suffix `Ti` make 28."""
_SIZE: Final = re.compile(SIZE_PATTERN)
_TOLERANCE: Final = re.compile(r"^([0-9]{1,6}(?:[.][0-9]{1,6})?)(m?)$")


def parse_quantity(value: object) -> Decimal:
    """Parse any quantity that Kubernetes accepts in a pod's resources, such as `500m` or `1e9`.

    Raises:
        ValueError: The value is not a quantity.
    """
    # The package takes 0.14 s to import, which a command that only needs the models should not pay.
    from kubernetes.utils.quantity import parse_quantity as parse  # noqa: PLC0415

    amount: Decimal = parse(str(value))  # type: ignore[no-untyped-call]  # untyped library
    # The library also accepts `Infinity`, and `1e999999`, which takes seconds to convert to an integer.
    if not amount.is_finite() or amount.adjusted() > _MAX_DIGITS:
        raise ValueError(f"{value!r} is not a quantity")
    return amount


def parse_size(value: int | str) -> int:
    """Return a size in bytes. A fraction of a byte is rounded up, as in Kubernetes.

    Raises:
        ValueError: The value is not a size.
    """
    if _SIZE.fullmatch(str(value)) is None:
        raise ValueError(f"{value!r} is not a size: write it as 256Mi, 1G or plain bytes")
    return ceil(parse_quantity(value))


def format_size(size_bytes: int) -> str:
    """Format a size exactly, with the fewest digits and binary suffixes preferred. `parse_size` reverses it."""
    if size_bytes == 0:
        return "0"
    exact = [(size_bytes // factor, suffix) for suffix, factor in _SUFFIXES.items() if size_bytes % factor == 0]
    number, suffix = min([*exact, (size_bytes, "")], key=lambda pair: len(str(pair[0])))
    return f"{number}{suffix}"


def parse_tolerance(value: int | str) -> float:
    """Parse a tolerance as autoscaling/v2 writes it, such as `0.05` or `50m`.

    Raises:
        ValueError: The value has neither form.
    """
    match = _TOLERANCE.fullmatch(str(value))
    if match is None:
        raise ValueError(f"{value!r} is not a tolerance: write it as 0.05 or 50m")
    number = Decimal(match[1])
    return float(number / 1000 if match[2] else number)


def percent_to_ratio(value: int | str) -> float:
    """Convert a percentage to a ratio in decimal arithmetic, so that "0.1" gives exactly 0.001."""
    return float(Decimal(str(value)) / 100)
