"""Does an HPA or a KEDA ScaledObject still set the replica count?"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

PAUSED: Final = "autoscaling.keda.sh/paused"
HANDED_OVER: Final = "agentscaler.dev/before-handover"
"""The annotation in which `agentscaler handover` keeps the values that it has replaced."""
DIRECTIONS: Final = ("scaleUp", "scaleDown")


@dataclass(frozen=True, slots=True)
class Autoscaler:
    """An autoscaler that is active, or that was disabled so that the operator can scale."""

    name: str
    is_active: bool
    bounds: tuple[int, int] | None = None
    """The minimum and the maximum of a disabled HPA. Its controller still enforces them."""


def autoscaler_of(body: Mapping[str, Any]) -> Autoscaler | None:
    """Describe an HPA or a ScaledObject. Return None if it is inactive, and does not concern the operator."""
    name = str(body["metadata"]["name"])
    spec = body.get("spec") or {}
    if _is_abandoned(body):
        return None
    if is_disabled(spec.get("behavior") or {}):
        return Autoscaler(name, is_active=False, bounds=(spec.get("minReplicas", 1), spec["maxReplicas"]))
    if not _is_paused(body):
        return Autoscaler(name, is_active=True)
    return Autoscaler(name, is_active=False) if HANDED_OVER in body["metadata"]["annotations"] else None


def is_active(body: Mapping[str, Any]) -> bool:
    """Return whether an HPA or a ScaledObject sets the replica count."""
    found = autoscaler_of(body)
    return found is not None and found.is_active


def is_disabled(behavior: Mapping[str, Any]) -> bool:
    """Return whether the `behavior` of an HPA allows no change in either direction."""
    return all((behavior.get(each) or {}).get("selectPolicy") == "Disabled" for each in DIRECTIONS)


def _is_paused(scaled_object: Mapping[str, Any]) -> bool:
    """Return whether KEDA has paused a ScaledObject. With `paused-replicas`, KEDA first scales to that count."""
    annotations = scaled_object["metadata"].get("annotations") or {}
    size = annotations.get(f"{PAUSED}-replicas")
    if size is not None:
        # Pausing at zero stops the service on purpose, so the operator must not start it.
        return size != "0" and (scaled_object.get("status") or {}).get("pausedReplicaCount") is not None
    # KEDA treats a value that Go cannot parse as a boolean as true.
    return annotations.get(PAUSED, "false") not in {"0", "f", "F", "false", "FALSE", "False"}


def _is_abandoned(hpa: Mapping[str, Any]) -> bool:
    """Return whether KEDA no longer serves the metrics of its own HPA."""
    by_keda = (hpa["metadata"].get("labels") or {}).get("app.kubernetes.io/managed-by") == "keda-operator"
    conditions = (hpa.get("status") or {}).get("conditions") or ()
    return by_keda and any(each["type"] == "ScalingActive" and each["status"] == "False" for each in conditions)
