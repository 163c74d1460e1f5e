"""The cache grows into the memory that workers leave, on a real API server."""

from __future__ import annotations

from agentscaler.core.model.observation import SignalName
from tests.support.controller.stage import MEBIBYTE, Stage


async def test_evicting_cache_grows_in_steps_and_reports_the_reason(stage: Stage) -> None:
    bounds = {"min": "16Mi", "max": "512Mi", "initial": "64Mi"}
    fixed = {"replicas": {"min": 1, "max": 1}, "workers": {"min": 4, "max": 4}}
    stage.apply(tuning={"intervalSeconds": 5, **fixed, "cache": bounds})
    await stage.settle()
    evicting = {SignalName.CACHE_HIT_RATIO: 0.3, SignalName.CACHE_MISS_RATE: 70.0, SignalName.CACHE_EVICTION_RATE: 60.0}
    stage.agents.values |= {**evicting, SignalName.CACHE_BYTES: 63.0 * MEBIBYTE, SignalName.PODS_REPORTING: 1.0}
    # Fitting the memory per run needs samples at different concurrencies.
    for number in range(40):
        busy = 1.0 + number % 4
        used = (163 + 20 * busy) * MEBIBYTE
        stage.agents.values |= {SignalName.IN_FLIGHT: busy, SignalName.IN_FLIGHT_MAX: busy}
        stage.agents.values |= {SignalName.MEMORY_MAX_BYTES: used, SignalName.MEMORY_MEAN_BYTES: used}
        stage.report()
        await stage.tick()
    await stage.until(lambda: stage.tuning()["cache"]["maxBytes"] == 128 * MEBIBYTE, "a larger cache")
    assert stage.status()["lastDecision"]["reason"] == "CacheEvicting"
    assert any("it is evicting entries (128Mi" in note for _, note in stage.events())
