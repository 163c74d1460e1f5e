"""What happens when: the phases, and the numbers that fit them to a machine of two cores."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any

import yaml

from agentscaler.api.spec import AgentDeploymentSpec, parse_spec
from agentscaler.core.policy import Policy
from agentscaler.frameworks.effective import effective
from agentscaler.kube.read.live_state_parser import limits

MANIFEST = Path(__file__).parents[2] / "examples" / "demo.yaml"
NAMESPACE = "default"
TIME_SCALE = 0.1
"""As in the manifest: the upstream's own delays follow it."""
QUIET_RATE, RUN_SECONDS = 5.0, 0.9
"""Runs per second, and how long one takes on average: about 4 to 5 run at a time."""
POD_START_UP_SECONDS = 8.0
SCRAPE_SECONDS = 5
CLIENT_PATIENCE_SECONDS = 20.0
SEED = 7
POOL_SIZE = 3
"""Connections per pod in the saturation phase. Two pods then serve slightly less than the load of that phase."""


class Act(StrEnum):
    """What the demo does to the world, beside the load."""

    PROVIDER_FAILS = "Every call to the provider now fails or hangs."
    PROVIDER_THROTTLES = "The provider now returns 429 above one call per second."
    PROVIDER_WELL = "The provider has recovered."
    RUNS_GROW = "Memory per run now grows until a pod exceeds the memory objective."
    RUNS_SHRINK = "Memory per run is back to normal."
    SERIES_VANISH = "The agents' metrics disappear from Prometheus."
    LOAD_FALLS = "The load falls to the level of the quiet phase."
    PROMETHEUS_KILLED = "Prometheus is killed. It will find the agents again after a restart."
    PROMETHEUS_BACK = "Prometheus is restarted."
    POOL_STARTS = f"Each run now needs a connection from a pool of {POOL_SIZE} per pod."


@dataclass(frozen=True)
class Phase:
    """A part of the story.

    `rate` is a multiple of the quiet rate; `acts` come so many seconds after its begin.
    """

    name: str
    seconds: float
    rate: float
    acts: tuple[tuple[float, Act], ...] = ()
    blind: bool = False
    """The operator sees nothing: no shrink may happen."""
    provider_ill: bool = False
    """Errors are the provider's: counted apart."""
    curve: tuple[float, ...] = ()
    """Of a trace: runs a second in equal steps of the phase, `rate` being their mean."""

    @property
    def saturates(self) -> bool:
        """Whether a connection pool limits the pods, so that the operator has to find their concurrency ceiling."""
        return any(act is Act.POOL_STARTS for _, act in self.acts)

    def runs_per_second(self, elapsed_seconds: float) -> float:
        """The load so long after the phase's begin."""
        if not self.curve:
            return self.rate * QUIET_RATE
        step = int(len(self.curve) * elapsed_seconds / self.seconds)
        return self.curve[min(max(step, 0), len(self.curve) - 1)]

    @property
    def load(self) -> str:
        """The load in words."""
        if not self.curve:
            return f"{self.rate * QUIET_RATE:g} runs/s"
        return f"{min(self.curve):.1f} to {max(self.curve):.1f} runs/s"


PHASES = (
    Phase("quiet", 20, 1),
    Phase("spike x5", 45, 5),
    Phase("calm", 65, 1),
    Phase(
        "outage, then 429s",
        70,
        1,
        ((0, Act.PROVIDER_FAILS), (25, Act.PROVIDER_THROTTLES), (50, Act.PROVIDER_WELL)),
        provider_ill=True,
    ),
    Phase("memory pressure", 55, 2, ((0, Act.RUNS_GROW), (55, Act.RUNS_SHRINK))),
    Phase("second peak", 25, 3),
    Phase("metrics missing", 60, 3, ((0, Act.SERIES_VANISH), (20, Act.LOAD_FALLS)), blind=True),
    Phase("Prometheus down", 20, 1, ((0, Act.PROMETHEUS_KILLED), (20, Act.PROMETHEUS_BACK)), blind=True),
    Phase("quiet again", 85, 1),
)


@dataclass(frozen=True)
class Script:
    """What is played."""

    phases: tuple[Phase, ...] = PHASES
    trace: str = ""
    """Whose load it is; empty for the demo's own."""
    notes: tuple[str, ...] = ()
    """How the trace was fitted to the machine."""


THROTTLED_RATE = 1.0


@dataclass(frozen=True)
class Manifest:
    """The AgentDeployment of the demo."""

    body: dict[str, Any]
    name: str
    spec: AgentDeploymentSpec
    policy: Policy
    memory_limit_bytes: int
    """Of the agent's container."""

    @property
    def memory_allowed_bytes(self) -> float:
        """What the memory objective leaves to a pod."""
        ratio = self.policy.objectives.memory_ratio
        assert ratio is not None
        return ratio * self.memory_limit_bytes


def manifest(*, gated: bool = False) -> Manifest:
    """The manifest that is applied, and its policy with every default filled in.

    Args:
        gated: The agent knows nothing of Agentscaler, and stands behind a gate.
    """
    body = yaml.safe_load(MANIFEST.read_text(encoding="utf-8"))
    container = body["spec"]["template"]["spec"]["containers"][0]
    if gated:
        container["command"] = ["python", "-m", "e2e.agents.reference.plain"]
        container["env"] = [{"name": "OPENAI_BASE_URL", "value": "$(UPSTREAM_URL)"}]
        body["spec"]["gate"] = {"line": ["openai"]}
        del body["spec"]["tuning"]["cache"]  # a gate has none
    spec = parse_spec(body["spec"])
    limit = limits(container).memory_bytes
    assert limit is not None
    return Manifest(body, body["metadata"]["name"], spec, effective(spec), limit)
