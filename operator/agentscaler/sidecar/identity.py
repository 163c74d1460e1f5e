"""The variables by which the gates and the standby of one service recognize each other. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from agentscaler_gate.defaults import SERVICE_VARIABLE

_NAMESPACE: Final = "AGENTSCALER_POD_NAMESPACE"


def identity(name: str) -> list[dict[str, Any]]:
    """Return the variables for an AgentDeployment. A manifest from `inject` may be applied to any namespace."""
    return [
        {"name": _NAMESPACE, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}},
        {"name": SERVICE_VARIABLE, "value": f"$({_NAMESPACE})/{name}"},
    ]


def identity_of(sidecar: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the variables that a gate's container has. A standby copies them, so that it never disagrees."""
    return [each for each in sidecar.get("env") or () if each["name"] in {_NAMESPACE, SERVICE_VARIABLE}]
