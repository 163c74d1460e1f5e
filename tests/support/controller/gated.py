"""A pod template that can get a gate."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

from tests.support.controller.stage import TEMPLATE


def with_a_port(**pod: Any) -> dict[str, Any]:
    template = deepcopy(TEMPLATE)
    template["spec"]["containers"][0]["ports"] = [{"name": "http", "containerPort": 8000}]
    template["spec"] |= pod
    return template
