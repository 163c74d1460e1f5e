"""Chooses the gate's default resources so that the pod keeps its QoS class and still fits a ResourceQuota. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from agentscaler.api.platform import Platform
from agentscaler.api.quantity import format_size, parse_quantity
from agentscaler_gate.cache_size import DEFAULT_LIMIT_BYTES

_CACHE_MEMORY: Final = ("160Mi", format_size(DEFAULT_LIMIT_BYTES))
"""The memory request and limit of a gate with a cache. The request covers a full cache."""


def default_resources(containers: Sequence[Mapping[str, Any]], *, cache: bool = False) -> dict[str, Any]:
    """Return the resources of a gate that joins these containers and init containers.

    A throttled proxy delays every client, so the gate gets a CPU limit only if the pod depends on having one. A quota
    on `limits.cpu` and the Guaranteed class both require it of every container.
    """
    resources = [each.get("resources") or {} for each in containers]
    request, limit = _CACHE_MEMORY if cache else ("64Mi", "128Mi")
    if all(_is_guaranteed(each, "cpu") and _is_guaranteed(each, "memory") for each in resources):
        return {"requests": {"cpu": "250m", "memory": limit}, "limits": {"cpu": "250m", "memory": limit}}
    limited = all("cpu" in (each.get("limits") or {}) for each in resources)
    return {
        "requests": {"cpu": "50m", "memory": request},
        "limits": {**({"cpu": "500m"} if limited else {}), "memory": limit},
    }


def with_platform(defaults: Mapping[str, Any], platform: Platform, *, cache: bool = False) -> dict[str, Any]:
    """Return default resources with the administrator's. A gate with a cache keeps the memory that its size assumes."""
    merged = {section: dict(amounts) for section, amounts in defaults.items()}
    for section, amounts in platform.gate_resources.items():
        merged[section] |= {name: amount for name, amount in amounts.items() if not (cache and name == "memory")}
    # Kubernetes rejects a request above its limit, and the administrator cannot know each gate's defaults.
    requests, limits = merged["requests"], merged["limits"]
    for name in requests.keys() & limits.keys() if platform.gate_resources else ():
        if parse_quantity(requests[name]) > parse_quantity(limits[name]):
            is_limit_set = name in platform.gate_resources.get("limits", {})
            requests[name] = limits[name] = limits[name] if is_limit_set else requests[name]
    return merged


def _is_guaranteed(resources: Mapping[str, Any], name: str) -> bool:
    limit = (resources.get("limits") or {}).get(name)
    request = (resources.get("requests") or {}).get(name, limit)  # Kubernetes defaults a request to the limit
    try:
        return parse_quantity(request) == parse_quantity(limit)
    except ValueError:  # no limit, or a quantity that the API server will reject with a better message
        return False
