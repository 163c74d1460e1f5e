"""Services for the closed loop whose memory depends on the age of a pod."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from agentscaler.core.sizing.replacement import retirement_of
from tests.support.core.closed_loop import Agent, Replica, Service

LIMIT_MIB, BASE_MIB = 1024.0, 200.0
LEAK_MIB_PER_SECOND = 0.02 * LIMIT_MIB / 60
LIFETIME_SECONDS = (LIMIT_MIB - BASE_MIB) / LEAK_MIB_PER_SECOND
REPLACING: dict[str, Any] = {"replaceLeakingPods": True}


class LeakingService(Service):
    """Adds what the gate of a kept pod does, and an operator that can be down."""

    is_operator_down = False
    _retirement: tuple[str, float] | None = None

    def _decide(self) -> None:
        if self.is_operator_down:
            return
        pods = self._pod_memory()
        super()._decide()
        self._retirement = retirement_of(self.policy, self.state.leak, pods or ())

    def _arrive(self) -> None:
        name, at = self._retirement or ("", 0.0)
        due = next((pod for pod in self.pods if pod.name == name and self.epoch + self.now >= at), None)
        if due is not None:
            due.ready, due.was_ready = self.now + 2 * self.step, True
        super()._arrive()


def leak(age: float) -> float:
    return BASE_MIB + LEAK_MIB_PER_SECOND * age


def aging(
    memory: Callable[[float], float],
    spec: dict[str, Any] = REPLACING,
    *,
    seed: int = 0,
    rate: Callable[[float], float] = lambda _: 1.0,
    pods: int = 2,
    per_run: float = 8.0,
    step: float = 1.0,
) -> LeakingService:
    """Return a service whose pods use `memory` MiB at an age in seconds, plus `per_run` MiB for each run."""

    def held(pod: Replica) -> float:
        return memory(service.now - max(pod.created, pod.killed or 0.0, 0.0)) + per_run * len(pod.running)

    spec = {"tuning": {"replicas": {"min": pods, "max": 20}}, **spec}
    service = LeakingService(Agent(memory=held), spec, rate=rate, pods=pods, seed=seed, step=step, memory_lag=15.0)
    return service
