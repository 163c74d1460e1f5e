"""The phases of the demo, and the parameters that fit them to a machine with two cores."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any

import yaml

from agentscaler.api.spec import AgentDeploymentSpec, parse_spec
from agentscaler.core.model.policy import Policy
from agentscaler.kube.read.live_state_parser import limits
from agentscaler.policy.resolve import resolve

MANIFEST = Path(__file__).parents[1] / "examples" / "demo.yaml"
NAMESPACE = "default"
TIME_SCALE = 0.1
"""The same as in the manifest. It also scales the provider's delays."""
QUIET_RATE, RUN_SECONDS = 5.0, 0.9
"""Runs per second and mean run time, which give a concurrency of 4 to 5."""
POD_STARTUP_SECONDS = 8.0
SCRAPE_SECONDS = 5
CLIENT_TIMEOUT_SECONDS = 20.0
SEED = 7
POOL_SIZE = 3
"""Connections per pod in the saturation phase. Two pods then barely serve the load of that phase."""


class Event(StrEnum):
    """An event that the demo injects. Its value is the message that announces it."""

    PROVIDER_FAILS = "Every call to the provider now fails or hangs."
    PROVIDER_THROTTLES = "The provider now returns 429 above one call per second."
    PROVIDER_RECOVERS = "The provider has recovered."
    RUNS_GROW = "Memory per run now grows until a pod exceeds the memory objective."
    RUNS_SHRINK = "Memory per run is back to normal."
    METRICS_DISAPPEAR = "The agents' metrics disappear from Prometheus."
    LOAD_FALLS = "The load falls to the level of the quiet phase."
    PROMETHEUS_KILLED = "Prometheus is killed. It will find the agents again after a restart."
    PROMETHEUS_RESTARTS = "Prometheus is restarted."
    POOL_STARTS = f"Each run now needs a connection from a pool of {POOL_SIZE} per pod."


@dataclass(frozen=True)
class Phase:
    """One phase of the demo.

    `rate` is a multiple of the quiet rate. Each of the `events` has an offset in seconds from the start of the phase.
    """

    name: str
    seconds: float
    rate: float
    events: tuple[tuple[float, Event], ...] = ()
    without_metrics: bool = False
    """Whether the operator has no metrics, so that it must not reduce anything."""
    provider_outage: bool = False
    """Whether the provider has an outage. Its errors are counted separately."""
    curve: tuple[float, ...] = ()
    """For a trace: the runs per second in equal steps of the phase. `rate` is then their mean."""
    max_seconds: float = 0.0
    """If set, the phase continues up to this time while the operator has not found a concurrency ceiling."""

    @property
    def saturates(self) -> bool:
        """Whether a connection pool limits the pods, so that the operator has to find their concurrency ceiling."""
        return any(event is Event.POOL_STARTS for _, event in self.events)

    def runs_per_second(self, elapsed_seconds: float) -> float:
        """Return the load at this time after the start of the phase."""
        if not self.curve:
            return self.rate * QUIET_RATE
        step = int(len(self.curve) * elapsed_seconds / self.seconds)
        return self.curve[min(max(step, 0), len(self.curve) - 1)]

    @property
    def load(self) -> str:
        """A description of the load."""
        if not self.curve:
            return f"{self.rate * QUIET_RATE:g} runs/s"
        return f"{min(self.curve):.1f} to {max(self.curve):.1f} runs/s"


PHASES = (
    # The operator needs a minute of metrics to learn the usual run time.
    Phase("quiet", 70, 1),
    Phase("spike x5", 45, 5),
    Phase("calm", 65, 1),
    Phase(
        "outage, then 429s",
        70,
        1,
        ((0, Event.PROVIDER_FAILS), (25, Event.PROVIDER_THROTTLES), (50, Event.PROVIDER_RECOVERS)),
        provider_outage=True,
    ),
    # The last 15 s let the workers recover, so that the next phase does not begin with too few of them.
    Phase("memory pressure", 70, 2, ((0, Event.RUNS_GROW), (55, Event.RUNS_SHRINK))),
    Phase("second peak", 25, 3),
    Phase("metrics missing", 60, 3, ((0, Event.METRICS_DISAPPEAR), (20, Event.LOAD_FALLS)), without_metrics=True),
    Phase(
        "Prometheus down", 20, 1, ((0, Event.PROMETHEUS_KILLED), (20, Event.PROMETHEUS_RESTARTS)), without_metrics=True
    ),
    Phase("quiet again", 90, 1),
    # Last, because the ceiling would limit the workers in every later phase. An ambiguous trial has to be repeated.
    Phase("saturation", 260, 1.3, ((0, Event.POOL_STARTS),), max_seconds=600),
)


@dataclass(frozen=True)
class Script:
    """The sequence of phases to run."""

    phases: tuple[Phase, ...] = PHASES
    trace: str = ""
    """Name of the replayed trace, or empty for the built-in phases."""
    notes: tuple[str, ...] = ()
    """Notes on how the trace was scaled to the machine."""


THROTTLED_RATE = 1.0


@dataclass(frozen=True)
class Manifest:
    """The AgentDeployment of the demo."""

    body: dict[str, Any]
    name: str
    spec: AgentDeploymentSpec
    policy: Policy
    memory_limit_bytes: int
    """Memory limit of the agent container."""

    @property
    def memory_allowed_bytes(self) -> float:
        """The memory that a pod may use under the memory objective."""
        ratio = self.policy.objectives.memory_ratio
        assert ratio is not None
        return ratio * self.memory_limit_bytes


def manifest(*, gated: bool = False) -> Manifest:
    """Return the manifest to apply, with its effective policy.

    Args:
        gated: Whether an unmodified agent runs behind a gate.
    """
    body = yaml.safe_load(MANIFEST.read_text(encoding="utf-8"))
    container = body["spec"]["template"]["spec"]["containers"][0]
    if gated:
        container["command"] = ["python", "-m", "e2e.agents.reference.plain"]
        container["env"] = [{"name": "OPENAI_BASE_URL", "value": "$(UPSTREAM_URL)"}]
        body["spec"]["gate"] = {"providers": ["openai"]}
        del body["spec"]["tuning"]["cache"]  # a gate has no cache
    spec = parse_spec(body["spec"])
    limit = limits(container).memory_bytes
    assert limit is not None
    return Manifest(body, body["metadata"]["name"], spec, resolve(spec).policy, limit)
