"""The results of `agentscaler compare` for `-o json` and `-o yaml`. Unknown values are null."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from agentscaler_cli.compare.fleet import Achievement, DryRun, Fleet, Prospect
from agentscaler_cli.compare.readiness import Missing
from agentscaler_cli.compare.result import JudgedDifference, Result
from agentscaler_cli.compare.switch import Change, Totals
from agentscaler_cli.compare.usage import Usage


def fleet_json(fleet: Fleet) -> dict[str, Any]:
    """Return the results of several services."""
    return {
        "start": _timestamp(fleet.start),
        "end": _timestamp(fleet.end),
        "dryRuns": [_dry_run_json(each) for each in fleet.dry_runs],
        "switched": [{**_names(each.label), "switch": _change_json(each.change)} for each in fleet.switched],
        "errors": [{"service": each.label, "message": each.message} for each in fleet.failures],
        "total": {"readyToSwitch": _prospect_json(fleet.prospect), "switched": _achievement_json(fleet.achievement)},
        "warnings": list(fleet.server_warnings),
    }


def result_json(result: Result) -> dict[str, Any]:
    """Return the result of one service."""
    record = result.record
    latency = result.objectives.latency
    return {
        "namespace": result.namespace,
        "name": result.name,
        "readyToSwitch": result.is_ready,
        "missing": _missing_json(result.missing),
        "start": _timestamp(record.start),
        "end": _timestamp(record.end),
        "seconds": {
            "compared": record.compared_seconds,
            "notRecorded": record.unrecorded_seconds,
            "loadUnknown": record.unknown_load_seconds,
            "workNotVisible": record.unseen_work_seconds,
        },
        "podHours": {
            "actual": record.actual_pod_hours if record.stretches else None,
            "recommended": record.recommended_pod_hours if record.stretches else None,
        },
        "objectives": {
            "latencyQuantile": result.latency_quantile,
            "latencySeconds": latency.target_seconds if latency else None,
            "errorRatio": result.objectives.error_ratio,
        },
        "differences": [_difference_json(each) for each in result.differences],
        "forecast": _prospect_json(result.prospect),
        "podHoursHiddenByMinimum": result.forecast.hidden_by_minimum,
        "switch": _change_json(result.change) if result.change else None,
        "notes": list(result.notes()),
    }


def _difference_json(judged: JudgedDifference) -> dict[str, Any]:
    difference = judged.difference
    actual = [each.actual for each in difference.stretches]
    recommended = [each.recommended for each in difference.stretches]
    latency = judged.latency
    return {
        "start": _timestamp(difference.start),
        "end": _timestamp(difference.end),
        "actualReplicas": {"min": min(actual), "max": max(actual)},
        "recommendedReplicas": {"min": min(recommended), "max": max(recommended)},
        "extraPodHours": difference.extra_pod_hours,
        "latency": {"seconds": latency.value, "isLowerBound": latency.is_lower_bound, "verdict": latency.verdict},
        "errors": {"ratio": judged.errors.value, "verdict": judged.errors.verdict},
    }


def _names(label: str) -> dict[str, str]:
    namespace, _, name = label.partition("/")
    return {"namespace": namespace, "name": name}


def _dry_run_json(dry_run: DryRun) -> dict[str, Any]:
    return {
        **_names(dry_run.label),
        "readyToSwitch": not dry_run.missing,
        "missing": _missing_json(dry_run.missing),
        "comparedHours": dry_run.hours,
        "forecast": _prospect_json(dry_run.prospect),
        "minimumHidesSaving": dry_run.has_hidden_saving,
    }


def _missing_json(missing: Sequence[Missing]) -> list[dict[str, str]]:
    return [{"need": each.need, "message": each.message} for each in missing]


def _prospect_json(prospect: Prospect | None) -> dict[str, Any] | None:
    if prospect is None:
        return None
    return dict(zip(("used", "leastSaved", "mostSaved", "savedAsRecommended"), map(_usage_json, prospect), strict=True))


def _achievement_json(achievement: Achievement | None) -> dict[str, Any] | None:
    if achievement is None:
        return None
    return {"used": _usage_json(achievement.used), "saved": _usage_json(achievement.saved)}


def _change_json(change: Change) -> dict[str, Any]:
    return {
        "time": _timestamp(change.switched_at),
        "before": _totals_json(change.before) if change.before else None,
        "after": _totals_json(change.after),
        "saved": _usage_json(change.saved),
        "load": change.load,
    }


def _totals_json(totals: Totals) -> dict[str, Any]:
    return {
        "start": _timestamp(totals.start),
        "end": _timestamp(totals.end),
        "recordedHours": totals.hours,
        "runs": totals.runs,
        "used": _usage_json(totals.usage),
        "usedPerThousandRuns": _usage_json(totals.per_thousand_runs),
        "objectivesMetRatio": totals.objectives_met_share,
    }


def _usage_json(usage: Usage | None) -> dict[str, float | None] | None:
    return None if usage is None else dict(zip(("podHours", "coreHours", "gibibyteHours"), usage, strict=True))


def _timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
