"""The gate arguments for the queue size, holds and timeouts. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from agentscaler.api.gate import Gate


def with_limit_args(args: Sequence[str], gate: Gate) -> list[str]:
    """Return a gate's arguments with the limits that the spec sets. Others keep their values, which a user may edit."""
    limits = {
        "--queue-size": gate.queue_size,
        "--run-timeout-seconds": gate.run_timeout_seconds,
        "--call-timeout-seconds": gate.call_timeout_seconds,
        "--max-hold-seconds": gate.max_hold_seconds,
        "--max-run-wait-seconds": gate.max_run_wait_seconds,
    }
    given = {flag: value for flag, value in limits.items() if value is not None}
    kept = [each for each in args if each.partition("=")[0] not in given]
    return [*kept, *(f"{flag}={value}" for flag, value in given.items())]
