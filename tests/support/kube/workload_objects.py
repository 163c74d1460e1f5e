"""Workloads as the API server returns them."""

from __future__ import annotations

from agentscaler.kube.client.paths import Resource
from agentscaler.kube.read.workload_parser import parser_of
from agentscaler.kube.workloads.reference import WorkloadRef

POOL = WorkloadRef("example.com/v1", "Pool", "web")


def workload(ref, spec=(), status=()):
    metadata = {"uid": "w", "name": "web", "namespace": "agents", "resourceVersion": "1", "generation": 2}
    counts = {"observedGeneration": "2", "replicas": 3, "updatedReplicas": 3}
    body = {"metadata": metadata, "spec": {"replicas": 3, **dict(spec)}, "status": counts | dict(status)}
    return parser_of(ref, Resource(ref.group, "v1", "things"))(body)
