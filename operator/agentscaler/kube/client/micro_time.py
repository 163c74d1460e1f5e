"""The API's type `MicroTime`, which Leases and events have."""

from __future__ import annotations

from datetime import UTC, datetime


def micro_time(seconds: float | None = None) -> str:
    """Format a Unix time, by default the current one. The API server requires all six decimals."""
    moment = datetime.now(UTC) if seconds is None else datetime.fromtimestamp(seconds, UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
