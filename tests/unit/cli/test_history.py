"""`agentscaler history` merges the records of the status and of the operator."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from agentscaler.controller.status.document import rfc3339
from agentscaler.stored.decision_records import to_json
from agentscaler_cli.subcommands.inspection.history import changes, merged, table, wide_table
from agentscaler_cli.terminal.formatting import clock
from tests.support.cli.output import printed
from tests.support.cli.records import record
from tests.support.core.worlds import START

HOUR = 3600.0


def body(*records: dict[str, Any]) -> dict[str, Any]:
    return {"metadata": {"namespace": "ns", "name": "one"}, "status": {"records": list(records)}}


def moved(at: float, reason: str = "Demand", **values: tuple[Any, Any]) -> dict[str, Any]:
    return {
        "at": rfc3339(at),
        "reason": reason,
        "summary": f"moved for {reason}",
        "from": {setting: before for setting, (before, _) in values.items()},
        "to": {setting: after for setting, (_, after) in values.items()},
    }


def test_merged_sorts_by_time_and_deduplicates() -> None:
    known = to_json(record(START + 0.7))
    reason = known["decision"]["reason"]
    newest_first = [moved(START + 0.7, reason, replicas=(2, 5)), moved(START - HOUR, replicas=(1, 2))]
    entries = merged(body(*newest_first), (known, to_json(record(START + 5))))
    assert [(each.at, each.source) for each in entries] == [
        (START - HOUR, "status"),
        (START + 0.7, "operator"),
        (START + 5, "operator"),
    ]


def test_full_record_provides_forecast_headroom_and_hpa() -> None:
    decision = record().decision
    (entry,) = merged(body(), (to_json(record()),))
    assert (entry.forecast_runs, entry.margin_runs) == (decision.demand_runs, decision.margin_runs)
    assert entry.hpa_replicas == decision.hpa_replicas
    assert entry.moved_to["replicas"] == decision.settings.replicas
    assert entry.diagnosis == str(decision.diagnosis)


def test_wide_table_shows_only_changed_settings() -> None:
    cache = ({"size": "64Mi", "ttlSeconds": 60}, {"size": "96Mi", "ttlSeconds": 60})
    text = printed(wide_table(merged(body(moved(START, workers=(4, 9), cache=cache)), ()), now=START + 61)).splitlines()
    when, ago, values = text[1].partition(", 61s ago")
    assert (when, ago) == (clock(START), ", 61s ago")
    assert values.split()[:8] == ["-", "4", "->", "9", "64Mi/60s", "->", "96Mi/60s", "-"]
    assert "moved for Demand" in text[1]


def test_unapplied_replica_count_is_shown_with_its_cause() -> None:
    made = record()
    assert made.decision.settings.replicas != made.decision.current.replicas
    (entry,) = merged(body(), (to_json(replace(made, held="runs are not known")),))
    assert "replicas" not in entry.moved_to
    assert "Not applied: runs are not known" in " ".join(printed(table([entry])).split())
    assert changes([entry]) == [entry]


def test_table_fits_80_columns_without_losing_text() -> None:
    summary = "replicas 2 -> 5, workers 8 -> 16: 64 running and 26 queued runs need 5 replicas with 16 workers each"
    record = moved(START, "RestartedFromSize", replicas=(2, 5)) | {"summary": summary}
    lines = printed(table(merged(body(record), ())), width=80).splitlines()
    assert max(map(len, lines)) <= 80
    assert " ".join(" ".join(lines[1:]).split()).endswith(f"{clock(START)[11:19]} RestartedFromSize {summary}")


def test_changes_omits_decisions_that_changed_nothing() -> None:
    changed, quiet = to_json(record()), to_json(record(START + 5))
    quiet["decision"]["settings"] = quiet["decision"]["current"]
    entries = merged(body(moved(START - HOUR, replicas=(1, 2))), (changed, quiet))
    assert len(entries) == 3
    assert changes(entries) == entries[:2]


def test_an_object_without_status_has_no_history() -> None:
    assert merged({"metadata": {"namespace": "ns", "name": "new"}}, ()) == []
