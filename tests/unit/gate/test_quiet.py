"""Which probed paths the standby may answer in place of the agent."""

from __future__ import annotations

import pytest

from agentscaler_gate.protocols.quiet import Quiet, QuietRequests


@pytest.mark.parametrize(
    "path", ["/healthz", "/api/v1/livez", "/isAlive", "/_ready", "/checkHealth", "/liveness", "/up"]
)
def test_a_probed_health_path_is_a_check(path: str) -> None:
    assert QuietRequests(probe_paths=[path]).kind("GET", path, {}, ()) is Quiet.CHECK


@pytest.mark.parametrize("path", ["/", "/v1/models", "/deliveries", "/shopping/agent.json", "/livestream", "/setup"])
def test_any_other_probed_path_reaches_the_agent(path: str) -> None:
    assert QuietRequests(probe_paths=[path]).kind("GET", path, {}, ()) is None
