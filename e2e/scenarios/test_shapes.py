"""A stream counts as load, and work that the operator cannot see keeps its pods.

The load stays the same, because the pods of a doubled load would starve the concurrent scenarios on two cores.
`test_shapes_defaults.py` doubles it, and follows the remedies.
"""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING

from e2e.support import shapes
from e2e.support.shapes import Service
from e2e.support.steps import condition, other_than_ok
from e2e.support.targets import wait
from e2e.support.together import first_side_by_side
from harness.kind import workload
from harness.kind.load import PodLoad

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

JOB = Service("job", is_gated=True)
STREAM = Service("get-stream", is_gated=True)
SOCKET = Service("websocket", is_gated=False)
PODS = {JOB: 2, STREAM: 1, SOCKET: 1}
RATE_PER_SECOND = 0.1
"""About one run at a time, so that a busy node delays no run until its timeout."""
SPEC = {
    "signals": {"windowSeconds": 60},
    "tuning": {"intervalSeconds": 5, "replicas": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}},
}


@first_side_by_side
def test_streams_are_counted_and_unseen_work_keeps_its_pods(cluster: KindCluster, namespace: str) -> None:
    def verdict(service: Service, kind: str = "ObjectivesMet") -> tuple[str, str]:
        found = condition(cluster, namespace, service.name, kind)
        return found.get("status", ""), found.get("reason", "")

    def is_shown_as_not_visible(service: Service) -> bool:
        return shapes.is_shown_as_not_visible(cluster, namespace, service)

    shapes.start(cluster, namespace, PODS)
    with ExitStack() as stack:
        loads: list[PodLoad] = []
        for service, pods in PODS.items():
            loads.append(stack.enter_context(shapes.clients(cluster, namespace, service, RATE_PER_SECOND)))
            cluster.apply(workload.in_namespace(namespace, shapes.agent_deployment(service, pods, SPEC)))

        wait(lambda: verdict(STREAM)[1] not in ("", "NoRunsYet"), "a run of the stream")
        assert not is_shown_as_not_visible(STREAM)

        wait(lambda: is_shown_as_not_visible(SOCKET), "the diagnosis of the WebSocket")
        assert verdict(SOCKET) == ("Unknown", "NoRunsYet")

        holds = (("True", "NoRunsYet"), ("True", "WorkNotVisible"))
        wait(lambda: verdict(JOB, "ScalingLimited") in holds, "a scale-in that the operator refuses")
        wait(lambda: verdict(JOB) == ("Unknown", "WorkNotVisible"), "the remedy for the jobs")
        wait(lambda: is_shown_as_not_visible(JOB), "the diagnosis of the jobs")
        assert "spec.gate.providers" in condition(cluster, namespace, JOB.name, "ObjectivesMet")["message"]
        assert len(cluster.pods(namespace, f"app={JOB.name}")) == PODS[JOB]

        assert [other_than_ok(load) for load in loads] == [{}] * len(loads)
