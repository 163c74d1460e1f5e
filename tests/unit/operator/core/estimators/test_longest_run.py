"""The longest successful run, and the warning that a release would abort it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.api.grace import period_for_measured
from agentscaler.core.decide import decide
from agentscaler.core.estimators.removal.longest_run import HALF_LIFE_SECONDS, known_seconds
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import JobPolicy
from agentscaler.core.model.state import ControllerState
from agentscaler.stored import stored_state
from tests.support.core.worlds import POLICY, START, TARGET, observe

GATED = replace(TARGET, grace_seconds=600.0)


def decided(longest, state=None, now=START, policy=POLICY):
    return decide(policy, GATED, observe(now, longest_run=longest), state or ControllerState(), now)


def warning(decision):
    return next((each for each in decision.conditions if each.type is ConditionType.GRACE_PERIOD_TOO_SHORT), None)


@pytest.mark.parametrize(("seconds", "period"), [(0, 0), (20, 60), (300, 600), (901, 1860), (10_000, 14_400)])
def test_period_is_twice_the_run_in_whole_minutes_up_to_four_hours(seconds, period):
    assert period_for_measured(seconds) == period


def test_only_a_run_beyond_the_grace_period_is_reported():
    assert warning(decided(600)) is None
    found = warning(decided(900))
    assert (found.status, found.reason) == (True, "RunsOutlastGracePeriod")
    assert "Set terminationGracePeriodSeconds in the pod template to 1800." in found.message


def test_advised_period_ends_the_warning_even_beyond_four_hours():
    assert " to 20000." in warning(decided(20_000)).message


def test_short_jobs_do_not_hide_long_runs():
    policy = replace(POLICY, jobs=JobPolicy(max_seconds=60))
    assert [warning(decided(seconds, policy=policy)).status for seconds in (900, 5)] == [True, False]


@pytest.mark.parametrize("later", [5, 0, Health.EMPTY, Health.ERROR])
def test_run_is_remembered_through_new_pods_an_outage_and_a_restart(later):
    restored = stored_state.decode(stored_state.encode(decided(900).state))
    assert warning(decided(later, restored, START + 3600)) == warning(decided(900))


def test_one_unusual_run_is_forgotten_within_weeks_and_a_weekly_one_is_not():
    state = decided(2400).state
    weeks = [START + count * HALF_LIFE_SECONDS + 60 for count in range(4)]
    assert [known_seconds(state.longest_run, now) for now in weeks] == [2400, 1200, 600, 300]
    assert known_seconds(decided(2000, state, weeks[1]).state.longest_run, weeks[1]) == 2000
    assert known_seconds(state.longest_run, START - 60) == 2400, "the clock has moved backwards"
