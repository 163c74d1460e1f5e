"""An unmodified agent on the OpenAI SDK gets the hits of a repeated job, and loses no run in three waves of 502s.

The scenario has its own suite, `make e2e SUITE=tuning`, because the waves take minutes.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from e2e.support.command_line import agentscaler
from e2e.support.gated import METRICS_PORT, Gated, manifests, under_load, with_agent
from e2e.support.steps import change
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side, with_agents
from harness.kind import agents, workload

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

NAME = "openai-node"
KEYS, CACHE_BYTES = 12, 16_384
"""The initial cache stores about five embeddings, so the job evicts each one before it needs it again."""
WAVES, WAVE_SECONDS, GAP_SECONDS = 3, 50, 70


def documents(image: str) -> list[dict[str, Any]]:
    """Return a service with the default breaker. It begins with one pod, because each pod has its own cache."""
    service, agd = with_agent(manifests(NAME), NAME, image)
    agd["spec"]["gate"] = {"providers": ["openai"], "cache": {}}
    agd["spec"]["tuning"] = {"replicas": {"max": 1}, "cache": {"min": CACHE_BYTES, "initial": CACHE_BYTES}}
    return [service, agd]


def job_hits(cluster: KindCluster, namespace: str, service: Gated) -> float:
    """Have the agent embed each key, and return the cache hits."""
    (pod,) = service.ready()

    def run(key: int) -> None:
        body = {"key": f"topic {key}"}
        cluster.http(namespace, f"services/{NAME}:http", "run", method="POST", body=body).raise_for_status()

    before = cluster.metric(namespace, pod, "agent_cache_hits_total", METRICS_PORT)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(run, range(KEYS)))
    return cluster.metric(namespace, pod, "agent_cache_hits_total", METRICS_PORT) - before


@with_agents(NAME)
@long_side_by_side
def test_a_repeated_job_gets_its_hits_and_waves_of_502_fail_no_run(cluster: KindCluster, namespace: str) -> None:
    history = ("history", NAME, f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}")

    def summaries(setting: str) -> list[str]:
        entries = json.loads(agentscaler(*history, "--output=json"))
        return [each["summary"] for each in entries if each["moved_from"].get(setting)]

    with under_load(cluster, namespace, documents(agents.image(NAME))) as (service,):
        wait(lambda: job_hits(cluster, namespace, service) == KEYS, "a job with only hits")
        assert "the cache grows because it is evicting entries" in summaries("cache")[-1]

        change(cluster, namespace, NAME, {"tuning": {"replicas": {"max": 4}}})
        began = time.time()
        for _ in range(WAVES):
            workload.set_mode(cluster, namespace, "bad_gateway")
            time.sleep(WAVE_SECONDS)
            workload.set_mode(cluster, namespace, "healthy")
            time.sleep(GAP_SECONDS)
        counts, failed_calls = (
            service.load.stats(since=began)["counts"],
            workload.upstream_stats(cluster, namespace)["failed"],
        )
        print(
            f"runs {counts}, {failed_calls} failed calls, replicas {service.seen.replicas_between(began, time.time())}"
        )
        print(agentscaler(*history))
        assert service.faults() == {}
        assert min(counts["ok"], failed_calls) > 10 * WAVES
        assert summaries("circuitBreaker") == []
        assert service.seen.written[-1].settings["circuitBreaker"]["failureRateThresholdPercent"] == 20
