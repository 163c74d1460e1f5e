"""The gate arguments for the queue size, holds, timeouts and ignored paths. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from agentscaler.api.gate import Gate


def lacks_egress(args: Sequence[str], gate: Gate) -> bool:
    """Return whether the spec limits provider calls, and a gate with these arguments has no egress proxy."""
    of_calls = (gate.call_timeout_seconds, gate.max_hold_seconds, gate.max_run_wait_seconds)
    has_egress = any(each.startswith(("--line", "--egress-listen")) for each in args)
    return not has_egress and any(each is not None for each in of_calls)


def with_limit_args(args: Sequence[str], gate: Gate) -> list[str]:
    """Return a gate's arguments with the limits of the spec. A queue size that only the arguments have is kept."""
    limits = {
        "--queue-size": gate.queue_size,
        "--run-timeout-seconds": gate.run_timeout_seconds,
        "--call-timeout-seconds": gate.call_timeout_seconds,
        "--max-hold-seconds": gate.max_hold_seconds,
        "--max-run-wait-seconds": gate.max_run_wait_seconds,
    }
    given = {flag: value for flag, value in limits.items() if value is not None}
    if gate.queue_size is None:
        del limits["--queue-size"]
    kept = [each for each in args if each.partition("=")[0] not in {*limits, "--ignore-path"}]
    return [*kept, *(f"{flag}={value}" for flag, value in given.items()), *ignored_path_args(gate)]


def ignored_path_args(gate: Gate) -> list[str]:
    """Return the arguments for the paths that neither wake the service nor keep it awake."""
    return [f"--ignore-path={path}" for path in (gate.sleep and gate.sleep.ignored_paths) or ()]
