"""Four FastAPI services without a gate, each with a weakness that its concurrency does not show.

Their manifests are examples/fastapi-instrumentator.yaml. The clients and cAdvisor judge the objectives too, so the
scenario does not depend on the operator's own report.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import yaml

from e2e.support.steps import condition, restarts, wait_pods
from harness.kind import operator, workload
from harness.kind.cluster import NAME_LABEL
from harness.kind.images import ROOT
from harness.kind.load import PodLoad
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

    from harness.kind.cluster import KindCluster

MEET_SECONDS = 900.0
"""The time from the first run until an objective must be met."""
LIMIT_BYTES, MEMORY_PERCENT = 2**29, 22
"""The target is low, so that a pod can miss it clearly without being OOMKilled."""


@dataclass(frozen=True)
class Pace:
    """The speed and size of the scenario."""

    run_seconds: float
    window_seconds: int
    pods: int
    """The initial pods of a service. Its load is in proportion."""
    spec: dict[str, Any]


SHORT = Pace(
    run_seconds=1.0,
    window_seconds=60,
    pods=1,
    spec={
        # With the example's target of 30 s, the half of the requests that takes less than a second would be no runs.
        "objectives": {"latency": {"targetMilliseconds": 15_000}},
        "signals": {"windowSeconds": 60},
        "tuning": {"intervalSeconds": 5},
    },
)
DEFAULT = Pace(10.0, 120, 2, {})


class Service:
    """One service under load."""

    def __init__(self, cluster: KindCluster, namespace: str, name: str, pace: Pace, stack: ExitStack) -> None:
        self.cluster, self.namespace, self.name, self.pace, self._stack = cluster, namespace, name, pace, stack
        self.reasons: set[str] = set()
        self.replicas, self.missed = 0, ""

    def start(
        self, pods: int, runs: float, objectives: dict[str, Any], *, is_held: bool = False, **variables: float
    ) -> None:
        """Start at least `pods` pods, and a load that needs `runs` concurrent runs. Both grow with the pace's size."""
        pods *= self.pace.pods
        variables = {"RUN_SECONDS": self.pace.run_seconds} | variables
        example = (ROOT / "examples/fastapi-instrumentator.yaml").read_text()
        agd, service = yaml.safe_load_all(example.replace("name: support", f"name: {self.name}"))
        own = {
            "objectives": objectives,
            "tuning": {"replicas": {"min": pods, "max": pods if is_held else 10 * self.pace.pods}},
        }
        agd["spec"] = operator.merged(operator.merged(agd["spec"], self.pace.spec), own)
        (container,) = agd["spec"]["template"]["spec"]["containers"]
        container["env"] = [{"name": name, "value": str(value)} for name, value in variables.items()]
        container["resources"] = {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": str(LIMIT_BYTES)}}
        container["readinessProbe"] |= {"periodSeconds": 5, "timeoutSeconds": 5, "failureThreshold": 12}
        self.cluster.apply(workload.in_namespace(self.namespace, agd, service))
        wait_pods(self.cluster, self.namespace, f"{NAME_LABEL}={self.name}", pods)
        load = PodLoad(
            self.cluster,
            self.namespace,
            self.name,
            rate_per_second=runs * self.pace.pods / variables["RUN_SECONDS"],
            max_duration_seconds=3600,
            name=f"clients-of-{self.name}",
        )
        self._load = self._stack.enter_context(load)
        self._began = time.monotonic()

    @property
    def age_seconds(self) -> float:
        return time.monotonic() - self._began

    def set_rate(self, per_second: float) -> None:
        self._load.set_rate(per_second * self.pace.pods)

    def patch(self, spec: dict[str, Any]) -> None:
        patch = f"--patch={json.dumps({'spec': spec})}"
        self.cluster.kubectl("patch", f"--namespace={self.namespace}", "agd", self.name, "--type=merge", patch)

    def wait(self, what: str, holds: Callable[[], bool], seconds: float = MEET_SECONDS) -> None:
        """Follow the status until something holds, and print its changes."""

        def look() -> bool:
            status = self.cluster.agent_deployment(self.namespace, self.name).get("status", {})
            self.reasons |= {each["reason"] for each in status.get("records", ())}
            now = status.get("replicas", 0), status.get("missedObjectives", "")
            if now != (self.replicas, self.missed):
                self.replicas, self.missed = now
                print(f"{self.name} at {self.age_seconds:.0f} s: {self.replicas} pods, missed: {self.missed or 'none'}")
            return holds()

        wait_until(look, seconds, f"{self.name}: {what}", every_seconds=3.0)
        print(f"{self.name} at {self.age_seconds:.0f} s: {what}")

    def comes_to_meet(self, objective: str, reason: str, is_met: Callable[[], bool]) -> None:
        """Wait until the operator has reported a miss and added pods for it, and the objective is met."""

        def is_cured() -> bool:
            reported = condition(self.cluster, self.namespace, self.name, "ObjectivesMet")
            return reason in self.reasons and reported.get("status") == "True" and is_met()

        self.wait(f"a miss of {objective}", lambda: objective in self.missed)
        self.wait(f"{objective} met through {reason}", is_cured, MEET_SECONDS - self.age_seconds)
        assert self.replicas < 10 * self.pace.pods, "fewer pods than the maximum suffice"
        assert restarts(self.cluster, self.namespace, self.name) == 0

    def recent_runs(self) -> dict[str, Any]:
        """Return the clients' statistics for one window. It ends a while ago, so that its slow runs have ended too."""
        until = time.time() - 5 * self.pace.run_seconds
        return self._load.stats(since=until - self.pace.window_seconds, until=until)

    def error_ratio(self) -> float:
        runs = self.recent_runs()
        return 1 - runs["counts"]["ok"] / max(runs["finished"], 1)


def slow(service: Service) -> None:
    """A pod serves one run at a time. Both targets are bucket boundaries.

    The stricter target is below the run time, so that it is clearly missed however many pods met the first one.
    """
    seconds = service.pace.run_seconds
    objectives = {"latency": {"targetMilliseconds": round(3000 * seconds)}}
    service.start(2, 1.6, objectives, POOL_SIZE=1, RUN_SECONDS=0.8 * seconds)
    service.comes_to_meet(
        "latency", "LatencyObjective", lambda: 0 < (service.recent_runs()["latency_seconds"]["p95"] or 0) <= 3 * seconds
    )
    before = service.replicas
    service.patch({"objectives": {"latency": {"targetMilliseconds": round(500 * seconds)}}})
    service.wait("more pods for a stricter target", lambda: service.replicas > before and "latency" in service.missed)


def failing(service: Service) -> None:
    """About an eighth of the runs time out while they wait for a small pool."""
    service.start(1, 3.0, {}, POOL_SIZE=3, POOL_TIMEOUT_SECONDS=service.pace.run_seconds)
    service.comes_to_meet("errorRate", "ErrorObjective", lambda: service.error_ratio() <= 0.01)


def hungry(service: Service) -> None:
    """Seven runs fit below the memory target, and a pod has nine on average. Concurrency alone would need two pods.

    The load is light at first, because only a load that varies tells the memory of runs from a heap. The replicas are
    then held for three minutes. Otherwise the operator can add pods in time to prevent the miss, and after so few
    scrapes its estimate of a run can be twice too high.
    """
    seconds = max(service.pace.run_seconds, 4.0)  # More frequent allocations would cost much CPU time.
    objectives = {"memory": {"targetPercent": MEMORY_PERCENT}}
    service.start(1, 2.0, objectives, is_held=True, RUN_BYTES=10 * 2**20, RUN_SECONDS=seconds)
    service.wait("a light load", lambda: service.age_seconds > 150)
    service.set_rate(9.0 / seconds)
    service.wait("a miss with too few pods", lambda: service.age_seconds > 330 and "memory" in service.missed)
    service.patch({"tuning": {"replicas": {"max": 10 * service.pace.pods}}})
    pods = f'namespace="{service.namespace}",pod=~"{service.name}-.*",container="agent"'
    fullest = f"max(container_memory_working_set_bytes{{{pods}}})"
    query = f"quantile_over_time(0.8, {fullest}[{service.pace.window_seconds}s:5s])"
    target = LIMIT_BYTES * MEMORY_PERCENT / 100
    service.comes_to_meet("memory", "MemoryLimited", lambda: 0 < (service.cluster.value(query) or 0) <= target)


def faulty(service: Service) -> None:
    """Every fifth run fails at any load. The service has twice the pods that its stated capacity needs."""
    needed = service.pace.pods
    service.start(2, 2.0, {}, FAIL_EVERY=5)
    service.wait("a trial of more pods", lambda: "ErrorObjective" in service.reasons and service.replicas > 2 * needed)
    service.patch({"tuning": {"replicas": {"min": needed}, "workers": {"initial": 8}}})
    service.wait("all extra pods returned", lambda: service.replicas == needed and "errorRate" in service.missed)
    assert service.error_ratio() > 0.1
    assert condition(service.cluster, service.namespace, service.name, "ObjectivesMet")["status"] == "False"


def play(cluster: KindCluster, namespace: str, pace: Pace) -> None:
    """Run the four services concurrently, and report every one that fails."""

    def run(story: Callable[[Service], None]) -> None:
        with ExitStack() as stack:
            story(Service(cluster, namespace, story.__name__, pace, stack))
        cluster.kubectl("delete", f"--namespace={namespace}", "agd", story.__name__, "--wait=false")

    with ThreadPoolExecutor(4) as pool:
        futures = [pool.submit(run, story) for story in (slow, failing, hungry, faulty)]
    if errors := [error for each in futures if (error := each.exception())]:
        raise BaseExceptionGroup("some services failed", errors)
