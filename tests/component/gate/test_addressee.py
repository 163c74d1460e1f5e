"""A gate refuses what a standby or a peer meant for another service, and serves everything else."""

from __future__ import annotations

import pytest

from agentscaler_gate.defaults import SERVICE_VARIABLE
from agentscaler_gate.peers import protocol
from agentscaler_gate.transport.http import SERVICE_HEADER
from tests.support.gate.peers_stage import stage  # noqa: F401 - a fixture
from tests.support.gate.stage import until
from tests.support.gate.standby_stage import Standby

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

OURS = "team-a/assistant"


@pytest.fixture
async def pods(stage):  # noqa: F811
    """One pod of this service, one of another, and one whose template is older than the identity."""
    made = stage.create("abc")
    for pod, service in zip(made, (OURS, "team-b/assistant", ""), strict=True):
        pod.process.env[SERVICE_VARIABLE] = service
    await stage.start(made, [])
    return made


async def test_standby_delivers_nothing_to_another_service(stage, pods, tmp_path):  # noqa: F811
    own, foreign, older = pods
    standby = Standby(tmp_path / "standby", stage.client)
    standby.process.env[SERVICE_VARIABLE] = OURS
    standby.process.start()
    try:
        await until(stage.client, f"{standby.admin_url}/readyz", 503)
        results = []
        for pod in (foreign, own, older):
            standby.name(pod)
            await standby.reports(lambda report: report.backends == standby.file.read_text())
            # A client cannot choose the addressee.
            status, text, _ = await standby.request("/who", data="secret", headers={SERVICE_HEADER: "team-b/assistant"})
            results.append(text if status == 200 else status)
    finally:
        standby.process.kill()
    assert results == [503, "a", "c"]
    assert foreign.agent.count("/who") == 0


async def test_gate_without_peers_refuses_what_a_peer_forwards_and_serves_its_clients(pods):
    pod = pods[0]
    refused = await pod.request("/who", headers=protocol.Forwarded(0.0).headers("key"))
    assert (refused.status, protocol.REFUSED in refused.headers, pod.agent.count("/who")) == (403, True, 0)
    assert (await pod.request("/who")).text == "a"
