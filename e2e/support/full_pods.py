"""Services without a gate whose metrics do not show that a pod is full, and an asynchronous one for comparison.

An exporter's timer starts when a thread or the event loop takes a request, so it misses the wait before that. Each
service is an existing Deployment that the operator adopts under load, once with spare pods and once with one pod. Only
the clients judge the objectives.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import yaml

from e2e.support import history
from e2e.support.steps import wait_pods
from harness.kind import agents, operator, workload
from harness.kind.images import ROOT
from harness.kind.load import PodLoad

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

FLASK = "flask"
"""The name of the Flask agent's image. The cluster does not have it by default."""
FLASK_OVERRIDES = {
    "requests": {"metric": "flask_http_request_total", "kind": "Counter", "matchers": {"method": "POST"}},
    "failedRequests": {
        "metric": "flask_http_request_total",
        "kind": "Counter",
        "matchers": {"method": "POST", "status": "~5..|408|429|499"},
    },
    "duration": {"metric": "flask_http_request_duration_seconds", "kind": "Histogram", "matchers": {"method": "POST"}},
    "latency": {
        "metric": "flask_http_request_duration_seconds",
        "kind": "Histogram",
        "matchers": {"method": "POST", "status": "~2.."},
    },
}
"""The mapping of prometheus-flask-exporter."""
CPU_REQUEST = "5m"
"""A pod uses about 3m. This scenario has many pods, and shares about 850m of a node with two cores with others."""
ERROR_PERCENT = 1
"""The error objective, as a percentage of the runs."""


@dataclass(frozen=True)
class Demand:
    """The load of a service. One pod with threads or a blocking call cannot serve it."""

    run_seconds: float
    rate_per_second: float
    many_pods: int
    """More pods than the load needs."""


@dataclass(frozen=True)
class Pace:
    """The speed and size of the scenario."""

    blocking: Demand
    threads: Demand
    asynchronous: Demand
    target_seconds: int
    """The latency objective for the 95th percentile."""
    timeout_seconds: int
    """The time after which a client gives up."""
    meet_seconds: int
    """The time from the adoption until a service that starts with too few pods must meet its objectives."""
    keep_seconds: int
    """The time for which the scenario then continues."""
    period_seconds: int
    """The runs of each period of this length must meet the objectives."""
    max_pods: int
    spec: dict[str, Any]
    omitted: tuple[str, ...] = ()
    """The services that do not run. The pods of all six would starve the concurrent scenarios on two cores."""


SHORT = Pace(
    blocking=Demand(run_seconds=1.0, rate_per_second=1.5, many_pods=6),
    threads=Demand(run_seconds=4.0, rate_per_second=2.0, many_pods=7),
    asynchronous=Demand(run_seconds=2.0, rate_per_second=0.4, many_pods=6),
    target_seconds=15,
    timeout_seconds=30,
    meet_seconds=360,
    keep_seconds=120,
    period_seconds=120,
    max_pods=16,
    spec={"signals": {"windowSeconds": 60}, "tuning": {"intervalSeconds": 5}},
    omitted=("blocking-one", "threads-many", "async-one"),
)
DEFAULT = Pace(
    blocking=Demand(run_seconds=2.0, rate_per_second=1.5, many_pods=10),
    threads=Demand(run_seconds=10.0, rate_per_second=1.2, many_pods=10),
    # Without a gauge, 8 pods shrink only after chance has filled one. In simulation, half lose a quarter in this time.
    asynchronous=Demand(run_seconds=10.0, rate_per_second=2.0, many_pods=14),
    target_seconds=30,
    timeout_seconds=60,
    meet_seconds=900,
    keep_seconds=600,
    period_seconds=300,
    max_pods=20,
    spec={},
)


@dataclass(frozen=True)
class Service:
    """A service, and the number of pods with which it starts."""

    name: str
    demand: Demand
    pods: int
    container: dict[str, Any]
    """The fields in which its container differs from the example."""
    overrides: dict[str, Any] | None = None
    """Its mapping, if that differs from the example."""
    starts_overloaded: bool = False
    must_shrink: bool = False


def services(pace: Pace) -> list[Service]:
    def variables(demand: Demand, **others: str) -> list[dict[str, str]]:
        values = {"RUN_SECONDS": str(demand.run_seconds)} | others
        return [{"name": name, "value": value} for name, value in values.items()]

    blocking = {"env": variables(pace.blocking, IS_BLOCKING="true")}
    threads = {"env": variables(pace.threads), "image": agents.image(FLASK), "command": []}
    asynchronous = {"env": variables(pace.asynchronous)}
    every_service = [
        Service("blocking-many", pace.blocking, pace.blocking.many_pods, blocking),
        Service("blocking-one", pace.blocking, 1, blocking, starts_overloaded=True),
        Service("threads-many", pace.threads, pace.threads.many_pods, threads, FLASK_OVERRIDES),
        Service("threads-one", pace.threads, 1, threads, FLASK_OVERRIDES, starts_overloaded=True),
        Service("async-many", pace.asynchronous, pace.asynchronous.many_pods, asynchronous, must_shrink=True),
        Service("async-one", pace.asynchronous, 1, asynchronous),
    ]
    return [service for service in every_service if service.name not in pace.omitted]


def example_spec() -> dict[str, Any]:
    """Return the spec of the manual's example. Its readiness probe has the default thresholds of Kubernetes."""
    agent_deployment, _ = yaml.safe_load_all((ROOT / "examples/fastapi-instrumentator.yaml").read_text())
    return agent_deployment["spec"]


def deployment(service: Service) -> dict[str, Any]:
    labels = {"app": service.name}
    pod = example_spec()["template"]["spec"]
    (container,) = pod["containers"]
    container |= service.container
    container["resources"]["requests"] = {"cpu": CPU_REQUEST, "memory": "64Mi"}
    template = {"metadata": {"labels": labels, "annotations": {"prometheus.io/scrape": "true"}}, "spec": pod}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": service.name},
        "spec": {"replicas": service.pods, "selector": {"matchLabels": labels}, "template": template},
    }


def load_balancer(service: Service) -> dict[str, Any]:
    manifest = workload.service(service.name, {"app": service.name})
    manifest["spec"]["ports"][0]["targetPort"] = "http"
    return manifest


def agent_deployment(service: Service, pace: Pace) -> dict[str, Any]:
    spec = example_spec()
    del spec["template"]
    if service.overrides:
        spec["signals"] = {"overrides": service.overrides}
    own = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": service.name},
        "objectives": {
            "latency": {"quantile": "0.95", "targetMilliseconds": 1000 * pace.target_seconds},
            "errorRate": {"targetPercent": ERROR_PERCENT},
        },
        "tuning": {"replicas": {"min": 1, "max": pace.max_pods}},
    }
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": service.name},
        "spec": operator.merged(operator.merged(spec, pace.spec), own),
    }


def start(cluster: KindCluster, namespace: str, every_service: list[Service]) -> None:
    """Start the pods of all services before any load, because so many starting pods slow down the running ones."""
    for service in every_service:
        cluster.apply(workload.in_namespace(namespace, deployment(service), load_balancer(service)))
    for service in every_service:
        wait_pods(cluster, namespace, f"app={service.name}", service.pods)


def adopt_under_load(cluster: KindCluster, namespace: str, service: Service, pace: Pace) -> history.History:
    """Start the clients of a service, let the operator adopt it, and record what happens."""
    load = PodLoad(
        cluster,
        namespace,
        service.name,
        rate_per_second=service.demand.rate_per_second,
        max_duration_seconds=3600,
        timeout_seconds=pace.timeout_seconds,
        name=f"clients-of-{service.name}",
    )
    with load:
        cluster.apply(workload.in_namespace(namespace, agent_deployment(service, pace)))
        began = time.time()
        ends = began + pace.meet_seconds + pace.keep_seconds
        # Every run that was sent before the end needs time to finish or to time out.
        samples = history.follow(cluster, namespace, service.name, until=ends + pace.timeout_seconds)
        return history.History(began, ends, samples, load.records(since=began, until=ends))


def faults(service: Service, pace: Pace, seen: history.History) -> list[str]:
    """Return everything that the operator did wrong."""
    found = []

    first_scale_in = seen.first_scale_in()
    safe_since = first_scale_in if service.starts_overloaded else seen.began
    failed = [run for run in seen.runs if run.status != "ok" and run.finished_at >= safe_since]
    if failed:
        found.append(f"{len(failed)} runs failed after {safe_since - seen.began:.0f} s, when it had enough pods")

    met_since = min(safe_since, seen.began + pace.meet_seconds)
    for period in seen.periods(met_since, pace.period_seconds):
        is_slow = period.p95_seconds is None or period.p95_seconds > pace.target_seconds
        is_failing = 100 * period.failed > ERROR_PERCENT * period.runs
        if is_slow or is_failing:
            found.append(f"it missed an objective in {period}")

    last_pods = seen.samples[-1].pods
    if last_pods >= pace.max_pods:
        found.append(f"it ended at its maximum of {pace.max_pods} pods")
    fewest_pods = min(sample.pods for sample in seen.samples if sample.pods)
    if service.must_shrink and fewest_pods > 0.75 * service.pods:
        found.append(f"it kept {fewest_pods} of its {service.pods} pods")

    return found


def play(cluster: KindCluster, namespace: str, pace: Pace) -> None:
    """Run the services concurrently, print their timelines, and report every one that fails."""

    def run(service: Service) -> None:
        seen = adopt_under_load(cluster, namespace, service, pace)
        timeline = seen.table(row_seconds=pace.period_seconds / 4)
        print(f"\n{service.name}\n{timeline}")
        if found := faults(service, pace, seen):
            # With the timeline, because pytest attributes the output of concurrent scenarios to any of them.
            raise AssertionError("\n".join([f"{service.name}:", *found, timeline]))

    every_service = services(pace)
    start(cluster, namespace, every_service)
    with ThreadPoolExecutor(len(every_service)) as pool:
        futures = [pool.submit(run, service) for service in every_service]
    if errors := [error for each in futures if (error := each.exception())]:
        raise BaseExceptionGroup("some services failed", errors)
