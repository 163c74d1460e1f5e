"""Keys that decision records had in earlier versions. The core no longer uses them, but other programs may."""

from __future__ import annotations

import json
from math import ceil
from typing import Any, Final

from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.target import Target

_LEGACY_DEFAULTS: Final = """{
    "manual_heeded": false, "base_workers": null, "rates_since": null, "shrunk_from": [], "action_tokens": 6.0,
    "foresight": {"since": null, "work": [], "ended": [], "pending": [], "errors": [], "scored_at": 0.0},
    "worker_needs": [], "undelivered_since": null, "unexplained": [], "kills": [], "kill_cap": null, "worker_cap": null,
    "relieved_at": 0.0, "relieved_bytes": 0.0, "throttle_cap": null, "throttled_since": null, "throttled_at": 0.0,
    "throttle_cut": null, "throttle_futile": null, "throttle_rate": 0.0, "failure_rate": 0.0, "failed_afresh_at": 0.0,
    "breaker_tripped": false, "breakers_closed": null, "successes_at_close": 0.0, "cache_changed_at": 0.0,
    "trial": null, "rests": [], "measurement": null,
    "capacity": {
        "baseline_seconds": 0.0, "usual_seconds": 0.0, "dispersion": 1.0, "doubtful": false, "verified_at": 0.0,
        "verified_goodput": 0.0, "unreachable": false, "trial": null, "released": null, "trial_at": 0.0,
        "latency_trial_at": 0.0, "latency_pause": 0.0, "retest_at": 0.0, "retest_interval": 0.0, "retesting": false
    },
    "learned": {
        "service_seconds": 10.0, "busy_integral": 20.0, "completions": 2.0, "service_seen": false,
        "hold_seconds": 120.0, "busy_level": null, "busy_level_at": 0.0, "present_run_bytes": 0.0
    }
}"""
"""Those versions' values for an empty state. They are JSON text, so that each record gets its own lists."""


def with_legacy_keys(
    plain: dict[str, Any], policy: Policy, target: Target, observation: Observation, decision: Decision
) -> dict[str, Any]:
    """Return the JSON of a record with the legacy keys added. The other arguments are the record's fields."""
    legacy = {
        "memory": _memory(plain["decision"]["memory"]),
        "forecast": _forecast(policy, target, observation, decision),
    }
    return {**plain, "memory": _memory(plain["memory"]), "decision": plain["decision"] | legacy}


def _memory(plain: dict[str, Any]) -> dict[str, Any]:
    blank = json.loads(_LEGACY_DEFAULTS)
    learned = plain["learned"] | blank.pop("learned")
    backlog, limit = plain["backlog"], plain["latency_limit"]
    moved = {
        "bottleneck": ceil(backlog["pods"]) if backlog and backlog["is_shared"] else None,
        "latency_concurrency": limit and limit["concurrency"],
    }
    return {**plain, **blank, "learned": learned, "capacity": plain["capacity"] | blank["capacity"] | moved}


def _forecast(policy: Policy, target: Target, observation: Observation, decision: Decision) -> dict[str, Any] | None:
    """Return the load of a decision under the keys of the first version."""
    work, service = decision.work, observation.value(SignalName.SERVICE_TIME) or 0.0
    if work is None:
        return None
    rate, slots = (
        observation.value(SignalName.REQUEST_RATE_60) or 0.0,
        work.sustained_load + (decision.margin_runs or 0.0),
    )
    margin = {"deviations": 0.0, "headroom": slots / work.sustained_load if work.sustained_load else 1.0}
    return {
        "busy_runs": work.running,
        "queued_runs": work.queued,
        "urgent_runs": work.running + work.queued,
        "ahead_runs": work.forecast_load,
        "arrival_rate": rate,
        "present_rate": rate,
        "service_seconds": service,
        "lead_seconds": decision.state.startup.seconds + policy.interval_seconds,
        "wait_seconds": work.queued * service / max(decision.current.workers or 1, 1) / max(target.replicas, 1),
        "surge": work.surge,
        "certain": work.certain,
        "margin": margin,
        "bare_margin": margin,
    }
