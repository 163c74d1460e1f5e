"""Situations in which a hold or an open breaker could leave an agent worse off than without a gate."""

import json
import os
import re
import subprocess
import sys

import pytest

from benchmarks.baseline import PACKAGES
from benchmarks.gate.pods import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("hold-scenes")]  # one worker runs the scenes


@pytest.fixture(scope="module")
def played():
    path = os.pathsep.join(str(ROOT / each) for each in (*PACKAGES, "."))
    environment = {"PYTHONPATH": path, "PYTHONHASHSEED": "0", "SSL_CERT_FILE": os.devnull}
    command = [sys.executable, "-m", "tests.support.gate.hold_scenes"]
    return json.loads(subprocess.check_output(command, env=environment, cwd=ROOT))


@pytest.fixture
def seen(played):
    return {scene: observed for scene, (observed, _) in played.items()}


@pytest.fixture
def logged(played):
    return {scene: lines for scene, (_, lines) in played.items()}


def test_an_open_breaker_fails_fast_with_a_connection_error_if_the_provider_is_silent(seen):
    assert seen["hang"]["same"] == ["connection error", 0]


def test_an_open_breaker_leaves_a_short_timeout_to_the_client(seen):
    assert seen["hang"]["short"] == "timeout"


def test_an_open_breaker_sends_a_call_that_waits_longer_than_those_that_timed_out(seen):
    assert seen["hang"]["patient"] == 200


def test_an_open_breaker_sends_the_retries_beyond_the_default_of_an_sdk(seen):
    assert seen["hang"]["persistent"] == "timeout"


def test_an_open_breaker_sends_a_call_that_limits_its_own_hold(seen):
    assert seen["hang_with_header"] == ["timeout"] * 3


def test_only_a_call_that_is_not_held_gets_the_connect_timeout_of_its_sdk(seen):
    not_held, (status, seconds) = seen["dropped"]
    assert not_held == ["connection error", pytest.approx(5)]
    assert (status, seconds >= 10) == (502, True)


@pytest.mark.parametrize("scene", ["catches_timeouts", "catches_connect_timeouts"])
def test_an_agent_that_fails_on_a_connection_error_gets_its_timeouts_again(seen, scene):
    assert seen[scene] == [1, pytest.approx(21)]


def test_an_agent_that_handles_a_connection_error_keeps_failing_fast(seen):
    assert seen["catches_both"] == [0, pytest.approx(1)]


def test_a_hold_does_not_save_a_run_whose_client_has_sent_it_again(seen):
    assert seen["client_leaves"] == ["sent again"]


def test_the_end_of_a_hold_does_not_save_a_run_whose_client_has_left(seen):
    assert seen["recovers_unnoticed"] == []


def test_no_run_acts_twice_if_an_outage_ends_as_its_client_gives_up(seen):
    assert seen["clients_retry"] == list(range(40))


def test_a_call_that_changes_stored_state_is_sent_once(seen):
    received = dict(seen["stateful"])
    assert received.pop("stateless") > 1
    assert received == {"path": 1, "unknown": 1, "field": 1, "container": 1}


def test_held_calls_do_not_wait_for_the_answer_to_a_long_probe(seen):
    statuses, seconds = seen["long_calls"]
    assert statuses == [200] * 30
    assert seconds < 10 + 45 + 8


def test_a_client_can_renew_a_token_that_expires_during_a_hold(seen):
    assert seen["token"] == [200, 401]


def test_pings_reach_a_client_before_its_timeout(seen):
    assert seen["pings"] == 200


def test_a_full_hold_neither_ends_the_retries_of_an_sdk_nor_delays_its_fallback_again(seen):
    (few, few_seconds), (many, _) = seen["short_hold"]
    assert (few, many) == (503, 200)
    assert few_seconds < 35


def test_a_tight_limit_rejects_runs_before_they_start_even_if_their_prompts_are_the_same(seen):
    finished, failed_after_start = seen["tight_limit"]
    assert finished >= 12
    assert failed_after_start <= 4


def test_a_held_call_is_not_sent_with_too_little_of_its_timeout_left(seen):
    assert seen["late"] == [[200] * 4, [1] * 4]


@pytest.mark.parametrize(
    ("scene", "reason"),
    [
        ("client_leaves", "client_left"),
        ("clients_retry", "client_timeout"),
        ("stateful", "not_repeatable"),
        ("short_hold", "half_of_timeout"),
        ("late", "too_late"),
        ("bad_prompts", "fails_alone"),
        ("dropped", "max_hold_header"),
        ("other_model", "other_model_works"),
    ],
)
def test_the_log_names_the_rule_that_ended_a_hold(logged, scene, reason):
    assert reason in re.findall(r"\((\w+)\)", " ".join(logged[scene]))


@pytest.mark.parametrize("scene", ["long_calls", "catches_both"])
def test_nothing_is_logged_for_a_call_that_is_saved_or_never_held(logged, scene):
    assert logged[scene] == []


def test_an_outage_logs_one_line_a_minute_without_the_text_of_a_request(seen, logged):
    assert seen["long_outage"] == [503] * 45
    why = "The agent gets the error of its first attempt, so that it can retry or fall back."
    assert logged["long_outage"] == [f"The hold of a call to main has ended (first_attempt). {why}"] * 2


def test_a_partial_outage_with_status_500_fails_only_the_prompts_that_always_fail(seen):
    assert seen["partial_outage"]["failed"] == ["bad before", "bad", "bad after"]


def test_a_prompt_that_always_fails_still_fails_soon(seen):
    assert seen["partial_outage"]["sent"] == 3, "without a sign of an outage, only the SDK repeats it"
    assert seen["partial_outage"]["alone"] < 15
    assert seen["partial_outage"]["beside"] < 40


def test_a_prompt_that_always_gets_500_or_502_is_sent_at_most_9_times_with_the_retries_of_its_client(seen):
    assert len(seen["bad_prompts"]) == 8
    assert {prompt: sent for prompt, sent in seen["bad_prompts"].items() if sent > 9} == {}


def test_a_prompt_gets_more_attempts_while_half_of_the_others_need_a_retry_too(seen):
    assert seen["unlucky_prompt"] == []


def test_three_cured_calls_show_a_partial_outage_to_a_pod_with_few_calls(seen):
    assert seen["unlucky_at_light_load"] == []


def test_a_call_outlasts_25_seconds_of_503_or_529_although_other_calls_succeed(seen):
    assert seen["lone_overload"] == []


def test_waves_of_502_fail_no_run_although_the_breaker_opens_late(seen):
    assert [each for each in seen["waves"]["failed"] if not each.startswith("bad")] == []
    assert seen["waves"]["sent"] < 4 * 90, "the retry budget paces the held calls"


def test_prompts_that_always_get_502_are_not_taken_for_an_outage(seen):
    assert max(seen["waves"]["alone"]) < 30
    assert seen["waves"]["beside"] < 60


def test_a_wave_of_502_is_held_for_a_client_that_does_not_number_its_retries(seen):
    assert seen["uncounted_retries"] == [200, 200]
