"""The limits inside two runtimes: AIECS's threads for tools, and the heap of ASP.NET Core.

``make e2e SUITE=frameworks`` runs this module, and plain ``make e2e`` does not.
"""

from __future__ import annotations

import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import requests
import yaml

from agentscaler.sidecar.args import LISTEN_PORT
from e2e.support.steps import change, condition, other_than_ok, restarts, wait_pods, wait_ready
from e2e.support.together import long_side_by_side, side_by_side, with_agents
from harness.administrator import checked
from harness.kind import agents, workload
from harness.kind.images import ROOT
from harness.kind.load import PodLoad
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

DEFAULT_THREADS = max(4, os.cpu_count() or 1)
"""AIECS's threads for a tool without the settings file. A pod sees all CPUs of the machine."""
RUNS = 5 * DEFAULT_THREADS
"""The concurrent runs. By default, the fourth and the fifth call of each thread time out."""
RUN_TIMEOUT_SECONDS = 180
LIMIT_BYTES = 512 * 2**20
RUNS_PER_SECOND = 2.0
LEAK_BYTES_PER_RUN = int(LIMIT_BYTES * 0.04 / 60 / RUNS_PER_SECOND)
"""A pod leaks 4% of its limit per minute. Its memory grows by about 7%, because .NET's garbage grows with the heap.

The operator needs five windows of 60 s to see steady growth, so it would not find a much faster leak in time.
"""
DEFAULT_HEAP_PERCENT = "4B"
""".NET's default heap limit of 75%, in hexadecimal."""
HEAP_LIMIT_SECONDS = 1500
"""The leak fills the default heap after 19 minutes. The operator then needs two windows to see that runs fail."""
REPLACEMENT_SECONDS = 1200
"""The time within which a leaking pod must be gone."""
REPLACED = re.compile(r"pod (\S+) leaks memory and the other pods are ready")


def from_example(framework: str, agent: str, **variables: str) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Return the manifests of an example for an agent of this repository, and the AgentDeployment among them."""
    documents = list(yaml.safe_load_all((ROOT / "examples" / f"{framework}.yaml").read_text()))
    (deployment,) = (each for each in documents if each["kind"] == "AgentDeployment")
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    provider = {"OPENAI_API_KEY": "of-no-account", "OPENAI_BASE_URL": f"http://{workload.UPSTREAM}/v1"}
    env = {each["name"]: each["value"] for each in container["env"]} | provider | variables
    container["env"] = [{"name": name, "value": value} for name, value in env.items()]
    container["image"] = agents.image(agent)
    # The node has two cores, so the example's requests would leave pods Pending.
    container["resources"] = {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": f"{LIMIT_BYTES}"}}
    return documents, deployment


@with_agents("aiecs")
@side_by_side
def test_threads_from_the_aiecs_example_prevent_tool_timeouts(cluster: KindCluster, namespace: str) -> None:
    _, tuned = from_example("aiecs", "aiecs")
    _, plain = from_example("aiecs", "aiecs")
    plain["metadata"]["name"] = "without-file"
    del plain["spec"]["framework"]
    for each in (tuned, plain):  # One pod admits all runs at once.
        each["spec"]["tuning"] = {"replicas": {"max": 1}, "workers": {"min": RUNS}}
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(answer_seconds=0.2), tuned, plain))
    wait_pods(cluster, namespace, f"app={workload.UPSTREAM}", 1)

    def lookups(deployment: dict[str, Any]) -> list[dict[str, bool]]:
        (pod,) = wait_ready(cluster, namespace, deployment["metadata"]["name"], 1)
        url = f"{cluster.url}/api/v1/namespaces/{namespace}/pods/{pod}:{LISTEN_PORT}/proxy/lookup"

        def lookup(_: int) -> Any:  # `cluster.http` would give up before a run whose tool times out has ended.
            token = {"Authorization": f"Bearer {cluster.token}"}
            return checked(requests.post(url, headers=token, verify=str(cluster.ca), timeout=RUN_TIMEOUT_SECONDS))

        with ThreadPoolExecutor(RUNS) as clients:
            return list(clients.map(lookup, range(RUNS)))

    timeouts = sum(each["timed_out"] for each in lookups(plain))
    print(f"without the settings file, the tool timed out in {timeouts} of {RUNS} runs")
    assert timeouts > 0
    assert lookups(tuned) == [{"found": True, "timed_out": False}] * RUNS
    assert condition(cluster, namespace, tuned["metadata"]["name"], "NativeSettings")["status"] == "True"


@with_agents("csharp")
@long_side_by_side
def test_leaking_pod_of_the_dotnet_example_is_replaced_before_a_run_fails(cluster: KindCluster, namespace: str) -> None:
    name = deploy_leaking_agent(cluster, namespace)
    with PodLoad(cluster, namespace, name, rate_per_second=RUNS_PER_SECOND, max_duration_seconds=1800) as load:
        wait_for_replacement(cluster, namespace, name)
        assert other_than_ok(load) == {}


@with_agents("csharp")
@long_side_by_side
def test_dotnet_pod_that_fails_at_its_heap_limit_is_replaced(cluster: KindCluster, namespace: str) -> None:
    name = deploy_leaking_agent(cluster, namespace, DOTNET_GCHeapHardLimitPercent=DEFAULT_HEAP_PERCENT)
    # A fast leak would be replaced on its way up. A slow one reaches its heap limit, but that takes hours.
    change(cluster, namespace, name, {"replaceLeakingPods": False, "tuning": {"replicas": {"max": 1}}})

    def names_heap_limit() -> bool:
        return "heap limit" in condition(cluster, namespace, name, "MemoryLeak").get("message", "")

    with PodLoad(cluster, namespace, name, rate_per_second=RUNS_PER_SECOND, max_duration_seconds=2400) as load:
        wait_until(names_heap_limit, HEAP_LIMIT_SECONDS, "the heap limit in MemoryLeak", every_seconds=2.0)
        assert cluster.ready_pods_of(namespace, name), "the broken pod passes its readiness probe"
        change(cluster, namespace, name, {"replaceLeakingPods": True, "tuning": {"replicas": {"max": 5}}})
        wait_for_replacement(cluster, namespace, name)
        before = load.stats()["counts"]
        wait_until(lambda: load.stats()["counts"]["ok"] >= before["ok"] + 40, 120, "further runs", every_seconds=2.0)
        failed = other_than_ok(load)
        print(f"failed runs: {failed}")
        assert failed
        assert failed == {status: before[status] for status in failed}, "no run fails after the replacement"


def deploy_leaking_agent(cluster: KindCluster, namespace: str, **variables: str) -> str:
    """Apply the GenericAgents example with a leaking agent, and return its name."""
    documents, deployment = from_example(
        "genericagents", "csharp", LEAK_BYTES_PER_RUN=f"{LEAK_BYTES_PER_RUN}", **variables
    )
    deployment["spec"] |= {"replaceLeakingPods": True, "signals": {"windowSeconds": 60}}
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(answer_seconds=0.2), *documents))
    name: str = deployment["metadata"]["name"]
    (pod,) = wait_ready(cluster, namespace, name, 1)
    health = checked(cluster.http(namespace, f"pods/{pod}:{agents.PORTS['csharp']}", "health"))
    assert health == {"connectionPoolSize": 250}, "the agent has read the example's settings file"
    return name


def wait_for_replacement(cluster: KindCluster, namespace: str, name: str) -> None:
    """Wait until the operator has removed a pod because of its leak. No pod may be OOMKilled before."""
    began = time.monotonic()

    def is_replaced() -> bool:
        assert restarts(cluster, namespace, name) == 0
        records = cluster.agent_deployment(namespace, name)["status"].get("records", [])
        pods = (pod for each in records for pod in REPLACED.findall(each["summary"]))
        paths = (f"/api/v1/namespaces/{namespace}/pods/{pod}" for pod in pods)
        return any(cluster.request("GET", path).status_code == 404 for path in paths)

    wait_until(is_replaced, REPLACEMENT_SECONDS, "the replacement of a leaking pod", every_seconds=2.0)
    print(f"the leaking pod was gone after {time.monotonic() - began:.0f} s")
