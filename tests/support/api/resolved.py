"""A spec with its framework's defaults."""

from __future__ import annotations

from typing import Any

from agentscaler.api.spec import parse_spec
from agentscaler.policy.resolve import Resolved, resolve
from tests.support.api.corpus import owned


def resolved(**spec: Any) -> Resolved:
    return resolve(parse_spec(owned(**spec)))
