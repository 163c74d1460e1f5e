"""Finds the work that the controllers, the scheduler and the kubelet of a control plane have yet to do.

They run in real time. A test with a clock of its own waits for them, so that it sees the same on every machine.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.kube.client.paths import DEPLOYMENTS, PODS, REPLICA_SETS
from harness.administrator import is_true
from harness.kubelet_status import IMMEDIATELY, next_step
from tests.support.kube.snapshot import Json, Snapshot
from tests.support.kube.workloads import STATEFUL_SETS

COUNTS = ("replicas", "readyReplicas")


def pending_work(snapshot: Snapshot, namespace: str) -> Iterator[str]:
    """Yield a description of each change that is still to come in a namespace.

    A pod with a startup time does not count. It starts when the test sets that time to 0.
    """
    pods = snapshot.items(PODS, namespace)
    for pod in pods:
        if _is_pod_pending(snapshot, pod):
            yield _described("pod", pod)
    replica_sets = snapshot.items(REPLICA_SETS, namespace)
    for each in _alive(replica_sets):
        if _is_replica_set_pending(snapshot, each, _alive(_owned_by(each, pods))):
            yield _described("ReplicaSet", each)
    for each in _alive(snapshot.items(DEPLOYMENTS, namespace)):
        if _is_deployment_pending(each, _owned_by(each, replica_sets), pods):
            yield _described("Deployment", each)
    for each in _alive(snapshot.items(STATEFUL_SETS, namespace)):
        if _is_stateful_set_pending(each, _owned_by(each, pods)):
            yield _described("StatefulSet", each)


def _is_pod_pending(snapshot: Snapshot, pod: Json) -> bool:
    metadata, spec = pod["metadata"], pod["spec"]
    if metadata.get("deletionGracePeriodSeconds") == 0:
        return not metadata.get("finalizers")
    if "nodeName" not in spec:
        reasons = {each.get("reason") for each in pod["status"].get("conditions", ())}
        return not spec.get("schedulingGates") and "Unschedulable" not in reasons
    has_kubelet = spec["nodeName"] in snapshot.cluster.nodes and snapshot.cluster.kubelet.alive
    step = next_step(pod, snapshot.cluster.pod_startup_seconds)
    return has_kubelet and step is not None and step.at == IMMEDIATELY


def _is_replica_set_pending(snapshot: Snapshot, replica_set: Json, pods: list[Json]) -> bool:
    active = [pod for pod in pods if pod["status"]["phase"] not in {"Succeeded", "Failed"}]
    ready = [pod for pod in active if is_true(pod, "Ready")]
    if not _is_observed(replica_set) or _counts(replica_set) != [len(active), len(ready)]:
        return True
    missing = replica_set["spec"]["replicas"] - len(active)
    if missing > 0 and is_true(replica_set, "ReplicaFailure"):
        return _would_admit_pod(snapshot, replica_set)  # The controller tries again after a backoff.
    return missing != 0 or is_true(replica_set, "ReplicaFailure")


def _would_admit_pod(snapshot: Snapshot, replica_set: Json) -> bool:
    template = replica_set["spec"]["template"]
    pod = {"metadata": template["metadata"] | {"generateName": "dry-run-"}, "spec": template["spec"]}
    path = PODS.path(replica_set["metadata"]["namespace"])
    return snapshot.cluster.request("POST", path, pod, params={"dryRun": "All"}).ok


def _is_deployment_pending(deployment: Json, replica_sets: list[Json], pods: list[Json]) -> bool:
    spec = deployment["spec"]
    totals = [sum(each["status"].get(key, 0) for each in replica_sets) for key in COUNTS]
    if not _is_observed(deployment) or _counts(deployment) != totals:
        return True
    if spec.get("paused"):
        return False
    is_refused = any(is_true(each, "ReplicaFailure") for each in replica_sets)
    if is_true(deployment, "ReplicaFailure") != is_refused:
        return True
    awaits_old_pods = spec["strategy"]["type"] == "Recreate" and any(_owned_by(each, pods) for each in replica_sets)
    return not awaits_old_pods and sum(each["spec"]["replicas"] for each in replica_sets) < spec["replicas"]


def _is_stateful_set_pending(stateful_set: Json, pods: list[Json]) -> bool:
    if not _is_observed(stateful_set):
        return True
    awaits_pod = any(_is_terminating(pod) or not is_true(pod, "Ready") for pod in pods)
    return not awaits_pod and {len(pods), *_counts(stateful_set)} != {stateful_set["spec"]["replicas"]}


def _is_observed(workload: Json) -> bool:
    return workload["status"].get("observedGeneration") == workload["metadata"]["generation"]


def _counts(workload: Json) -> list[int]:
    return [workload["status"].get(key, 0) for key in COUNTS]


def _is_terminating(item: Json) -> bool:
    return "deletionTimestamp" in item["metadata"]


def _alive(items: list[Json]) -> list[Json]:
    return [each for each in items if not _is_terminating(each)]


def _owned_by(owner: Json, items: list[Json]) -> list[Json]:
    def owners(item: Json) -> list[str]:
        return [each["uid"] for each in item["metadata"].get("ownerReferences", ())]

    return [each for each in items if owner["metadata"]["uid"] in owners(each)]


def _described(kind: str, item: Json) -> str:
    return f"{kind} {item['metadata']['name']} with the status {item['status']}"
