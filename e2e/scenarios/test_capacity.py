"""A gunicorn service with four sync workers and `gate: {}` is scaled for its throughput.

The gate can admit many more runs than gunicorn serves. The excess waits in gunicorn's backlog, where it counts as in
flight, so the operator has to measure the concurrency ceiling of a pod. All settings have their defaults and
Prometheus scrapes every 15 s, so the scenario takes 20 minutes and has its own suite: `make e2e SUITE=capacity`.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import fmean
from typing import TYPE_CHECKING, Any

from e2e.support.steps import other_than_ok, wait_ready
from harness.kind import agents, artifacts, operator, workload
from harness.kind.load import PodLoad
from harness.kind.stages import say
from harness.load_generator import summarize

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

SYNC_WORKERS = 4
RUN_SECONDS = 3.0
"""Mean run time of the agent."""
RATE = 3.5
"""Runs per second at full load. One pod completes 1.33, so three pods are the minimum."""
LIGHT_RATE = 0.7
LIGHT_SECONDS = {"cold": 0.0, "warm": 150.0}
"""How long each service has a light load at first. The operator never sees `cold` unsaturated before it acts."""
CLIENT_TIMEOUT_SECONDS = 30.0
SCRAPE_SECONDS = 15
SETTLE_SECONDS, TOTAL_SECONDS = 600.0, 1200.0
ROW_SECONDS = 30.0
MAX_MEAN_REPLICAS = 8
"""Keeping the default maximum of 10 replicas would avoid timeouts too, without measuring anything."""


@dataclass(frozen=True)
class Row:
    """The state of one service at one time, with the runs that ended since the previous row."""

    seconds: float
    replicas: int
    ready: int
    workers: int | None
    ceiling: int | None
    p95_seconds: float | None
    completed: int
    failed: int
    diagnosis: str

    def __str__(self) -> str:
        p95 = "-" if self.p95_seconds is None else f"{self.p95_seconds:.1f} s"
        return (
            f"{self.seconds / 60:4.1f} min  ready {self.ready:2}/{self.replicas:<2}  workers {self.workers or '-':>2}  "
            f"ceiling {self.ceiling or '-':>2}  p95 {p95:>6}  ok {self.completed:3}  failed {self.failed:3}  "
            f"{self.diagnosis}"
        )


def manifests(name: str, image: str) -> list[dict[str, Any]]:
    container = {
        "name": "agent",
        "image": image,
        "ports": [{"name": "http", "containerPort": agents.PORTS["gunicorn"]}],
        # An HTTP probe would queue behind the runs, because it needs a sync worker too.
        "readinessProbe": {"tcpSocket": {"port": "http"}},
        "resources": {"requests": {"cpu": "1m", "memory": "128Mi"}, "limits": {"memory": "512Mi"}},
        "securityContext": workload.HARDENED,
    }
    service = workload.service(name)
    service["spec"]["ports"][0]["targetPort"] = "http"
    resource = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": {"gate": {}, "template": {"spec": {"containers": [container]}}},
    }
    return [service, resource]


def sample(cluster: KindCluster, namespace: str, name: str, load: PodLoad, started_at: float) -> Row:
    now = time.time()
    status = cluster.agent_deployment(namespace, name)["status"]
    deployment = cluster.deployment(namespace, name)
    recent = load.records(since=now - ROW_SECONDS - 2 * CLIENT_TIMEOUT_SECONDS)
    ended = [each for each in recent if now - ROW_SECONDS <= each.finished_at < now]
    failed = sum(each.status != "ok" for each in ended)
    return Row(
        seconds=now - started_at,
        replicas=deployment["spec"]["replicas"],
        ready=deployment["status"].get("readyReplicas", 0),
        workers=status.get("settings", {}).get("workers"),
        ceiling=status.get("capacity", {}).get("concurrencyCeiling"),
        p95_seconds=summarize(ended).latency_seconds.p95,
        completed=len(ended) - failed,
        failed=failed,
        diagnosis=status.get("diagnosis", ""),
    )


def test_gunicorn_with_sync_workers_is_scaled_for_its_throughput(cluster: KindCluster, namespace: str) -> None:
    image = agents.build(cluster.engine, cluster.registry, "gunicorn")
    cluster.load_images(image)
    timelines: dict[str, list[Row]] = {name: [] for name in LIGHT_SECONDS}
    with ExitStack() as stack:
        stack.enter_context(cluster.scrape_interval(SCRAPE_SECONDS))
        operator.install(cluster, fast=False)
        for name in timelines:
            cluster.apply(workload.in_namespace(namespace, *manifests(name, image)))
        loads = {}
        for name in timelines:
            wait_ready(cluster, namespace, name, 1)
            load = PodLoad(
                cluster,
                namespace,
                name,
                rate_per_second=0,
                max_duration_seconds=2 * TOTAL_SECONDS,
                timeout_seconds=CLIENT_TIMEOUT_SECONDS,
                name=f"clients-of-{name}",
            )
            loads[name] = stack.enter_context(load)

        started_at = time.time()
        for step in range(round(TOTAL_SECONDS / ROW_SECONDS)):
            for name, load in loads.items():
                load.set_rate(LIGHT_RATE if step * ROW_SECONDS < LIGHT_SECONDS[name] else RATE)
            time.sleep(max(0.0, started_at + (step + 1) * ROW_SECONDS - time.time()))
            for name, load in loads.items():
                timelines[name].append(row := sample(cluster, namespace, name, load, started_at))
                say(f"{name} {row}")

        settled_at = started_at + SETTLE_SECONDS
        failures = {name: other_than_ok(load, since=settled_at) for name, load in loads.items()}
        stats = {name: load.stats(since=settled_at) for name, load in loads.items()}
        artifacts.collect(cluster, "capacity", [namespace, operator.NAMESPACE])

    mean_replicas = {
        name: fmean(row.replicas for row in rows if row.seconds >= SETTLE_SECONDS) for name, rows in timelines.items()
    }
    for name, found in stats.items():
        say(
            f"{name}, after the first {SETTLE_SECONDS / 60:g} minutes: {found['finished']} runs, "
            f"{sum(failures[name].values())} failed, p95 {found['latency_seconds']['p95']:.1f} s, "
            f"{mean_replicas[name]:.1f} replicas on average"
        )
    assert failures == {name: {} for name in timelines}
    for name, rows in timelines.items():
        assert stats[name]["counts"]["ok"] >= 0.9 * RATE * (TOTAL_SECONDS - SETTLE_SECONDS), name
        assert RATE * RUN_SECONDS / SYNC_WORKERS <= mean_replicas[name] <= MAX_MEAN_REPLICAS, name
        assert SYNC_WORKERS - 1 <= (rows[-1].ceiling or 0) <= 2 * SYNC_WORKERS, name
