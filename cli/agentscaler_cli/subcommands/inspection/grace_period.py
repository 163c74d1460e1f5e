"""The line of `agentscaler status NAME` that compares the grace period with the measured runs."""

from __future__ import annotations

from typing import Any

from pydantic import ValidationError

from agentscaler.core.estimators.removal.longest_run import known_seconds
from agentscaler.core.model.observation import SignalName
from agentscaler.signals.run_length import RunLength, from_histogram
from agentscaler.stored.decision_records import from_json
from agentscaler_cli.inputs.grace import comparison
from agentscaler_cli.terminal.notes import wrapped


def grace_lines(record: dict[str, Any] | None) -> list[str]:
    """Return the comparison for a decision record, or nothing if it shows no run or this version cannot read it."""
    try:
        parsed = from_json(record or {})
    except ValidationError:
        return []
    seen = parsed.observation
    of_gates = known_seconds(parsed.decision.state.longest_run, seen.evaluated_at)
    mean_seconds = seen.value(SignalName.SERVICE_TIME) or 0.0
    longest = RunLength(of_gates) if of_gates else from_histogram(seen.service_buckets, mean_seconds)
    return [] if longest is None else wrapped(comparison(longest, parsed.target.grace_seconds))
