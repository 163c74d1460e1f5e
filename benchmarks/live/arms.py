"""The arms of the comparison. An arm is one agent under one autoscaler."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Scaler(StrEnum):
    """An autoscaler. The value is also the namespace of its agents."""

    KEDA = "reference"
    CURRENT = "current"
    BASELINE = "baseline"

    @property
    def label(self) -> str:
        return {Scaler.KEDA: "KEDA", Scaler.CURRENT: "Agentscaler", Scaler.BASELINE: "Baseline"}[self]


@dataclass(frozen=True)
class Agent:
    """A variant of the agent.

    Attributes:
        name: Name of its objects.
        title: Its heading in the report.
        threads: Size of its thread pool, or 0 if it serves runs on the event loop.
        stride: It gets the runs whose number is a multiple of this.
        keda_target: KEDA's target of in-flight requests per pod. It was chosen with knowledge of the agent.
        delay_seconds: Its load starts this much later, so that the pods of both agents do not start at once.
    """

    name: str
    title: str
    threads: int
    stride: int
    keda_target: int
    delay_seconds: float = 0.0


THREADS = Agent("threads", "Agent with 8 threads", threads=8, stride=2, keda_target=5)
ASYNC = Agent("async", "Asynchronous agent", threads=0, stride=1, keda_target=30, delay_seconds=60.0)
AGENTS = (THREADS, ASYNC)


@dataclass(frozen=True)
class Arm:
    scaler: Scaler
    agent: Agent

    @property
    def name(self) -> str:
        """The arm's key in the raw data, which is also the DNS name of its Service."""
        return f"{self.agent.name}.{self.scaler}"


def arms(*, baseline: bool) -> list[Arm]:
    return [Arm(scaler, agent) for agent in AGENTS for scaler in Scaler if baseline or scaler is not Scaler.BASELINE]
