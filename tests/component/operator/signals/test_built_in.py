"""The built-in demand templates on a real Prometheus, with series as each exporter names and labels them."""

from __future__ import annotations

import asyncio
import re

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.catalog.demand import BUILT_IN
from agentscaler.core.model.observation import SignalName
from harness.prometheus import Prometheus
from tests.support.signals.brokers import (
    CASES,
    brokers,
    wrong_cases,
)
from tests.support.signals.stage import NOW, collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]


async def test_built_in_templates_read_their_exporters(prometheus: Prometheus) -> None:
    assert {template for _, template, _, _ in CASES} == set(BUILT_IN)
    await asyncio.to_thread(prometheus.backfill, brokers())
    assert await wrong_cases(prometheus.url) == []


def test_every_selector_of_a_template_names_one_metric() -> None:
    """Google's managed Prometheus rejects any other selector."""
    for name, template in BUILT_IN.items():
        for promql in (template.promql, *(doubt.promql for doubt in template.doubts)):
            assert not re.search(r"__name__|(?<!\w)\{", re.sub(r'"[^"]*"', '""', promql)), name


async def test_waiting_and_running_jobs_are_separate_signals(prometheus: Prometheus) -> None:
    await asyncio.to_thread(prometheus.backfill, brokers())
    signals = collector(prometheus.url)
    both = request("both", external_template="celery-waiting", running_template="celery-running")
    half = request(
        "half",
        external_template="celery-waiting",
        running_template="sqs-running",
        external_parameters=(("queue", "celery"),),
    )
    seen = await signals.collect([both, half], NOW)
    await signals.close()
    names = (SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING)
    assert [seen[both.uid].value(name) for name in names] == [15, 3]
    assert [seen[half.uid].value(name) for name in names] == [15, None]
    reason, message = seen[half.uid].problems[0]
    assert reason == Reason.SIGNALS_EMPTY
    assert "no series for the queue celery" in message
