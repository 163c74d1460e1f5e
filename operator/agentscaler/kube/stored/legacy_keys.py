"""Keys that records of the first version had, and that the core no longer needs: programs may read them."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from agentscaler.core.observation import SignalName

if TYPE_CHECKING:
    from agentscaler.kube.stored.decision_records import DecisionRecord

_LEGACY_DEFAULTS: Final = """{
    "manual_heeded": false, "base_workers": null, "rates_since": null, "shrunk_from": [], "action_tokens": 6.0,
    "foresight": {"since": null, "work": [], "ended": [], "pending": [], "errors": [], "scored_at": 0.0},
    "worker_needs": [], "undelivered_since": null, "unexplained": [], "kills": [], "kill_cap": null, "worker_cap": null,
    "relieved_at": 0.0, "relieved_bytes": 0.0, "throttle_cap": null, "throttled_since": null, "throttled_at": 0.0,
    "throttle_cut": null, "throttle_futile": null, "throttle_rate": 0.0, "failure_rate": 0.0, "failed_afresh_at": 0.0,
    "breaker_tripped": false, "breakers_closed": null, "successes_at_close": 0.0, "cache_changed_at": 0.0,
    "trial": null, "rests": [],
    "learned": {
        "service_seconds": 10.0, "busy_integral": 20.0, "completions": 2.0, "service_seen": false,
        "hold_seconds": 120.0, "busy_level": null, "busy_level_at": 0.0, "present_run_bytes": 0.0
    }
}"""
"""As the first version has them where it remembers nothing. JSON, so that each record gets lists of its own."""


def with_legacy_keys(plain: dict[str, Any], record: DecisionRecord) -> dict[str, Any]:
    """The JSON of a record with these keys beside its own."""
    decision = {**plain["decision"], "memory": _memory(plain["decision"]["memory"]), "forecast": _forecast(record)}
    return {**plain, "memory": _memory(plain["memory"]), "decision": decision}


def _memory(plain: dict[str, Any]) -> dict[str, Any]:
    blank = json.loads(_LEGACY_DEFAULTS)
    learned = plain["learned"] | blank.pop("learned")
    return {**plain, **blank, "learned": learned}


def _forecast(record: DecisionRecord) -> dict[str, Any] | None:
    """The work of a decision in the words of the first version, which programs may read."""
    decision, observation = record.decision, record.observation
    work, service = decision.work, observation.value(SignalName.SERVICE_TIME) or 0.0
    if work is None:
        return None
    rate, slots = observation.value(SignalName.REQUEST_RATE_60) or 0.0, work.lasting + (decision.margin_runs or 0.0)
    margin = {"deviations": 0.0, "headroom": slots / work.lasting if work.lasting else 1.0}
    return {
        "busy_runs": work.running,
        "queued_runs": work.queued,
        "urgent_runs": work.running + work.queued,
        "ahead_runs": work.ahead,
        "arrival_rate": rate,
        "present_rate": rate,
        "service_seconds": service,
        "lead_seconds": decision.memory.learned.start_up_seconds + record.policy.interval_seconds,
        "wait_seconds": work.queued * service / max(decision.current.workers or 1, 1) / max(record.target.replicas, 1),
        "surge": work.surge,
        "certain": work.certain,
        "margin": margin,
        "bare_margin": margin,
    }
