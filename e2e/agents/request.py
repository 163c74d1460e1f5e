"""The request format of the reference agent."""

from __future__ import annotations

import json
from typing import NamedTuple

MEMORY_FACTOR_MAX = 100.0
KEY_LENGTH_MAX = 200
POOL_SIZE_MAX = 100


class RunRequest(NamedTuple):
    """The body of a `POST /run`."""

    key: str | None
    """Cache key. If it is None, the agent draws one."""
    memory_factor: float
    """Multiple of the usual memory that the run uses."""
    pool_size: int
    """Size of the connection pool from which the run needs a connection, or 0 for no pool."""


def parse_request(body: bytes) -> RunRequest:
    """Parse the body of a `POST /run`.

    Raises:
        ValueError: The body is invalid.
    """
    try:
        document = json.loads(body or b"{}")
    except (ValueError, RecursionError) as error:
        raise ValueError(f"not JSON: {error}") from error
    if not isinstance(document, dict) or not set(document) <= set(RunRequest._fields):
        raise ValueError('expected an object with the optional keys "key", "memory_factor" and "pool_size"')
    key = document.get("key")
    if key is not None and not (isinstance(key, str) and len(key) <= KEY_LENGTH_MAX and _is_text(key)):
        raise ValueError(f"key must be a string of at most {KEY_LENGTH_MAX} characters")
    factor = document.get("memory_factor", 1.0)
    if isinstance(factor, bool) or not isinstance(factor, int | float) or not 0 <= factor <= MEMORY_FACTOR_MAX:
        raise ValueError(f"memory_factor must be a number from 0 to {MEMORY_FACTOR_MAX:.0f}")
    pool_size = document.get("pool_size", 0)
    if type(pool_size) is not int or not 0 <= pool_size <= POOL_SIZE_MAX:
        raise ValueError(f"pool_size must be a whole number from 0 to {POOL_SIZE_MAX}")
    return RunRequest(key, factor, pool_size)


def _is_text(key: str) -> bool:
    # JSON can contain lone surrogates, which cannot be encoded.
    return not any("\ud800" <= character <= "\udfff" for character in key)
