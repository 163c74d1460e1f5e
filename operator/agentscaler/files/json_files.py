"""Parses JSON within the limits on nesting and on the number of values."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from agentscaler.files import limits

_CONTENT: Final = re.compile(r"\S")


def json_values(text: str, budget: limits.Budget | None = None, number: Callable[[str], Any] = float) -> Iterator[Any]:
    """Parse concatenated JSON values, as `kubectl get -o json` and jq write them.

    Args:
        text: The values.
        budget: What the rest of the file has used, if the text is a part of one.
        number: Converts a number that has a fraction or an exponent.

    Raises:
        LimitError: The text exceeds a limit.
        ValueError: The text is not JSON.
    """
    decoder, at = json.JSONDecoder(parse_float=number), 0
    with _bounded(text, budget or limits.Budget()):
        while content := _CONTENT.search(text, at):
            value, at = decoder.raw_decode(text, content.start())
            yield _shallow(value)


def json_value(text: str) -> Any:
    """Parse exactly one JSON value. Raises the errors of `json_values`."""
    with _bounded(text, limits.Budget()):
        return _shallow(json.loads(text))


@contextmanager
def _bounded(text: str, budget: limits.Budget) -> Iterator[None]:
    # The parser cannot be interrupted, so count first. One of these characters precedes each key and each value.
    budget.spend(sum(map(text.count, ",:[{")))
    try:
        yield
    except RecursionError:
        raise limits.too_deep() from None


def _shallow(value: Any) -> Any:
    level = [value] if isinstance(value, dict | list) else []
    for _ in range(limits.MAX_DEPTH):
        members = (each.values() if isinstance(each, dict) else each for each in level)
        if not (level := [inner for each in members for inner in each if isinstance(inner, (dict, list))]):
            return value
    raise limits.too_deep()
