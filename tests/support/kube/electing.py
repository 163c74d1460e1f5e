"""Operator processes that elect a leader."""

from __future__ import annotations

SHORT_LEASE_SECONDS = 8
"""For tests that wait until a Lease expires."""
LONG_LEASE_SECONDS = 600
"""For all other tests. A leader keeps this Lease even if a busy machine stalls it or the API server."""


def electing(namespace: str, lease_seconds: int = SHORT_LEASE_SECONDS) -> dict[str, str]:
    """Return the environment of an election."""
    settings = {
        "LEADER_ELECTION": "true",
        "LEASE_NAMESPACE": namespace,
        "LEASE_DURATION_SECONDS": lease_seconds,
        "RENEW_DEADLINE_SECONDS": lease_seconds - 3,
        "RETRY_PERIOD_SECONDS": 1,
    }
    return {f"AGENTSCALER_{name}": str(value) for name, value in settings.items()}
