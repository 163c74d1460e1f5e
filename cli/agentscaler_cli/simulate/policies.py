"""The registry of policies that can be compared."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from agentscaler.core.model.settings import Breaker
from agentscaler_cli.simulate.baselines.hpa import hpa_cpu, hpa_inflight
from agentscaler_cli.simulate.baselines.keda import keda
from agentscaler_cli.simulate.baselines.kpa import kpa
from agentscaler_cli.simulate.engine.model import RESILIENCE4J
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders
from agentscaler_cli.simulate.operator_policy import Agentscaler, fixed_breaker

MAX_REPLICAS = 1000


class Policy(Protocol):
    """An autoscaler. One object serves one simulation.

    If it has a method `begin(variant, replicas)`, that is called with the initial state before the first `act`.
    """

    name: str
    interval_seconds: float
    """How often `act` is called."""

    def act(self, view: View, now: float) -> Orders:
        """Return the desired settings, given what the policy can see."""


def traits(policy: Policy) -> tuple[str, bool, Breaker]:
    """Return a policy's scale-in order, whether it reads live statistics, and its pods' initial breaker.

    These are the optional attributes `scale_in`, `live` and `breaker`. The defaults are Kubernetes' order, no live
    statistics, and resilience4j's default breaker.
    """
    return (
        getattr(policy, "scale_in", "newest"),
        getattr(policy, "live", False),
        getattr(policy, "breaker", RESILIENCE4J),
    )


@dataclass
class Static:
    """A constant number of replicas."""

    replicas: int
    workers: int | None = None
    name: str = "static"
    interval_seconds: float = 15.0

    def act(self, view: View, now: float) -> Orders:  # noqa: ARG002 - it looks at nothing
        """Return the same orders every time."""
        return Orders(self.replicas, self.workers)


Factory = Callable[..., Policy]
_FACTORIES: dict[str, Factory] = {}


def register(name: str, factory: Factory) -> None:
    """Register a policy under a name."""
    _FACTORIES[name] = factory


def make(name: str, **parameters: float) -> Policy:
    """Create a new policy object.

    Raises:
        KeyError: no policy has this name.
    """
    return _FACTORIES[name](**parameters)


def names() -> tuple[str, ...]:
    """Return the names of all policies."""
    return tuple(sorted(_FACTORIES))


register("static", Static)
register("agentscaler", Agentscaler)
register("agentscaler-fixed-breaker", fixed_breaker)
register("hpa-cpu", hpa_cpu)
register("hpa-inflight", hpa_inflight)
register("keda", keda)
register("kpa", kpa)
