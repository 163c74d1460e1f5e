"""Renders a resolved spec as `status.effective`. A new field of the spec appears there without code here."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from agentscaler.api.gate import IDLE_SECONDS, Gate
from agentscaler.api.quantity import format_size, parse_size, parse_tolerance
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.frameworks.adapter import Adapter
from agentscaler.policy import choices
from agentscaler_gate import defaults

_NOT_SHOWN: Final = {"template", "scale_target_ref", "gate", "replicas", "paused", "delivery"}
"""Fields that have no defaults here, or that the status shows in another form."""


def describe(
    spec: AgentDeploymentSpec, adapter: Adapter | None, unavailable: Mapping[str, str], narrowed: Sequence[str]
) -> dict[str, Any]:
    """Return every effective value of an object under its name in the spec. Unset values are omitted.

    Args:
        spec: The resolved spec.
        adapter: The framework's native settings, or None if it has no settings file.
        unavailable: The signals that the framework's metrics cannot provide, each with the reason.
        narrowed: Notes on bounds that were narrowed and on settings that have no effect.
    """
    document = spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude=_NOT_SHOWN)
    overrides = {name: override["metric"] for name, override in document["signals"].get("overrides", {}).items()}
    document["signals"]["unavailable"] = {name: why for name, why in unavailable.items() if name not in overrides}
    # If only `latency` is overridden, it also serves as `duration`.
    document["signals"]["overrides"] = (
        {"duration": overrides["latency"]} if "latency" in overrides else {}
    ) | overrides
    document["delivery"] = _delivery(choices.delivery(spec), adapter) | {"limits": list(narrowed) or None}
    cache = document["tuning"].get("cache", {})
    cache |= {name: format_size(parse_size(cache[name])) for name in ("min", "max", "initial") if name in cache}
    return _canonical(document | {"gate": spec.gate and _gate(spec.gate, spec)})


def _gate(gate: Gate, spec: AgentDeploymentSpec) -> dict[str, Any]:
    """Return the gate's behavior. The fields of its container are left out, like the pod template."""
    hidden = {"resources", "security_context", "image", "image_pull_secrets", "written_line", "sleep"}
    document = gate.model_dump(mode="json", by_alias=True, exclude_none=True, exclude=hidden)
    if gate.providers is not None:
        document["providers"] = list(gate.providers)
    if gate.cache is not None:
        document["cache"] = {"calls": gate.cache.calls or "Deterministic"}
    if gate.inbound is False:
        return document
    runs = {"methods": list(defaults.RUN_METHODS), "paths": list(defaults.RUN_PATHS)}
    document["runs"] = runs | document.get("runs", {})
    document["sleep"] = gate.sleep.model_dump(mode="json", by_alias=True, exclude_none=True) if gate.sleep else {}
    if spec.tuning is not None and spec.tuning.replicas is not None and spec.tuning.replicas.min == 0:
        sleep = {"idleSeconds": IDLE_SECONDS, "maxHoldSeconds": defaults.STANDBY_PARK_SECONDS}
        document["sleep"] = sleep | document["sleep"]
    return {"queueSize": defaults.QUEUE_SIZE, "drainSeconds": defaults.DRAIN_SECONDS, "shareQueue": False} | document


def _delivery(delivery: choices.Delivery, adapter: Adapter | None) -> dict[str, Any]:
    document: dict[str, Any] = {"mode": "Restart" if delivery.restart else "Hot"}
    if delivery.restart:
        document["minRestartIntervalSeconds"] = delivery.min_restart_interval_seconds
    if adapter is not None:
        document["file"] = adapter.file
        if delivery.base is not None:
            name, key = delivery.base
            document["baseConfigMap"] = {"name": name, "key": key or adapter.file}
    return document


def _decimal(number: float | str) -> str:
    """Format a number without an exponent."""
    return format(Decimal(str(number)), "f")


_FORMATS: Final[Mapping[str, Callable[[Any], str]]] = {
    "quantile": lambda value: _decimal(float(value)),
    "targetPercent": lambda value: format(Decimal(str(value)).normalize(), "f"),
    "tolerance": lambda value: _decimal(parse_tolerance(value)),
}
"""Fields that users can write in several forms. The status always shows a decimal string."""
_USER_KEYS: Final = frozenset({"parameters"})
"""Fields whose keys and values are the user's text."""


def _canonical(document: Mapping[str, Any]) -> dict[str, Any]:
    """Format the decimal fields, and remove keys whose value is None or an empty mapping, recursively."""
    result = {}
    for key, value in document.items():
        shown = _FORMATS[key](value) if key in _FORMATS else value
        if isinstance(shown, dict) and key not in _USER_KEYS:
            shown = _canonical(shown)
        if shown is not None and shown != {}:
            result[key] = shown
    return result
