"""The AgentDeployments of the benchmark, and their loads."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

INTERVAL_SECONDS = 15
FAST_INTERVAL_SECONDS = 5
OBJECTS_A_NAMESPACE = 100

# The load of a busy service, in runs. Including noise, it fits into one pod of 8 workers.
WORKERS = 8
LEAST_RUNS, MOST_RUNS = 1.0, 4.0
FAST_RUNS = 4.0
REACTING = 12
"""If the load is raised in the last phase, it is that of the first busy objects. They have the short interval."""


class Use(Enum):
    """How a service is used."""

    BUSY = auto()
    IDLE = auto()
    """It has one pod and no load."""
    ASLEEP = auto()
    """It has only a standby."""


FLEETS = {
    "mixed": (Use.BUSY, Use.IDLE, Use.ASLEEP, Use.IDLE, Use.ASLEEP),
    "half": (Use.BUSY, Use.IDLE),
    "busy": (Use.BUSY,),
    "idle": (Use.IDLE,),
    "asleep": (Use.ASLEEP,),
}
"""The uses of successive objects. They repeat, so that every namespace has the same mix."""


@dataclass(frozen=True, slots=True)
class Agent:
    """One AgentDeployment of the benchmark."""

    namespace: str
    name: str
    runs: float
    interval_seconds: int
    use: Use

    @property
    def key(self) -> str:
        """The key that the exporter uses."""
        return f"{self.namespace}/{self.name}"

    @property
    def manifest(self) -> dict[str, Any]:
        """Return the manifest."""
        resources = {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "2Gi"}}
        container = {"name": "agent", "image": "agent:1", "resources": resources}
        replicas = {"replicas": {"min": 0}} if self.use is Use.ASLEEP else {}
        interval = {} if self.interval_seconds == INTERVAL_SECONDS else {"intervalSeconds": self.interval_seconds}
        return {
            "apiVersion": "agentscaler.dev/v1alpha1",
            "kind": "AgentDeployment",
            "metadata": {"name": self.name, "namespace": self.namespace},
            "spec": {
                "template": {"spec": {"containers": [container]}},
                "tuning": {"workers": {"initial": WORKERS}, **interval, **replicas},
                "gate": {"port": 8000},
            },
        }


def agents(count: int, fleet: str, *, reacts: bool) -> list[Agent]:
    """Return the objects of one of `FLEETS`. A larger fleet begins with the objects of a smaller one."""
    uses = FLEETS[fleet]
    made = []
    for number in range(count):
        use = uses[number % len(uses)]
        is_fast = reacts and use is Use.BUSY and number < REACTING * len(uses)
        part = (number * 0.618034) % 1.0  # spread evenly, whatever the count
        runs = FAST_RUNS if is_fast else LEAST_RUNS + (MOST_RUNS - LEAST_RUNS) * part
        made.append(
            Agent(
                namespace=f"agents-{number // OBJECTS_A_NAMESPACE}",
                name=f"agent-{number}",
                runs=runs if use is Use.BUSY else 0.0,
                interval_seconds=FAST_INTERVAL_SECONDS if is_fast else INTERVAL_SECONDS,
                use=use,
            )
        )
    return made
