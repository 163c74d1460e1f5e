"""Fixtures for tests in which the reconcile loop reads a real Prometheus."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from agentscaler.controller.observe import discovery, wrong_framework
from harness import tools
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from tests.support.controller.scraped import ScrapedStage
from tests.support.kube.watch_stage import abort_closing_connections


@pytest.fixture(scope="module")
def shared_prometheus() -> Iterator[Prometheus]:
    """The older Prometheus, which takes samples without a restart. Each test labels them with its own namespace."""
    with Prometheus(program=tools.OLDER["prometheus"]) as prometheus:
        yield prometheus


@pytest.fixture
async def scraped_stage(
    cluster: ControlPlane, namespace: str, shared_prometheus: Prometheus, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[ScrapedStage]:
    """A stage whose pods are scraped. A pass waits for its side queries, however slow the machine is."""
    for module in (discovery, wrong_framework):
        monkeypatch.setattr(module, "PATIENCE_SECONDS", 120.0)
    stage = ScrapedStage(cluster, namespace, shared_prometheus)
    yield stage
    stage.close()
    for collector in stage.collectors:
        await collector.close()
    await abort_closing_connections()
