"""The history of a service under load: its pods, the operator's status and the runs of its clients.

Times are Unix seconds, unless their name says otherwise.
"""

from __future__ import annotations

import math
import time
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING

from harness.load_generator import summarize

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster
    from harness.load_generator import Record

SAMPLE_SECONDS = 5.0
"""The time between samples. The operator decides at most this often in the scenarios."""


@dataclass(frozen=True)
class Sample:
    """The Deployment and the AgentDeployment at one moment."""

    at: float
    pods: int
    ready_pods: int
    status: str
    """The reason of the Ready condition."""
    diagnosis: str
    objectives_met: str
    decision: str
    """The reason and summary of the last decision that changed something."""


@dataclass(frozen=True)
class Period:
    """The runs that the clients sent in a period. Its bounds count from the start of the history."""

    since_seconds: float
    until_seconds: float
    runs: int
    failed: int
    p95_seconds: float | None

    def __str__(self) -> str:
        latency = "   -" if self.p95_seconds is None else f"{self.p95_seconds:4.1f}"
        bounds = f"{self.since_seconds:4.0f} to {self.until_seconds:4.0f} s"
        return f"{bounds}: {self.failed:3} of {self.runs:3} runs failed, p95 {latency} s"


@dataclass(frozen=True)
class History:
    began: float
    ended: float
    samples: list[Sample]
    runs: list[Record]

    def first_scale_in(self, since: float = 0.0) -> float:
        """Return the time of the last sample before the pods first fell, or infinity if they never did."""
        steps = pairwise(each for each in self.samples if each.at >= since)
        return next((before.at for before, after in steps if after.pods < before.pods), math.inf)

    def periods(self, since: float, seconds: float) -> list[Period]:
        """Divide the time from `since` to the end into equal periods of about this length."""
        count = max(1, round((self.ended - since) / seconds))
        bounds = [since + (self.ended - since) * number / count for number in range(count + 1)]
        return [self.period(start, end) for start, end in pairwise(bounds)]

    def table(self, row_seconds: float) -> str:
        """Return a row for each period, with the state at its end. The decisions of the period follow its row."""
        lines = []
        decision = ""
        for period in self.periods(self.began, row_seconds):
            so_far = [each for each in self.samples if each.at - self.began < period.until_seconds]
            last = so_far[-1] if so_far else self.samples[0]
            state = f"{last.ready_pods:2} of {last.pods:2} pods ready, {last.status}, {last.diagnosis}"
            lines.append(f"{period}; {state}, ObjectivesMet {last.objectives_met}")
            for sample in so_far:
                age_seconds = sample.at - self.began
                if age_seconds >= period.since_seconds and sample.decision != decision:
                    decision = sample.decision
                    lines.append(f"    at {age_seconds:.0f} s, {decision}")
        return "\n".join(lines)

    def period(self, since: float, until: float) -> Period:
        """Return the runs that were sent between two times."""
        stats = summarize(self.runs, since=since, until=until)
        failed = stats.finished - stats.counts["ok"]
        return Period(since - self.began, until - self.began, stats.finished, failed, stats.latency_seconds.p95)


def follow(cluster: KindCluster, namespace: str, name: str, *, until: float) -> list[Sample]:
    """Sample a Deployment and the AgentDeployment of the same name until a time."""
    samples = []
    while time.time() < until:
        samples.append(_sample(cluster, namespace, name))
        time.sleep(SAMPLE_SECONDS)
    return samples


def _sample(cluster: KindCluster, namespace: str, name: str) -> Sample:
    at = time.time()
    deployment = cluster.deployment(namespace, name)
    status = cluster.agent_deployment(namespace, name).get("status", {})
    conditions = {each["type"]: each for each in status.get("conditions", ())}
    decision = status.get("lastDecision")
    return Sample(
        at=at,
        pods=deployment["spec"]["replicas"],
        ready_pods=deployment["status"].get("readyReplicas", 0),
        status=conditions.get("Ready", {}).get("reason", "no status"),
        diagnosis=status.get("diagnosis", "no diagnosis"),
        objectives_met=conditions.get("ObjectivesMet", {}).get("status", "Unknown"),
        decision=f"{decision['reason']}: {decision['summary']}" if decision else "",
    )
