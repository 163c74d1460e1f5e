"""The policies that only a backtest simulates: the recorded pods, and the operator for pods without a gate."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from agentscaler.core.model.observation import Observation, SignalName
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders
from agentscaler_cli.simulate.operator_policy import Agentscaler

RECORDED_PODS: Final = "recorded-pods"
_OF_ANY_SERVICE: Final = frozenset(
    {
        SignalName.REQUEST_RATE_60,
        SignalName.REQUEST_RATE_120,
        SignalName.REQUEST_RATE_300,
        SignalName.REQUEST_RATE_600,
        SignalName.LATENCY,
        SignalName.ERROR_RATIO,
        SignalName.SERVICE_TIME,
        SignalName.IN_FLIGHT,
        SignalName.IN_FLIGHT_MAX,
        SignalName.MEMORY_MAX_BYTES,
        SignalName.MEMORY_MEAN_BYTES,
        SignalName.CPU_CORES,
        SignalName.PODS_REPORTING,
        SignalName.TARGETS,
        SignalName.TARGETS_UP,
    }
)


@dataclass
class RecordedPods:
    """Requests the pods that the service had in each step, whatever scaled it."""

    pods: list[int]
    step_seconds: float
    name: str = RECORDED_PODS
    interval_seconds: float = 15.0

    def act(self, view: View, now: float) -> Orders:  # noqa: ARG002 - it looks at nothing
        """Return the count of the current step."""
        return Orders(self.pods[min(int(now / self.step_seconds), len(self.pods) - 1)])


@dataclass
class UngatedOperator(Agentscaler):
    """The operator for pods that export only request metrics. It sees neither their capacity nor their queue."""

    counts_arrivals: bool = False

    def _observe(self, view: View, now: float) -> Observation:
        observation = super()._observe(view, now)
        signals = {name: signal for name, signal in observation.signals.items() if name in _OF_ANY_SERVICE}
        if (running := signals[SignalName.IN_FLIGHT]).value is not None:
            waiting = observation.value(SignalName.QUEUE_DEPTH) or 0.0
            signals[SignalName.IN_FLIGHT] = replace(running, value=running.value + waiting)
        return replace(observation, signals=signals, cohort=None, counts_cohorts=False, calls=())
