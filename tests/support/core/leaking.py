"""Services for the closed loop whose memory depends on the age of a pod."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.support.core.closed_loop import Agent, Replica, Service
from tests.support.effort import SEED

LIMIT_MIB, BASE_MIB = 1024.0, 200.0
LEAK_MIB_PER_SECOND = 0.02 * LIMIT_MIB / 60
LIFETIME_SECONDS = (LIMIT_MIB - BASE_MIB) / LEAK_MIB_PER_SECOND
REPLACING: dict[str, Any] = {"replaceLeakingPods": True}


def leak(age: float) -> float:
    return BASE_MIB + LEAK_MIB_PER_SECOND * age


def aging(
    memory: Callable[[float], float],
    spec: dict[str, Any] = REPLACING,
    *,
    seed: int = SEED,
    rate: Callable[[float], float] = lambda _: 1.0,
    pods: int = 2,
    per_run: float = 8.0,
    step: float = 1.0,
) -> Service:
    """Return a service whose pods use `memory` MiB at an age in seconds, plus `per_run` MiB for each run."""

    def used(pod: Replica) -> float:
        return memory(service.now - max(pod.created, pod.killed or 0.0, 0.0)) + per_run * len(pod.running)

    spec = {"tuning": {"replicas": {"min": pods, "max": 20}}, **spec}
    service = Service(Agent(memory=used), spec, rate=rate, pods=pods, seed=seed, step=step, memory_lag=15.0)
    return service


def run_with_ceiling(service: Service, fails_after: float, seconds: float) -> list[float]:
    """Run a service whose pods fail every run from an age on. Return the failing share of its pods in each minute."""
    until, shares = service.now + seconds, []
    while service.now < until:
        serving = [pod for pod in service.pods if pod.ready <= service.now and not pod.terminating]
        broken = [pod for pod in serving if service.now - max(pod.created, 0.0) > fails_after]
        service.agent.error_ratio = len(broken) / len(serving)
        shares.append(service.agent.error_ratio)
        service.run(60)
    return shares
