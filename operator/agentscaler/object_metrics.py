"""Gauges for each object, made of its settings in force whenever /metrics is read."""

from __future__ import annotations

from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from agentscaler.api.knob_values import KNOB_VALUES, Gauge
from agentscaler.core.settings import Settings

_GAUGES: Final = {
    "replicas": Gauge("replicas", "Desired number of replicas", "replicas"),
    **{value.field: value.gauge for value in KNOB_VALUES if value.gauge is not None},
}
"""By the place in `Settings`; the value there is None where it is left to the agent."""


class ObjectGauges(Collector):
    """The knobs in force of all objects.

    Settings are kept as they are, since a gauge that is set at each tick would cost more than all scrapes do.
    """

    def __init__(self) -> None:
        """Begin without objects."""
        self._in_force: dict[tuple[str, str], Settings] = {}

    def put(self, namespace: str, name: str, settings: Settings) -> None:
        """These are in force for an object."""
        self._in_force[namespace, name] = settings

    def forget(self, namespace: str, name: str) -> None:
        """An object is gone."""
        self._in_force.pop((namespace, name), None)

    def clear(self) -> None:
        """All are gone."""
        self._in_force.clear()

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """A gauge for each knob, and the old one with all of them, which users' dashboards and alerts may read."""
        every = GaugeMetricFamily(
            "agentscaler_object_knob",
            "Current value of each tuned setting of an AgentDeployment. The unit depends on the knob label.",
            labels=["namespace", "name", "knob"],
        )
        for field, gauge in _GAUGES.items():
            family = GaugeMetricFamily(
                f"agentscaler_object_{gauge.name}",
                f"{gauge.text.rstrip('.')}. Current value for one AgentDeployment.",
                labels=["namespace", "name"],
            )
            value_of = attrgetter(field)
            for (namespace, of), settings in self._in_force.items():
                value = value_of(settings)
                if value is not None:
                    family.add_metric([namespace, of], value / gauge.divisor)
                    every.add_metric([namespace, of, gauge.label], value)
            yield family
        yield every
