"""Compares the cost of a pod's watch event in the operator's cache and in the Kubernetes client's informer.

Run `python -m benchmarks.watch_events`. Both get the same lines of a watch response, so no API server is involved.
"""

from __future__ import annotations

import json
import time
import tracemalloc
from collections.abc import Callable
from typing import Any

from kubernetes.informer import ObjectCache
from kubernetes.watch import Watch

from agentscaler.kube.client.paths import PODS
from agentscaler.kube.read.pods import pod_of
from agentscaler.kube.watch.cache import Cache, WatchSpec
from agentscaler.kube.watch.queries import Query

EVENTS = 1000
_TIME = "2026-01-01T00:00:00Z"


def event(number: int) -> bytes:
    """Return the watch event of a running pod with one container, without managedFields."""
    resources = {"limits": {"memory": "1Gi"}, "requests": {"cpu": "100m", "memory": "1Gi"}}
    container = {"name": "agent", "image": "agent:1", "ports": [{"containerPort": 8080}], "resources": resources}
    state = {"running": {"startedAt": _TIME}}
    running = {"name": "agent", "image": "agent:1", "imageID": "", "ready": True, "restartCount": 0, "state": state}
    kinds = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": f"a{number}-h", "uid": "r", "controller": True}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": f"p{number}",
            "namespace": "agents",
            "uid": f"{number:036}",
            "resourceVersion": str(number + 1),
            "creationTimestamp": _TIME,
            "labels": {"app": f"a{number}", "pod-template-hash": "h"},
            "ownerReferences": [owner],
        },
        "spec": {"containers": [container], "nodeName": "node"},
        "status": {
            "phase": "Running",
            "startTime": _TIME,
            "conditions": [{"type": kind, "status": "True", "lastTransitionTime": _TIME} for kind in kinds],
            "containerStatuses": [running],
        },
    }
    return json.dumps({"type": "MODIFIED", "object": pod}).encode()


def operator_cache() -> Callable[[bytes], None]:
    """Return a function that decodes an event, parses the pod and stores the result, as the operator does."""
    nothing: Any = None
    cache = Cache(nothing, WatchSpec(PODS, pod_of), lambda _user: None)
    for number in range(EVENTS):
        cache.want(Query("agents", f"p{number}"), "user")
    return lambda line: cache._apply("MODIFIED", json.loads(line)["object"])


def informer() -> Callable[[bytes], None]:
    """Return a function that decodes an event and stores the typed pod, as `SharedInformer` does."""
    client: Any = (Watch, ObjectCache)
    watch, cache = client[0](), client[1]()
    return lambda line: cache._put(watch.unmarshal_event(line.decode(), "V1Pod")["object"])


def main() -> None:
    """Print the CPU time for each event and the memory for each cached pod."""
    lines = [event(number) for number in range(EVENTS)]
    for name, create in (("operator", operator_cache), ("informer", informer)):
        create()(lines[0])  # imports and lazily built models
        handle, started = create(), time.process_time()
        for line in lines:
            handle(line)
        micros = (time.process_time() - started) / EVENTS * 1e6
        tracemalloc.start()
        handle = create()
        for line in lines:
            handle(line)
        kibibytes = tracemalloc.get_traced_memory()[0] / EVENTS / 1024
        tracemalloc.stop()
        print(f"{name}: {micros:.0f} microseconds of CPU per event, {kibibytes:.1f} KiB per pod")


if __name__ == "__main__":
    main()
