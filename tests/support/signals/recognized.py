"""Reads a workload as the operator does if the manifest names no metrics."""

from __future__ import annotations

from agentscaler.api.signals import Signals
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.model.observation import Observation
from agentscaler.frameworks.recognition import Recognition, recognize
from agentscaler.policy.mapping import METRICS_ONLY
from agentscaler.signals.query.request import SignalRequest, overrides_of
from tests.support.signals.stage import collector, pod_name, request

TARGET_SECONDS = 30.0


def mapped(workload: str, found: Recognition) -> SignalRequest:
    overrides = overrides_of(Signals(overrides=dict(found.inputs)))
    return request(workload, preset=METRICS_ONLY, overrides=overrides, has_builtin_overrides=True, required=REQUIRED)


async def observe_recognized(url: str, workload: str, now: float) -> tuple[Observation, dict[str, float]]:
    """Recognize the exporter of a workload's only pod, and return its observation and the runs by pod."""
    signals = collector(url, scrape_interval_seconds=15)
    try:
        await signals.collect([request()], now)  # detects the server's capabilities
        pod = request(workload, pods=pod_name(workload), latency_target_seconds=TARGET_SECONDS)
        inventory = await signals.inventory(pod, now)
        assert inventory is not None
        found = recognize(inventory, TARGET_SECONDS)
        assert found is not None
        asked = mapped(workload, found)
        observations = await signals.collect([asked], now)
        runs = await signals.pods_in_flight(asked.server, asked.preset, *asked.key, now, asked.overrides)
        return observations[asked.uid], runs
    finally:
        await signals.close()
