"""KEDA as a baseline. From 1 replica up, it is the HPA on an external metric. KEDA adds activation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import isfinite

from agentscaler.core.constraints.behavior import HPA_SCALE_DOWN
from agentscaler.core.model.sample import Sample
from agentscaler_cli.simulate.baselines.hpa import (
    IN_FLIGHT_TARGET,
    MAX_REPLICAS,
    RATE_SECONDS,
    SYNC_SECONDS,
    Controller,
)
from agentscaler_cli.simulate.baselines.hpa_rule import average_value_replicas
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders


def is_active(value: float, activation_threshold: float = 0.0) -> bool:
    """Return whether a trigger activates the target, which needs a value strictly above the threshold."""
    return value > activation_threshold


def trigger_value(samples: Sequence[float]) -> float:
    """Return the metric that KEDA derives from a query result. No sample, NaN and infinity become 0.

    Raises:
        ValueError: there are several series.
    """
    if len(samples) > 1:
        raise ValueError("the query gives several series")
    if not samples or not isfinite(samples[0]):
        return 0.0
    return samples[0]


@dataclass
class Keda:
    """A ScaledObject on the sum of in-flight runs, with `metricType` AverageValue.

    Attributes:
        target: the trigger's threshold as a share of a pod's workers.
        stabilization_seconds: the scale-down stabilization window of the HPA that KEDA creates.
        workers: a fixed worker limit; None: the service's own.
        minimum: at least 1, as for every policy. Polling and cooldown only matter between 0 and 1.
    """

    target: float = IN_FLIGHT_TARGET
    stabilization_seconds: float = 300.0
    workers: int | None = None
    minimum: int = 1
    maximum: int = MAX_REPLICAS
    name: str = "keda"
    interval_seconds: float = SYNC_SECONDS

    def begin(self, variant: Variant, replicas: int) -> None:
        """Use the initial replica count as the first recommendation."""
        self.fixed_pair = self.workers is not None
        down = replace(HPA_SCALE_DOWN, stabilization_window_seconds=int(self.stabilization_seconds))
        self._controller = Controller(self.minimum, self.maximum, down=down)
        self._controller.recommendations.append(Sample(0.0, float(replicas)))
        full = variant.model.workers if self.workers is None else self.workers
        self._threshold = round(1000 * self.target * full)

    def act(self, view: View, now: float) -> Orders:
        """Make one decision of the HPA that KEDA created. It queries the trigger each time."""
        current = view.replicas
        if not view.seen:
            return Orders(self._controller.step(current, None, now), self.workers)
        total = view.mean("in_flight", RATE_SECONDS) if view.gauge("in_flight") is not None else None
        value = trigger_value(() if total is None else (total,))
        recommended, _ = average_value_replicas(len(view.pods), round(1000 * value), self._threshold)
        return Orders(self._controller.step(current, recommended, now), self.workers)


def keda(target: float = IN_FLIGHT_TARGET, stabilization_seconds: float = 300.0, workers: float | None = None) -> Keda:
    """Create KEDA with its default settings."""
    return Keda(target, stabilization_seconds, None if workers is None else int(workers))
