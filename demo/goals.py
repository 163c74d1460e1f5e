"""Whether the operator has reached the goal of a phase: a setting moved in the right direction for the right reason."""

from __future__ import annotations

from collections.abc import Callable

from agentscaler.api.conditions import Reason
from demo.observed import Json, Observations
from demo.plan import CEILING_RANGE, POOL_SIZE, RUN_SECONDS, Goal, Phase

DRAINED_FACTOR = 1.5
"""A backlog is gone when the runs without a response are at most this multiple of those that the load causes."""
_VALUES: dict[str, Callable[[Json], float | None]] = {
    "replicas": lambda settings: settings["replicas"],
    "workers": lambda settings: settings["workers"],
    "cache": lambda settings: settings["cache"]["max_bytes"],
    "circuitBreaker": lambda settings: settings["breaker"]["failure_rate_threshold_percent"],
}


def is_reached(phase: Phase, observed: Observations, began: float, now: float) -> bool:
    """Return whether the goal of a phase that started at `began` holds now. A phase without a goal has reached it."""
    size, before = observed.replicas_at(now), observed.replicas_at(began)
    match phase.goal:
        case None:
            return True
        case Goal.CACHE_GROWS:
            return _moved(observed, "cache", +1, Reason.CACHE_EVICTING) and _is_applied(observed, now)
        case Goal.WORKERS_CAPPED:
            capped = _moved(observed, "workers", -1, Reason.CONCURRENCY_CEILING)
            return capped and observed.ceiling_at(now) in CEILING_RANGE and _is_applied(observed, now)
        case Goal.SCALED_OUT:
            runs = phase.runs_per_second(0.0) * RUN_SECONDS
            enough = size is not None and size.ready * POOL_SIZE > runs
            drained = bool(observed.load) and observed.load["in_flight"] <= DRAINED_FACTOR * runs
            return enough and drained and _moved(observed, "replicas", +1, Reason.BURST, Reason.DEMAND)
        case Goal.SCALED_IN:
            return size is not None and before is not None and size.replicas < before.replicas
        case Goal.BREAKER_TIGHTENED:
            tightened = _moved(observed, "circuitBreaker", -1, Reason.UPSTREAM_FAILING, since=began)
            return tightened and _is_applied(observed, now)
        case Goal.RUNS_SUCCEED:
            load = observed.load
            return bool(load) and load["since"] >= began and 0 < load["counts"]["ok"] == load["finished"]


def _moved(observed: Observations, setting: str, direction: int, *reasons: Reason, since: float = 0.0) -> bool:
    """Return whether a decision raised (+1) or lowered (-1) a setting for one of these reasons."""
    for at, record in observed.records.copy().items():  # another thread adds records
        decision = record["decision"]
        before, after = (_VALUES[setting](decision[which]) for which in ("current", "settings"))
        if at < since or before is None or after is None or direction * (after - before) <= 0:
            continue
        if any(step["knob"] == setting and step["reason"] in reasons for step in decision["steps"]):
            return True
    return False


def _is_applied(observed: Observations, now: float) -> bool:
    """Return whether a gate reports that it uses the latest settings."""
    latest = observed.settings_at(now).get("generation")
    return bool(observed.agents) and observed.agents[-1].generation == latest
