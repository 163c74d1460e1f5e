"""Fills in the fields of a spec that the user did not set, from the defaults of the framework preset.

The merge follows the API models, so a new field needs no code here. Only values that the user did not set are adjusted.
A default bound widens to include the user's values, and a default initial value moves into the bounds. So
min <= initial <= max holds for every spec that the API server accepts.
"""

from __future__ import annotations

from typing import Any, TypeVar

from agentscaler.api.quantity import parse_size
from agentscaler.api.rules import Model
from agentscaler.api.schedules import DAYS, Schedule
from agentscaler.api.signals import WINDOWS_SECONDS, Signals
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.api.tuning import Behavior, TtlRange, Tuning
from agentscaler.frameworks.defaults import BASE, HPA_BEHAVIOR, SpecDefaults
from agentscaler.policy import choices

M = TypeVar("M", bound=Model)


def with_defaults(spec: AgentDeploymentSpec, preset: SpecDefaults) -> AgentDeploymentSpec:
    """Return the spec with every default filled in: the preset's if it has one, and the base default otherwise."""
    defaults = merged(preset, BASE)
    assert defaults.objectives is not None
    assert defaults.tuning is not None
    assert defaults.signals is not None
    interval, window = _interval_and_window(spec, defaults.tuning, defaults.signals)
    tuning = _with_replica_defaults(merged(spec.tuning, defaults.tuning))
    protection = spec.disruption_protection
    return spec.model_copy(
        update={
            "framework": choices.framework(spec),
            "container": choices.container(spec),
            "prometheus": choices.server(spec),
            "statefulness": spec.statefulness or "none",
            "disruption_protection": protection and _updated(protection, max_seconds=protection.limit_seconds),
            "objectives": merged(spec.objectives, defaults.objectives),
            "signals": _updated(merged(spec.signals, defaults.signals), window_seconds=window),
            "tuning": _updated(tuning, interval_seconds=interval),
            "paused_scale_in": bool(spec.paused or spec.paused_scale_in),
            "paused_scale_out": bool(spec.paused or spec.paused_scale_out),
        }
    )


def merged(specified: M | None, default: M, mode: str | None = None) -> M:
    """Merge two models field by field.

    Args:
        specified: The values that take precedence.
        default: The values for the fields that `specified` leaves unset.
        mode: The mode of the setting that this model is a part of.
    """
    fields = type(default).model_fields
    mode = getattr(specified, "mode", None) or getattr(default, "mode", mode)
    values: dict[str, Any] = {}
    for name in fields:
        own, fallback = getattr(specified, name, None), getattr(default, name)
        values[name] = merged(own, fallback, mode) if isinstance(fallback, Model) else _first(own, fallback)
    if "min" in fields and values["min"] is not None and values["max"] is not None:
        values |= _bounds(specified, values, mode)
    return _updated(default, **values)


def _bounds(specified: Model | None, values: dict[str, Any], mode: str | None) -> dict[str, int | None]:
    """Adapt the default bounds and the default initial value to the user's. Sizes become bytes."""
    names = [name for name in ("min", "initial", "max") if values.get(name) is not None]
    numbers = {name: parse_size(values[name]) for name in names}
    own = [numbers[name] for name in names if getattr(specified, name, None) is not None]
    low, high = min([numbers["min"], *own]), max([numbers["max"], *own])
    if isinstance(specified, TtlRange) and specified.initial is not None and specified.max is None:
        high = specified.initial  # only the user can allow answers that are older than the TTL that they have stated
    bounds: dict[str, int | None] = {"min": low, "max": high}
    if "initial" in numbers:
        # The other modes deliver the initial value, so it must come from the user.
        applies = getattr(specified, "initial", None) is not None or mode == "Auto"
        bounds["initial"] = min(max(numbers["initial"], low), high) if applies else None
    return bounds


def _interval_and_window(spec: AgentDeploymentSpec, tuning: Tuning, signals: Signals) -> tuple[int, int]:
    """Return the interval and the window. The window covers the interval, so no event falls between two decisions."""
    assert tuning.interval_seconds is not None
    assert signals.window_seconds is not None
    window = spec.signals.window_seconds if spec.signals is not None else None
    interval = spec.tuning.interval_seconds if spec.tuning is not None else None
    if interval is None:
        window = window or signals.window_seconds
        return min(tuning.interval_seconds, window), window
    shortest = max(interval, signals.window_seconds)
    return interval, window or next(each for each in WINDOWS_SECONDS if each >= shortest)


def _with_replica_defaults(tuning: Tuning) -> Tuning:
    """Fill in the blocks that have defaults only if the user has written them."""
    replicas = tuning.replicas
    assert replicas is not None
    behavior: Behavior | None = replicas.behavior and merged(replicas.behavior, HPA_BEHAVIOR)
    schedules = tuple(_schedule(index, each) for index, each in enumerate(replicas.schedules or ()))
    return _updated(tuning, replicas=_updated(replicas, behavior=behavior, schedules=schedules or None))


def _schedule(index: int, schedule: Schedule) -> Schedule:
    return _updated(
        schedule,
        name=schedule.name or f"schedule-{index}",
        days=tuple(day for day in DAYS if schedule.days is None or day in schedule.days),
        time_zone=schedule.time_zone or "UTC",
    )


def _first(value: Any, otherwise: Any) -> Any:
    return otherwise if value is None else value


def _updated(model: M, **values: Any) -> M:
    """Return the model with new values. Objects share the models that are unchanged, which saves memory."""
    unchanged = all(getattr(model, name) == value for name, value in values.items())
    return model if unchanged else model.model_copy(update=values)
