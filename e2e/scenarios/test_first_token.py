"""A streaming agent without a gate meets an objective for the time to its first token, with default settings.

A pod has 4 slots and a run takes 20 s, so only a service with many free slots starts nearly every run at once. At this
low rate, the operator has few runs from which to judge the pods that it adds.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from e2e.support import history, shapes
from e2e.support.steps import wait_pods
from harness.kind import operator, workload
from harness.load_generator import summarize

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

SERVICE = shapes.Service("post-stream", is_gated=False)
RATE_PER_SECOND = 0.4
FIRST_PODS = 3
MAX_PODS = 12
TARGET_SECONDS = 2
MEET_SECONDS = 900
KEEP_SECONDS = 300
SPEC = {
    "objectives": {"latency": {"targetMilliseconds": 1000 * TARGET_SECONDS}},
    "signals": {"overrides": {"latency": {"metric": "first_token_seconds", "kind": "Histogram"}}},
}


def play(cluster: KindCluster, namespace: str) -> None:
    # The provider's stream has ten events.
    provider = workload.upstream(answer_seconds=0.5, token_seconds=1.95)
    deployment, load_balancer = shapes.manifests(SERVICE)
    deployment["spec"]["replicas"] = FIRST_PODS
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    container["env"].append({"name": "TIMES_FIRST_TOKEN", "value": "true"})
    cluster.apply(workload.in_namespace(namespace, *provider, deployment, load_balancer))
    wait_pods(cluster, namespace, f"app={SERVICE.name}", FIRST_PODS)
    agent_deployment = shapes.agent_deployment(SERVICE, MAX_PODS)
    agent_deployment["spec"] = operator.merged(agent_deployment["spec"], SPEC)

    with shapes.clients(cluster, namespace, SERVICE, RATE_PER_SECOND) as load:
        cluster.apply(workload.in_namespace(namespace, agent_deployment))
        began = time.time()
        ends = began + MEET_SECONDS + KEEP_SECONDS
        samples = history.follow(cluster, namespace, SERVICE.name, until=ends + shapes.TIMEOUT_SECONDS)
        seen = history.History(began, ends, samples, load.records(since=began, until=ends))

    first = summarize(seen.runs, since=began, until=began + KEEP_SECONDS)
    last = summarize(seen.runs, since=began + MEET_SECONDS, until=ends)
    print(
        f"\n{seen.table(shapes.ROW_SECONDS)}\nfirst token: {first.queue_wait_seconds}, then {last.queue_wait_seconds}"
    )
    assert first.queue_wait_seconds.p95 > TARGET_SECONDS >= last.queue_wait_seconds.p95
    assert last.counts["ok"] == last.finished
    assert samples[-1].pods < MAX_PODS


def test_the_first_token_meets_its_objective_within_15_minutes(cluster: KindCluster, namespace: str) -> None:
    with cluster.scrape_interval(15):
        operator.install(cluster, fast=False)
        play(cluster, namespace)
