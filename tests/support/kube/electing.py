"""Operator processes that elect a leader."""

from __future__ import annotations

LEASE_SECONDS = 8


def electing(namespace: str) -> dict[str, str]:
    """Return the environment of an election whose failovers are faster than the default."""
    timings = {"LEASE_DURATION_SECONDS": LEASE_SECONDS, "RENEW_DEADLINE_SECONDS": 5, "RETRY_PERIOD_SECONDS": 1}
    settings = {"LEADER_ELECTION": "true", "LEASE_NAMESPACE": namespace, **timings}
    return {f"AGENTSCALER_{name}": str(value) for name, value in settings.items()}
