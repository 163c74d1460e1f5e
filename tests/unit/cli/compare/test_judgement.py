"""What `agentscaler compare` concludes from a record and a status."""

from __future__ import annotations

from dataclasses import replace
from math import inf

import pytest

from agentscaler.api.conditions import WARNING_STATUS
from agentscaler.core.model.policy import Mode, Objectives, QuantileObjective, ReplicaPolicy
from agentscaler_cli.compare.differences import MAX_SECONDS, largest_differences
from agentscaler_cli.compare.forecast import forecast
from agentscaler_cli.compare.objectives import Verdict, judge_errors, judge_latency
from agentscaler_cli.compare.readiness import Need, Omissions, Present, missing
from agentscaler_cli.compare.readings import Reading
from agentscaler_cli.compare.record import Record, record_of
from agentscaler_cli.compare.result import Result
from tests.support.cli.readings import OWN, readings

STEP_SECONDS = 15
BOUNDS = ReplicaPolicy(min=1, max=20)
COMPLETE = Omissions()


def finding(actual: int, recommended: int | None, *, is_work_visible: bool = True, **more: float) -> Reading:
    return Reading(0, OWN, actual, recommended, work_visible=is_work_visible, **more)


AGREED = finding(4, 4)
MORE = finding(4, 6)
FEWER = finding(4, 3)
UNSEEN = finding(4, 1, is_work_visible=False)
UNKNOWN = finding(4, None, is_work_visible=False)


def record(*parts: tuple[int, Reading | None], interval_seconds: int = 30) -> Record:
    """Return the record of parts that each have their minutes and their finding. None is a gap."""
    seconds = 60 * sum(minutes for minutes, _ in parts)
    return record_of(readings(*parts, interval_seconds=interval_seconds), 0, seconds, STEP_SECONDS)


def needs(state: Present, of: Record) -> list[Need]:
    return [each.need for each in missing(state, of, COMPLETE)]


def present(**changed: tuple[str, str, str]) -> Present:
    """Return a healthy dry run. Each keyword replaces the status, the reason and the message of a condition."""
    healthy = {
        "MetricsAvailable": ("True", "SignalsFresh", ""),
        "ObjectivesMet": ("True", "WithinObjectives", "No objective is missed."),
        "Stalled": ("False", "Progressing", ""),
    }
    conditions = [
        {"type": kind, "status": status, "reason": reason, "message": message}
        for kind, (status, reason, message) in (healthy | changed).items()
    ]
    return Present(Mode.RECOMMEND, {"conditions": conditions})


@pytest.mark.parametrize("interval_seconds", [15, 30, 60, 120])
@pytest.mark.parametrize("left_out", [None, UNKNOWN])
def test_time_without_a_recommendation_counts_for_neither_side(interval_seconds: int, left_out: Reading | None) -> None:
    found = record((120, MORE), (60, left_out), (120, FEWER), interval_seconds=interval_seconds)
    assert found.actual_pod_hours == pytest.approx(16, rel=0.02)
    assert found.recommended_pod_hours == pytest.approx(18, rel=0.02)


def test_a_missed_scrape_is_no_gap() -> None:
    assert record((30, AGREED), (1, None), (29, AGREED)).compared_seconds == 3600


def test_scrapes_before_the_period_only_tell_how_it_began() -> None:
    found = record_of([FEWER._replace(at=-60), MORE._replace(at=-30), AGREED._replace(at=30)], 0, 60, STEP_SECONDS)
    assert [(each.start, each.end, each.recommended) for each in found.stretches] == [(0, 30, 6), (30, 60, 4)]


def test_unseen_work_is_no_saving_but_can_need_more_pods() -> None:
    found = record((60, UNSEEN), (60, finding(4, 5, is_work_visible=False)))
    assert found.recommended_pod_hours == 9
    assert [each.extra_pod_hours for each in largest_differences(found)] == [1]


def test_a_week_of_savings_does_not_hide_a_short_shortage() -> None:
    shortage, *savings = largest_differences(record((5000, FEWER), (6, MORE), (5000, FEWER)))
    assert (shortage.start, shortage.end) == (5000 * 60, 5006 * 60)
    assert [each.end - each.start for each in savings] == [MAX_SECONDS] * 3


def test_only_a_long_agreement_ends_a_difference() -> None:
    found = largest_differences(record((10, MORE), (60, AGREED), (15, MORE), (2, AGREED), (15, MORE)))
    assert [(each.start / 60, each.end / 60) for each in found] == [(70, 102), (0, 10)]


@pytest.mark.parametrize(
    ("seconds", "target_seconds", "verdict"),
    [
        (25, 60, Verdict.MET),
        (25, 10, Verdict.MISSED),
        (25, 30, Verdict.UNKNOWN),
        (45, 30, Verdict.UNKNOWN),
        (60, 60, Verdict.MISSED),
        (60, 120, Verdict.UNKNOWN),
        (None, 30, Verdict.UNKNOWN),
    ],
)
def test_latency_is_judged_only_as_far_as_the_buckets_allow(
    seconds: float | None, target_seconds: float, verdict: Verdict
) -> None:
    objective = QuantileObjective(0.95, target_seconds)
    assert judge_latency(seconds, [1, 10, 60, inf], objective, is_work_visible=True).verdict is verdict


def test_no_objective_is_met_while_the_work_is_not_visible() -> None:
    latency = judge_latency(0.5, [1, 10, inf], QuantileObjective(0.95, 10), is_work_visible=False)
    assert latency.verdict is Verdict.UNKNOWN
    assert judge_errors(0.0, 0.01, is_work_visible=False).verdict is Verdict.UNKNOWN
    assert judge_errors(0.1, 0.01, is_work_visible=False).verdict is Verdict.MISSED


def test_a_mostly_recorded_period_is_enough() -> None:
    assert needs(present(), record((10, None), (5, UNSEEN), (85, FEWER))) == []


@pytest.mark.parametrize(
    ("parts", "need", "words"),
    [
        ([(100, None)], Need.TIME, "podMonitor.enabled"),
        ([(68, None), (2, UNSEEN), (30, AGREED)], Need.TIME, "continue for at least 50 minutes"),
        ([(69, AGREED), (30, None), (1, AGREED)], Need.TIME, "continue for at least 2 hours"),
        ([(30, UNKNOWN), (70, AGREED)], Need.METRICS, "unknown in 30 %"),
        ([(15, finding(20, None, is_work_visible=False)), (85, AGREED)], Need.METRICS, "unknown in 46 %"),
        ([(15, finding(20, 1, is_work_visible=False)), (85, AGREED)], Need.VISIBLE_WORK, "not visible in 46 %"),
        ([(5, finding(4, 3, objectives_met=0)), (95, AGREED)], Need.SAFE_SAVING, "For about 5 minutes"),
        ([(30, UNSEEN), (70, AGREED)], Need.VISIBLE_WORK, "not visible in 30 %"),
        ([(90, AGREED), (10, None)], Need.OPERATOR, "The record ended 10 minutes ago"),
    ],
)
def test_a_healthy_status_does_not_make_up_for_a_bad_record(
    parts: list[tuple[int, Reading | None]], need: Need, words: str
) -> None:
    (found,) = missing(present(), record(*parts), COMPLETE)
    assert found.need is need
    assert words in found.message


@pytest.mark.parametrize(
    ("state", "need"),
    [
        (present(MetricsAvailable=("False", "SignalsEmpty", "Remedy.")), Need.METRICS),
        (
            present(MetricsAvailable=("False", "NoGate", "Remedy."), Stalled=("True", "NoGate", "Remedy.")),
            Need.METRICS,
        ),
        (present(SessionsAtRisk=("True", "Steady", "Remedy.")), Need.HEALTH),
        (present(QueueShared=("False", "Steady", "Remedy.")), Need.HEALTH),
        (present(Stalled=("True", "Forbidden", "Remedy.")), Need.OPERATOR),
    ],
)
def test_a_good_record_does_not_make_up_for_a_bad_status(state: Present, need: Need) -> None:
    (found,) = missing(state, record((100, AGREED)), COMPLETE)
    assert found.need is need
    assert found.message.endswith("Remedy.")


@pytest.mark.parametrize(
    "objectives", [("Unknown", "NoRunsYet"), ("Unknown", "WorkNotVisible"), ("False", "ObjectiveMissed")]
)
def test_the_newest_finding_says_whether_the_work_is_visible(objectives: tuple[str, str]) -> None:
    state = present(ObjectivesMet=(*objectives, "Remedy."))
    (found,) = missing(state, record((99, AGREED), (1, UNSEEN)), COMPLETE)
    assert found.need is Need.VISIBLE_WORK
    assert found.message.endswith("Remedy.")
    assert needs(state, record((100, AGREED))) == [], "a gauge counts the runs that hang"


def test_a_new_release_that_has_not_shown_a_run_yet_does_not_block() -> None:
    assert needs(present(), record((99, AGREED), (1, UNSEEN))) == []


def test_only_the_abnormal_value_of_a_condition_blocks() -> None:
    for kind, abnormal in WARNING_STATUS.items():
        normal = "False" if abnormal == "True" else "True"
        assert needs(present(**{kind.value: (abnormal, "Steady", "")}), record((10, AGREED))), kind
        assert not needs(present(**{kind.value: (normal, "Steady", "")}), record((10, AGREED))), kind


def test_a_blind_night_with_one_pod_does_not_block() -> None:
    assert needs(present(), record((30, finding(1, None, is_work_visible=False)), (70, AGREED))) == []


def test_a_miss_blocks_only_with_a_saving_that_is_lasting_or_present() -> None:
    assert needs(present(), record((50, finding(4, 6, objectives_met=0)), (50, FEWER))) == []
    assert needs(present(), record((5, finding(4, 3, objectives_met=0)), (995, FEWER))) == []
    missing_now = present(ObjectivesMet=("False", "ObjectiveMissed", "8 % of the runs fail."))
    assert needs(missing_now, record((100, FEWER))) == [Need.SAFE_SAVING]
    assert needs(missing_now, record((99, FEWER), (1, MORE))) == []


def test_a_miss_that_only_the_services_metrics_show_blocks_too() -> None:
    of_release_0_8 = record((100, FEWER._replace(info=None)))
    (found,) = missing(present(), of_release_0_8, COMPLETE, of_release_0_8.stretches)
    assert found.need is Need.SAFE_SAVING


@pytest.mark.parametrize(
    ("omissions", "words"),
    [
        (Omissions(spans_clusters=True), "several clusters"),
        (Omissions(has_other_bounds=True), "present bounds"),
        (Omissions(retained_seconds=lambda: 87_000), "If that is its retention, pass --since 24h"),
    ],
)
def test_the_cause_of_a_short_record_is_named(omissions: Omissions, words: str) -> None:
    (found,) = missing(present(), record((90, None), (10, AGREED)), omissions)
    assert words in found.message


@pytest.mark.parametrize(
    ("reading", "bounds", "expected"),
    [
        (finding(20, 6, needed=4), BOUNDS, (2, 16.55, 0, 0)),
        (finding(6, 6, needed=2), ReplicaPolicy(min=6), (6, 6, 4, 0)),
        (finding(14, 3, needed=12), ReplicaPolicy(max=3), (1.5, 3, 0, 9)),
        (finding(4, 1, needed=1, is_work_visible=False), BOUNDS, (4, 4, 0, 0)),
        (finding(0, 0, needed=0), ReplicaPolicy(min=0), (0, 0, 0, 0)),
    ],
)
def test_the_forecast_stays_within_the_bounds_and_says_what_they_hide(
    reading: Reading, bounds: ReplicaPolicy, expected: tuple[float, ...]
) -> None:
    assert forecast(record((60, reading)), bounds) == pytest.approx(expected)


def test_a_missed_objective_is_reported_although_the_counts_agree() -> None:
    state = present(ObjectivesMet=("False", "ObjectiveMissed", "2 % of the runs fail."))
    agreed = record((100, AGREED))
    result = Result(
        "agents", "web", agreed, Objectives(), (), (), forecast(agreed, BOUNDS), missed_objective=state.missed_objective
    )
    assert any("2 % of the runs fail." in note for note in result.notes())
    assert present().missed_objective is None


def test_an_object_needs_a_dry_run_and_a_status() -> None:
    good = record((100, AGREED))
    assert needs(replace(present(), mode=Mode.AUTO), good) == [Need.DRY_RUN]
    assert needs(replace(present(), status={}), good) == [Need.OPERATOR]


def test_mode_auto_beside_an_active_autoscaler_needs_the_handover() -> None:
    conflict = {"type": "Conflict", "status": "True", "reason": "ForeignAutoscaler", "message": "Run handover."}
    assert needs(Present(Mode.AUTO, {"conditions": [conflict]}), record((100, AGREED))) == [Need.HANDOVER]
