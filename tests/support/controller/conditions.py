"""The conditions of an object with a gate."""

from __future__ import annotations

from typing import Any

from agentscaler.api.conditions import Condition
from agentscaler.controller.status import delivery
from agentscaler.controller.status import gate as gate_status
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import project
from tests.support.api.corpus import TARGET
from tests.support.api.leaf_checks import case_of


def conditions(template: dict[str, Any], gate: dict[str, Any]) -> dict[str, Condition]:
    """Return the conditions of an object that adopts a Deployment with this pod spec."""
    metadata = {"uid": "u", "namespace": "ns", "name": "one", "generation": 1, "resourceVersion": "1"}
    facts = deployment_of({"metadata": metadata, "spec": {"template": {"spec": template}}})
    record = project({"metadata": metadata, "spec": {"scaleTargetRef": TARGET, "gate": gate}})
    inputs = case_of(record, LiveState(workload=facts))
    return {each.type: each for each in (*gate_status.conditions(inputs), delivery.obstacle(inputs)) if each}
