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
        module: Its module in `pods`.
    """

    name: str
    title: str
    threads: int
    stride: int
    keda_target: int
    delay_seconds: float = 0.0
    module: str = "agent"


THREADS = Agent("threads", "Agent with 8 threads", threads=8, stride=2, keda_target=5)
ASYNC = Agent("async", "Asynchronous agent", threads=0, stride=1, keda_target=30, delay_seconds=60.0)
AGENTS = (THREADS, ASYNC)
SDK = Agent("sdk", "Agent on the OpenAI SDK", threads=0, stride=1, keda_target=30, module="sdk_agent")
"""The agent of the outage. Under KEDA, it has `KEDA_RETRIES`. Under Agentscaler, it has the SDK's default of 2."""
KEDA_RETRIES = 12


@dataclass(frozen=True)
class Arm:
    scaler: Scaler
    agent: Agent

    @property
    def name(self) -> str:
        """The arm's key in the raw data, which is also the DNS name of its Service."""
        return f"{self.agent.name}.{self.scaler}"


def arms(*, baseline: bool, outage: bool) -> list[Arm]:
    """A baseline takes the place of the work tree, because more than four arms saturate two cores."""
    scalers = (Scaler.KEDA, Scaler.BASELINE if baseline else Scaler.CURRENT)
    return [Arm(scaler, agent) for agent in ((SDK,) if outage else AGENTS) for scaler in scalers]
