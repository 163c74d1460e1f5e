"""Which scraped values count for an object."""

from __future__ import annotations

import pytest

from agentscaler.core.model.policy import ReplicaPolicy
from agentscaler_cli.compare.readings import Own, Reading, Source, last_misfit, own_readings
from tests.support.cli.readings import OWN, readings

IDENTIFIED = Reading(0, OWN, 4, 4, work_visible=1)
FOREIGN = IDENTIFIED._replace(info=OWN._replace(uid="other"))
ANONYMOUS = IDENTIFIED._replace(info=None)


def source(*parts: tuple[int, Reading | None], **labels: str) -> Source:
    return Source({"job": "operator", "instance": "a", **labels}, readings(*parts))


def minutes(*sources: Source, created_at: float = 0) -> tuple[float, bool]:
    own: Own = own_readings(sources, OWN.uid, created_at, 30)
    return len(own.readings) / 2, own.spans_clusters


def test_an_earlier_object_of_the_same_name_does_not_count() -> None:
    assert minutes(source((50, FOREIGN), (10, IDENTIFIED))) == (10, False)
    assert minutes(source((60, ANONYMOUS)), created_at=50 * 60) == (10, False)


def test_a_record_continues_through_an_upgrade_and_changes_of_the_leader() -> None:
    first = source((21, ANONYMOUS), (18, None), (11, ANONYMOUS), (10, IDENTIFIED))
    second = source((20, None), (20, ANONYMOUS), instance="b")
    assert minutes(first, second) == (60, False)


def test_two_jobs_that_scrape_one_operator_are_one_cluster() -> None:
    assert minutes(source((60, ANONYMOUS)), source((60, ANONYMOUS), job="other", pod="a")) == (60, False)


@pytest.mark.parametrize("labels", [{"instance": "b"}, {"cluster": "b"}])
def test_beside_another_operator_only_identified_readings_count(labels: dict[str, str]) -> None:
    other = source((60, ANONYMOUS), **labels)
    assert minutes(source((60, ANONYMOUS)), other) == (0, True)
    assert minutes(source((50, None), (10, IDENTIFIED)), other) == (10, True)
    assert minutes(source((60, ANONYMOUS)), source((60, FOREIGN), **labels)) == (60, False)


@pytest.mark.parametrize(
    ("recommended", "minimum", "maximum", "fits"),
    [(20, 1, 20, True), (14, 2, 15, True), (14, 1, 3, False), (2, 3, 20, False), (20, 1, 30, False), (1, 0, 20, False)],
)
def test_a_recommendation_counts_if_the_present_bounds_would_not_have_changed_it(
    recommended: int, minimum: int, maximum: int, fits: bool
) -> None:
    found = last_misfit([IDENTIFIED._replace(recommended=recommended)], ReplicaPolicy(min=minimum, max=maximum))
    assert (found is None) == fits


def test_an_anonymous_recommendation_has_to_lie_within_the_bounds() -> None:
    recorded = readings((1, ANONYMOUS._replace(replicas=14, recommended=14)), (1, ANONYMOUS))
    assert last_misfit(recorded, ReplicaPolicy(max=10)) == 30
    assert last_misfit(recorded, ReplicaPolicy(max=14)) is None
    assert last_misfit(recorded, ReplicaPolicy(max=10, assumed_max=10)) is None
