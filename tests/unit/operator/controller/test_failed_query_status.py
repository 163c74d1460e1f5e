"""A failed query that the collector cannot bridge reaches status only if it lasts."""

from __future__ import annotations

from dataclasses import replace

from agentscaler.controller.write_progress import REPORT_AFTER_SECONDS
from agentscaler.core.model.observation import Health
from tests.support.controller.fake_cluster import FakeCluster


class Refusing(FakeCluster):
    async def collect(self, *arguments):
        problems = (("QueryRefused", "HTTP 403."),) if self.signals else ()
        return {uid: replace(seen, problems=problems) for uid, seen in (await super().collect(*arguments)).items()}


async def test_ready_changes_only_after_a_minute_of_failures():
    cluster = Refusing()
    cluster.apply("a/one", tuning={"intervalSeconds": 5, "replicas": {"min": 2, "max": 2}})
    await cluster.tick(6)
    cluster.signals = {"request_rate_60": Health.ERROR}
    await cluster.tick(int(REPORT_AFTER_SECONDS / 5))
    assert cluster.conditions("a/one")["Ready"]["status"] == "True"
    await cluster.tick()
    ready = cluster.conditions("a/one")["Ready"]
    assert (ready["status"], ready["reason"]) == ("False", "QueryRefused")
