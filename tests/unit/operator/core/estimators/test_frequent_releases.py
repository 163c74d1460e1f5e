"""A team that releases often pays for no more pods than one that never does."""

from __future__ import annotations

from dataclasses import replace
from statistics import fmean

import pytest

from agentscaler.controller.observe.release_runs import COLD_SECONDS
from agentscaler.core.decide import decide
from agentscaler.core.model.runs import NO_RUNS, ReleaseRuns
from tests.support.core.closed_loop import HOUR, Agent, Service
from tests.support.effort import SEED

pytestmark = [pytest.mark.slow, pytest.mark.full]

PEAK_SECONDS = 1800.0
RELEASE_SECONDS = 600.0
SPEC = {"tuning": {"replicas": {"min": 1, "max": 20}, "workers": {"initial": 4, "max": 4}}}


def pods_after_a_peak(*, has_releases: bool, seed: int = SEED) -> float:
    """Return the mean pods in the hour after a peak. The first release comes in the last minute of the peak."""
    service = Service(
        Agent(template="0"), SPEC, rate=lambda now: 6 if now < PEAK_SECONDS else 0.1, step=2.5, seed=seed
    ).run(PEAK_SECONDS - 60)
    while service.now < PEAK_SECONDS + HOUR:
        if has_releases:
            release(service)
        service.run(RELEASE_SECONDS)
    return service.figures(PEAK_SECONDS + 900).pods


def release(service: Service) -> None:
    """Change the template. From now on, only the runs of warm, new pods reach the core as those of the release."""
    service.agent.template = str(service.now)
    warm_at = service.now + service.start_up + COLD_SECONDS

    def with_release_runs(policy, target, *inputs):
        seconds = [run.seconds for run in service.ended[-100:] if run.arrived > warm_at]
        runs = ReleaseRuns(mean_seconds=fmean(seconds)) if seconds else NO_RUNS
        return decide(policy, replace(target, release_runs=runs), *inputs)

    service.decide = with_release_runs


def test_a_release_every_ten_minutes_keeps_no_pod_after_a_peak():
    assert pods_after_a_peak(has_releases=True) <= 1.2 * pods_after_a_peak(has_releases=False)
