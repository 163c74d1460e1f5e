"""The phases of the demo, and the parameters that fit them to a machine with two cores."""

from __future__ import annotations

from dataclasses import dataclass, replace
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
QUIET_RATE, RUN_SECONDS = 2.0, 1.5
"""Runs per second, and the run time that the manifest sets. They give a concurrency of 3."""
POD_STARTUP_SECONDS = 8.0
SCRAPE_SECONDS = 5
CLIENT_TIMEOUT_SECONDS = 60.0
SEED = 7
PROMPTS = 200
"""Number of different prompts. Their popularity follows Zipf's law, so the response cache has hits and evictions."""
POOL_SIZE = 4
"""Connections per pod. This is the true concurrency ceiling, which the operator has to find."""
CEILING_RANGE = range(POOL_SIZE - 1, POOL_SIZE + 2)
"""The ceilings within a quarter of the true one."""


class Event(StrEnum):
    """An event that the demo injects. Its value is the message that announces it."""

    POOL_STARTS = f"Each run needs a connection from a pool of {POOL_SIZE} per pod. No metric shows the pool."
    METRICS_DISAPPEAR = "The agents' metrics disappear from Prometheus."
    LOAD_FALLS = "The load falls to the level of the quiet phase."
    PROMETHEUS_KILLED = "Prometheus is killed. It will find the agents again after a restart."
    PROMETHEUS_RESTARTS = "Prometheus is restarted."
    PROVIDER_FAILS = "The provider now returns 503 for every call."
    PROVIDER_RECOVERS = "The provider has recovered."


class Goal(StrEnum):
    """What the operator has to achieve in a phase. Its value describes it."""

    CACHE_GROWS = "the cache grows because it evicts entries"
    WORKERS_CAPPED = f"workers are capped for a concurrency ceiling of {CEILING_RANGE[0]} to {CEILING_RANGE[-1]}"
    SCALED_OUT = "added pods clear the backlog"
    SCALED_IN = "the service scales in"
    BREAKER_TIGHTENED = "the breaker threshold is lowered because the provider fails"
    RUNS_SUCCEED = "all runs succeed again"


GOAL_TIMEOUT_SECONDS = 300.0
"""A phase waits this long for its goal. It is several times the usual time, so that a busy machine passes too."""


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
    """Whether the provider has an outage, or breakers may still be open after one. Errors are counted separately."""
    curve: tuple[float, ...] = ()
    """For a trace: the runs per second in equal steps of the phase. `rate` is then their mean."""
    goal: Goal | None = None
    """If set, the phase continues after `seconds` until the operator has reached this goal."""
    backlog: bool = False
    """Whether runs have to wait whatever the operator does. The queue-wait objective is then not judged."""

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
    Phase("quiet", 30, 1, ((0, Event.POOL_STARTS),), goal=Goal.CACHE_GROWS),
    # Two pods can serve this load, but random arrivals often put a pod above its pool size.
    Phase("busy", 30, 1.8, goal=Goal.WORKERS_CAPPED),
    # This load needs at least four pods, so runs queue until new pods are ready.
    Phase("spike x4", 30, 4, goal=Goal.SCALED_OUT, backlog=True),
    Phase("peak", 20, 4),
    # Together, these two phases outlast the manifest's scale-in stabilization window.
    Phase("metrics missing", 50, 4, ((0, Event.METRICS_DISAPPEAR), (1, Event.LOAD_FALLS)), without_metrics=True),
    Phase(
        "Prometheus down", 15, 1, ((0, Event.PROMETHEUS_KILLED), (15, Event.PROMETHEUS_RESTARTS)), without_metrics=True
    ),
    Phase("quiet again", 30, 1, goal=Goal.SCALED_IN),
    # Last, because the operator keeps its pods for a while after an outage.
    Phase(
        "outage", 20, 1, ((0, Event.PROVIDER_FAILS),), provider_outage=True, goal=Goal.BREAKER_TIGHTENED, backlog=True
    ),
    Phase(
        "recovery", 15, 1, ((0, Event.PROVIDER_RECOVERS),), provider_outage=True, goal=Goal.RUNS_SUCCEED, backlog=True
    ),
)
"""The phases of `make demo FULL=1`."""
_PHASES_BY_NAME = {phase.name: phase for phase in PHASES}
SHORT_PHASES = (
    replace(_PHASES_BY_NAME["quiet"], seconds=15),
    replace(_PHASES_BY_NAME["busy"], seconds=15),
    replace(_PHASES_BY_NAME["spike x4"], seconds=15),
    replace(_PHASES_BY_NAME["peak"], seconds=10),
    # The operator sees the load one scrape and one decision late, so it can still add pods for the peak in this phase.
    replace(_PHASES_BY_NAME["quiet again"], seconds=10, goal=None),
    replace(_PHASES_BY_NAME["outage"], seconds=10),
    _PHASES_BY_NAME["recovery"],
)
"""The phases of `make demo`. They move all four settings, and end soon after their goals."""


@dataclass(frozen=True)
class Script:
    """The sequence of phases to run."""

    phases: tuple[Phase, ...] = PHASES
    trace: str = ""
    """Name of the replayed trace, or empty for the built-in phases."""
    notes: tuple[str, ...] = ()
    """Notes on how the trace was scaled to the machine."""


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


def manifest() -> Manifest:
    """Return the manifest to apply, with its effective policy."""
    body = yaml.safe_load(MANIFEST.read_text(encoding="utf-8"))
    container = body["spec"]["template"]["spec"]["containers"][0]
    spec = parse_spec(body["spec"])
    limit = limits(container).memory_bytes
    assert limit is not None
    return Manifest(body, body["metadata"]["name"], spec, resolve(spec).policy, limit)
