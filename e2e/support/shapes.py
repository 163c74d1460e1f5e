"""One FastAPI agent whose runs are POST streams, GET streams, WebSockets or jobs, each with and without a gate.

Each service is an existing Deployment with enough pods, which the operator adopts with a minimum of 1. Then its load
doubles. If `kubectl get agd` says that the operator cannot see the work, the scenario does what the message says, and
nothing more. Only the clients judge the objectives.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import yaml

from e2e.support import history
from e2e.support.command_line import agentscaler
from e2e.support.gated import SMALL_GATE
from e2e.support.steps import condition, wait_pods
from e2e.support.targets import wait
from harness.kind import operator, workload
from harness.kind.images import ROOT
from harness.kind.load import PodLoad

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster
    from harness.load_clients import Shape

NOT_VISIBLE = "WorkNotVisible"
"""The diagnosis of a service whose work the operator cannot see."""
THREADS = 4
"""The number of runs that one pod of the agent works on at once."""
RUN_SECONDS = 10.0
TARGET_SECONDS = 30
"""The latency objective for the 95th percentile."""
TIMEOUT_SECONDS = 60
"""The time after which a client gives up."""
UTILIZATION = 0.625
"""The share of the first pods' threads that the first load keeps busy. Twice that load is a quarter too much."""
ROW_SECONDS = 60
"""The time that one row of a timeline covers."""


@dataclass(frozen=True)
class Service:
    """The agent, the shape in which its clients use it, and whether it starts with a gate."""

    shape: Shape
    is_gated: bool

    @property
    def name(self) -> str:
        return f"{self.shape}-gated" if self.is_gated else self.shape

    @property
    def is_visible(self) -> bool:
        """Whether the operator must scale it without help. The exporter times no WebSocket, and nothing times a job."""
        return self.shape in ("post-stream", "get-stream") or (self.shape == "websocket" and self.is_gated)


@dataclass(frozen=True)
class Pace:
    """The speed and size of the scenario."""

    services: tuple[Service, ...]
    first_pods: int
    max_pods: int
    steady_seconds: int
    """The duration of the first load. An operator that sees no load would remove pods in that time."""
    notice_seconds: int
    """The time from the doubling until the scenario looks at the diagnosis."""
    meet_seconds: int
    """The time from the doubling until the service must meet its objective again."""
    keep_seconds: int
    """The time for which it must then keep the objective."""

    @property
    def first_rate_per_second(self) -> float:
        return UTILIZATION * self.first_pods * THREADS / RUN_SECONDS


def default_pace(*shapes: Shape) -> Pace:
    """Return the pace for default settings, with and without a gate. Two cores can serve about two shapes at once."""
    return Pace(
        services=tuple(Service(shape, is_gated) for shape in shapes for is_gated in (False, True)),
        first_pods=3,
        max_pods=16,
        steady_seconds=360,
        notice_seconds=60,
        meet_seconds=660,
        keep_seconds=240,
    )


@dataclass(frozen=True)
class Outcome:
    """What happened to a service."""

    seen: history.History
    doubled: float
    advice: str
    """The message that the scenario followed, or an empty string if the operator could see the work."""


def manifests(service: Service) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the Deployment and the Service of the tutorials, with this agent's name and command."""
    text = (ROOT / "examples/tutorial/support.yaml").read_text()
    deployment, load_balancer = yaml.safe_load_all(
        text.replace("support:app", "shapes:app").replace(": support", f": {service.name}")
    )
    template = deployment["spec"]["template"]
    template["metadata"]["annotations"] = {"prometheus.io/scrape": "true"}
    (container,) = template["spec"]["containers"]
    container["resources"]["requests"] = {"cpu": "5m", "memory": "64Mi"}  # so that all services fit on one small node
    return deployment, load_balancer


def agent_deployment(service: Service, max_pods: int, more: dict[str, Any] | None = None) -> dict[str, Any]:
    """Return the README's example with stated bounds. Its gate has a shared queue and no providers."""
    spec: dict[str, Any] = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": service.name},
        "objectives": {"latency": {"quantile": "0.95", "targetMilliseconds": 1000 * TARGET_SECONDS}},
        "tuning": {"replicas": {"min": 1, "max": max_pods}},
    }
    if service.is_gated:
        spec["gate"] = {"shareQueue": True, **SMALL_GATE}
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": service.name},
        "spec": operator.merged(more or {}, spec),
    }


def remedy(service: Service, message: str) -> dict[str, Any]:
    """Return the fields that the owner of the service adds to its spec. It has only those that the message names."""
    assert "gate" in message, f"{service.name}: the message names no remedy that needs no code: {message}"
    spec: dict[str, Any] = {"gate": SMALL_GATE}
    if service.shape == "job" and "providers" in message:
        spec["gate"] = {"providers": ["openai"], **SMALL_GATE}
    if "workers.initial" in message:
        spec["tuning"] = {"workers": {"initial": THREADS}}
    return spec


def with_gate(cluster: KindCluster, namespace: str, service: Service, agd: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the manifests of a service as `agentscaler inject` writes them, which is without replicas."""
    file = cluster.directory / f"{namespace}-{service.name}.json"
    file.write_text(json.dumps(agd))
    options = (f"--agent-deployment={file}", f"--image={cluster.images.operator}")
    return list(yaml.safe_load_all(agentscaler("inject", *options, text=yaml.safe_dump_all(manifests(service)))))


def start(cluster: KindCluster, namespace: str, pods: dict[Service, int]) -> None:
    """Start the pods of all services before any load, because so many starting pods slow down the running ones."""
    # The provider's stream has ten events, and the agent stays until it ends.
    provider, its_service = workload.upstream(answer_seconds=0.1 * RUN_SECONDS, token_seconds=0.09 * RUN_SECONDS)
    # Every run depends on this pod, so starting pods must not starve it.
    provider["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "40m"
    cluster.apply(workload.in_namespace(namespace, provider, its_service))
    for service, count in pods.items():
        agd = agent_deployment(service, count)
        deployment, load_balancer = (
            with_gate(cluster, namespace, service, agd) if service.is_gated else manifests(service)
        )
        deployment["spec"]["replicas"] = count
        cluster.apply(workload.in_namespace(namespace, deployment, load_balancer))
    for service, count in pods.items():
        wait_pods(cluster, namespace, f"app={service.name}", count)


def clients(cluster: KindCluster, namespace: str, service: Service, rate_per_second: float) -> PodLoad:
    """Return the clients that use a service in its shape."""
    return PodLoad(
        cluster,
        namespace,
        service.name,
        rate_per_second=rate_per_second,
        max_duration_seconds=3600,
        timeout_seconds=TIMEOUT_SECONDS,
        shape=service.shape,
        name=f"clients-of-{service.name}",
    )


def is_shown_as_not_visible(cluster: KindCluster, namespace: str, service: Service) -> bool:
    """Return whether `kubectl get agd` says that the operator cannot see the work."""
    return NOT_VISIBLE in cluster.kubectl("get", f"--namespace={namespace}", "agd", service.name).stdout.split()


def follow_advice(cluster: KindCluster, namespace: str, service: Service, pace: Pace) -> str:
    """If the operator says that it cannot see the work, take the steps of the gate's tutorial. Return its message."""
    if not is_shown_as_not_visible(cluster, namespace, service):
        return ""
    message: str = condition(cluster, namespace, service.name, "ObjectivesMet")["message"]
    agd = agent_deployment(service, pace.max_pods)
    agd["spec"] = operator.merged(agd["spec"], remedy(service, message))
    where = (f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}")
    agentscaler("handover", f"--deployment={service.name}", *where)
    cluster.apply(workload.in_namespace(namespace, agd, *with_gate(cluster, namespace, service, agd)))
    return message


def adopt_and_double(cluster: KindCluster, namespace: str, service: Service, pace: Pace) -> Outcome:
    """Start the clients of a service, let the operator adopt it, double the load, and record what happens."""
    load = clients(cluster, namespace, service, pace.first_rate_per_second)
    with load:
        cluster.apply(workload.in_namespace(namespace, agent_deployment(service, pace.max_pods)))
        began = time.time()
        samples = history.follow(cluster, namespace, service.name, until=began + pace.steady_seconds)

        doubled = time.time()
        load.set_rate(2 * pace.first_rate_per_second)
        samples += history.follow(cluster, namespace, service.name, until=doubled + pace.notice_seconds)
        advice = follow_advice(cluster, namespace, service, pace)

        ends = doubled + pace.meet_seconds + pace.keep_seconds
        samples += history.follow(cluster, namespace, service.name, until=ends)
        load.set_rate(0)
        wait(lambda: load.stats()["in_flight"] == 0, "the end of every run")
        return Outcome(history.History(began, ends, samples, load.records(since=began, until=ends)), doubled, advice)


def faults_at_the_clients(pace: Pace, outcome: Outcome) -> list[str]:
    """Return the harm that the clients saw. Runs may fail only from the doubling until the service has enough pods."""
    seen, found = outcome.seen, []

    failed = [run for run in seen.runs if run.status != "ok"]
    scale_in = seen.first_scale_in(since=outcome.doubled)
    if harmed := [run for run in failed if run.finished_at >= scale_in]:
        found.append(f"{len(harmed)} runs failed after the scale-in at {scale_in - seen.began:.0f} s")

    # A later run can still be open when the scenario replaces the pods, which loses the jobs of a pod without a gate.
    steady = seen.period(seen.began, min(outcome.doubled, outcome.doubled + pace.notice_seconds - TARGET_SECONDS))
    for period in (steady, seen.period(outcome.doubled + pace.meet_seconds, seen.ended)):
        is_slow = period.p95_seconds is None or period.p95_seconds > TARGET_SECONDS
        if period.failed or is_slow:
            found.append(f"it missed an objective in {period}")

    return found


def faults_of_the_operator(service: Service, pace: Pace, outcome: Outcome) -> list[str]:
    """Return what is wrong with the pods and the status."""
    seen, found = outcome.seen, []

    if not pace.first_pods < seen.samples[-1].pods < pace.max_pods:
        found.append(f"it ended with {seen.samples[-1].pods} pods, from {pace.first_pods} of at most {pace.max_pods}")

    if service.is_visible and outcome.advice:
        found.append("it did not see the runs")
    if not service.is_visible:
        blind = [sample for sample in seen.samples if sample.at < outcome.doubled + pace.notice_seconds]
        if not outcome.advice:
            found.append(f"its diagnosis was {blind[-1].diagnosis}, although it cannot see the runs")
        if any(sample.objectives_met == "True" for sample in blind):
            found.append("it reported the objectives as met, although it cannot see the runs")
        if any(sample.pods < pace.first_pods for sample in blind):
            found.append("it removed a pod whose work it cannot see")

    return found


def play(cluster: KindCluster, namespace: str, pace: Pace) -> None:
    """Run the services concurrently, print their timelines, and report every one that fails."""

    def run(service: Service) -> None:
        outcome = adopt_and_double(cluster, namespace, service, pace)
        # The next shapes need the CPU.
        cluster.kubectl("delete", f"--namespace={namespace}", "agd,deployment", service.name, "--wait=false")
        doubling = f"the load doubled at {outcome.doubled - outcome.seen.began:.0f} s"
        timeline = f"{doubling}; advice: {outcome.advice or 'none'}\n{outcome.seen.table(ROW_SECONDS)}"
        print(f"\n{service.name}\n{timeline}")
        if found := faults_at_the_clients(pace, outcome) + faults_of_the_operator(service, pace, outcome):
            # With the timeline, because pytest attributes the output of concurrent scenarios to any of them.
            raise AssertionError("\n".join([f"{service.name}:", *found, timeline]))

    start(cluster, namespace, dict.fromkeys(pace.services, pace.first_pods))
    with ThreadPoolExecutor(len(pace.services)) as pool:
        futures = [pool.submit(run, service) for service in pace.services]
    if errors := [error for each in futures if (error := each.exception())]:
        raise BaseExceptionGroup("some services failed", errors)
