"""Pods with a gate."""

from __future__ import annotations

import copy
from typing import Any

from agentscaler.api.gate import Gate
from agentscaler.sidecar.container import add_gate

SETTINGS = {"name": "agentscaler-settings", "mountPath": "/etc/agentscaler"}


def pod(**agent: Any) -> dict[str, Any]:
    ports = [{"name": "http", "containerPort": 8000}, {"name": "debug", "containerPort": 9999}]
    return {"containers": [{"name": "agent", "image": "a:1", "ports": ports, **agent}]}


def gated(given: dict[str, Any], **gate: Any) -> dict[str, Any]:
    made = copy.deepcopy(given)
    add_gate(made, made["containers"][0], Gate.model_validate(gate), "gate:1", dict(SETTINGS))
    return made


def ports(made: dict[str, Any]) -> dict[str, int]:
    return {each["name"]: each["containerPort"] for each in made["containers"][0]["ports"]}
