"""An HPA that someone has tuned by hand for one agent."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler_cli.simulate.baselines.hpa import SYNC_SECONDS, Controller
from agentscaler_cli.simulate.baselines.hpa_rule import average_value_replicas
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders


@dataclass
class FittedHpa:
    """The HPA with default behavior on an external metric: the latest sum of in-flight runs, without smoothing."""

    targets: tuple[float, ...]
    """In-flight runs per pod, for each image in turn. A rollout changes the target at once."""
    maximum: int
    name: str = "hpa-fitted"
    interval_seconds: float = SYNC_SECONDS

    def begin(self, variant: Variant, replicas: int) -> None:  # noqa: ARG002 - the signature of all policies
        """Start without earlier recommendations."""
        self._controller = Controller(maximum=self.maximum)

    def act(self, view: View, now: float) -> Orders:
        """Make one decision of the HPA controller."""
        current, runs, recommended = view.replicas, view.gauge("in_flight"), None
        if runs is not None:
            recommended, _ = average_value_replicas(current, round(1000 * runs), round(1000 * self.targets[view.image]))
        return Orders(self._controller.step(current, recommended, now))
