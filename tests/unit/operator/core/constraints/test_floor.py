"""The operator removes a pod only if its work is visible. Each remedy that a message gives makes it visible."""

from __future__ import annotations

import json
from dataclasses import replace
from math import inf

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.decision import Diagnosis
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.runs import NO_RUNS, ReleaseRuns
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Standby, Target
from agentscaler.stored import stored_state
from agentscaler_cli.terminal.manifest import policy_of
from tests.support.core.worlds import START, Loop, blind, condition, observe

FOUND = 6
BOUNDS = {"min": 1, "max": 20}
DECISION_SECONDS = 15.0


def policy(*, minimum=1, maximum=20, target_seconds=30, replicas=None, **fields):
    bounds = {"max": maximum} | ({} if minimum is None else {"min": minimum}) | (replicas or {})
    latency = target_seconds and {"latency": {"quantile": "0.95", "targetMilliseconds": round(1000 * target_seconds)}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "agent"},
        "objectives": latency or {},
        "tuning": {"replicas": bounds, "workers": {"initial": 4, "max": 4}},
    }
    return policy_of({"spec": spec | fields})


def adopt(**fields):
    target = Target(FOUND, FOUND, memory_limit_bytes=2**30, grace_seconds=600, adopted=True)
    return Loop(policy(**fields), target, ControllerState())


def requests(rate, seconds, **more):
    """Return the signals of a steady flow of requests."""
    rates = {f"request_rate_{window}": rate for window in (60, 120, 300, 600)}
    duration = seconds if rate else Health.IDLE
    return rates | {"in_flight": rate * seconds, "service_time": duration, "latency": duration} | more


QUICK = requests(1.5, 0.08)
RUNS = requests(0.25, 8.0)
NOTHING = requests(0.0, 0.0)
ONLY_QUICK = ReleaseRuns(mean_seconds=0.08, buckets=((0.1, 1.0), (1.0, 1.0)), open_requests=0.1)
JOB_SECONDS = {"metric": "job_seconds", "kind": "Histogram"}


def run(loop, minutes, signals, *, has_gauge=True, buckets=()):
    """Make the decisions of some minutes, and return the last one."""
    for _ in range(round(60 * minutes / DECISION_SECONDS)):
        pods = dict.fromkeys(("pods_reporting", "targets", "targets_up"), float(loop.target.replicas))
        seen = observe(loop.now + DECISION_SECONDS, **pods | signals)
        in_flight = replace(seen.signal(SignalName.IN_FLIGHT), derived=not has_gauge)
        seen = replace(seen, signals={**seen.signals, SignalName.IN_FLIGHT: in_flight}, service_buckets=buckets)
        decision = loop.tick(seen, seconds=DECISION_SECONDS)
    return decision


def pods(loop):
    return loop.target.replicas


def objectives(decision):
    met = condition(decision, ConditionType.OBJECTIVES_MET)
    return met.status, met.reason


def message(decision, kind=ConditionType.OBJECTIVES_MET):
    return condition(decision, kind).message


def restart(loop):
    loop.state = stored_state.decode(json.loads(json.dumps(stored_state.encode(loop.state))))


def release(loop, version, **target):
    loop.target = replace(loop.target, image=f"agent:{version}", template=version, **target)


class TestBeforeTheFirstRun:
    @pytest.mark.parametrize("signals", [QUICK, NOTHING], ids=["quick requests", "no requests"])
    def test_the_pods_stay(self, signals):
        loop = adopt()
        decision = run(loop, 30, signals)
        assert {each.settings.replicas for each in loop.decisions} == {FOUND}
        assert (decision.diagnosis, decision.reason) == (Diagnosis.WORK_NOT_VISIBLE, Reason.NO_RUNS_YET)
        assert objectives(decision) == (None, Reason.NO_RUNS_YET)
        assert "add spec.gate" in message(decision)

    def test_status_says_how_many_would_do_how_long_requests_take_and_what_ends_the_floor(self):
        limited = condition(run(adopt(minimum=None), 10, QUICK), ConditionType.SCALING_LIMITED)
        assert (limited.status, limited.reason) == (True, Reason.NO_RUNS_YET)
        for part in ("the 6 replicas", "1 would do", "about 0.08 s", "has seen a run", "spec.tuning.replicas.min"):
            assert part in limited.message

    def test_a_drifting_run_time_does_not_change_the_message(self):
        loop = adopt()
        before = message(run(loop, 10, QUICK), ConditionType.SCALING_LIMITED)
        assert message(run(loop, 1, requests(1.5, 0.09)), ConditionType.SCALING_LIMITED) == before
        assert "about 0.2 s" in message(run(loop, 1, requests(1.5, 0.2)), ConditionType.SCALING_LIMITED)

    def test_a_quick_service_scales_out_and_returns_to_the_floor(self):
        loop = adopt()
        run(loop, 5, requests(100.0, 0.5))
        assert pods(loop) > 12
        run(loop, 20, QUICK)
        assert pods(loop) == FOUND

    def test_a_tighter_target_makes_the_requests_of_a_quick_service_runs(self):
        loop = adopt()
        assert "tighten spec.objectives.latency to about 10 times" in message(run(loop, 10, QUICK))
        loop.policy = policy(target_seconds=10 * 0.08)
        assert objectives(run(loop, 10, QUICK))[0] is True
        assert pods(loop) == 1

    def test_without_a_latency_objective_a_request_below_a_second_is_no_proof(self):
        loop = adopt(target_seconds=None)
        decision = run(loop, 30, requests(1.5, 0.9))
        assert (pods(loop), objectives(decision)) == (FOUND, (None, Reason.NO_RUNS_YET))
        assert "less than 1 s. If those are the runs, set spec.objectives.latency" in message(decision)
        loop.policy = policy(target_seconds=9)
        assert objectives(run(loop, 10, requests(1.5, 0.9)))[0] is True
        assert pods(loop) == 1

    def test_without_a_latency_objective_a_run_is_a_proof(self):
        loop = adopt(target_seconds=None)
        assert objectives(run(loop, 10, requests(0.25, 1.5)))[0] is True
        assert pods(loop) == 1

    def test_quick_failures_and_slow_outliers_are_no_proof(self):
        loop = adopt()
        run(loop, 20, QUICK | {"error_ratio": 0.005}, buckets=((0.1, 0.9), (1.0, 0.998), (inf, 1.0)))
        assert pods(loop) == FOUND

    def test_open_requests_that_chance_explains_are_no_proof(self):
        loop = adopt()
        run(loop, 20, requests(0.9, 0.5, in_flight=3.0))
        assert pods(loop) == FOUND

    def test_a_failed_query_does_not_turn_quick_requests_into_a_proof(self):
        loop = adopt()
        quick = requests(4.0, 0.5)
        run(loop, 2, quick | {"request_rate_60": Health.ERROR, "request_rate_600": Health.ERROR})
        run(loop, 20, quick)
        assert pods(loop) == FOUND

    def test_a_stated_maximum_wins_and_the_pods_return_when_it_is_raised(self):
        loop = adopt(maximum=3)
        assert "maximum" not in message(run(loop, 10, QUICK), ConditionType.SCALING_LIMITED)
        assert pods(loop) == 3
        loop.policy = policy()
        run(loop, 1, QUICK)
        assert pods(loop) == FOUND

    @pytest.mark.parametrize("count", [2, 9])
    def test_a_count_that_the_user_sets_is_the_new_floor(self, count):
        by_spec, by_hand = adopt(), adopt()
        for loop in (by_spec, by_hand):
            run(loop, 5, QUICK)
        by_spec.policy = replace(by_spec.policy, replicas=replace(by_spec.policy.replicas, manual=count))
        by_hand.target = replace(by_hand.target, replicas=count, ready_replicas=count, sized_through_scale=True)
        for loop in (by_spec, by_hand):
            run(loop, 20, QUICK)
            assert pods(loop) == count

    def test_a_scale_out_that_a_restart_has_lost_does_not_raise_the_floor(self):
        loop = adopt()
        run(loop, 5, QUICK)
        restart(loop)
        loop.target = replace(loop.target, replicas=9, ready_replicas=9, sized_by_us=True)
        run(loop, 20, QUICK)
        assert pods(loop) == FOUND

    @pytest.mark.parametrize("mode", ["Auto", "Recommend"])
    @pytest.mark.parametrize(("in_manifest", "floor"), [(1, FOUND), (3, FOUND), (9, 9)])
    def test_a_workload_that_is_created_again_does_not_lower_the_floor(self, mode, in_manifest, floor):
        loop = adopt(replicas={"mode": mode})
        run(loop, 5, QUICK)
        loop.target = replace(loop.target, replicas=in_manifest, ready_replicas=in_manifest)
        assert run(loop, 20, QUICK).recommended.replicas == floor


class TestCountOfTheOperator:
    """The operator has found 6 pods, and has added more for a peak."""

    PEAK = requests(6.0, 8.0)

    def at_peak(self):
        loop = adopt(minimum=None)
        loop.target = replace(loop.target, sized_through_scale=True)
        run(loop, 0.25, RUNS)
        loop.target = replace(loop.target, sized_by_us=True)
        run(loop, 5, self.PEAK)
        assert pods(loop) > FOUND
        return loop

    def after_the_peak(self, loop):
        loop.policy = policy(minimum=None)
        run(loop, 20, RUNS)
        return pods(loop)

    @pytest.mark.parametrize("mode", ["Recommend", "Off"])
    @pytest.mark.parametrize("is_only_ours", [True, False], ids=["ours", "also in a manifest"])
    def test_a_minute_in_another_mode_makes_no_floor(self, mode, is_only_ours):
        loop = self.at_peak()
        loop.policy = policy(minimum=None, replicas={"mode": mode})
        loop.target = replace(loop.target, sized_by_us=is_only_ours)
        run(loop, 1, self.PEAK)
        assert self.after_the_peak(loop) == FOUND

    @pytest.mark.parametrize("count", [2, 19])
    @pytest.mark.parametrize("way", ["kubectl scale", "spec.replicas"])
    def test_a_count_that_the_user_sets_in_another_mode_is_the_floor(self, count, way):
        loop = self.at_peak()
        loop.policy = policy(minimum=None, replicas={"mode": "Recommend"})
        if way == "spec.replicas":
            loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, manual=count))
        else:
            loop.target = replace(loop.target, replicas=count, ready_replicas=count, sized_by_us=False)
        run(loop, 1, RUNS)
        loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, mode=Mode.AUTO))
        loop.target = replace(loop.target, sized_by_us=True)
        run(loop, 20, RUNS)
        assert pods(loop) == count

    def test_a_new_object_without_a_copy_does_not_find_it_but_finds_the_next_count_of_the_user(self):
        loop = self.at_peak()
        loop.state = ControllerState(capacity=loop.state.capacity)
        assert self.after_the_peak(loop) == 1
        loop.target = replace(loop.target, replicas=4, ready_replicas=4, sized_by_us=False)
        assert self.after_the_peak(loop) == 4

    def test_a_new_object_without_a_copy_keeps_it_until_it_has_seen_a_run(self):
        loop = self.at_peak()
        before = pods(loop)
        loop.state = ControllerState(capacity=loop.state.capacity)
        run(loop, 20, QUICK)
        assert pods(loop) == before

    def test_a_floor_that_0_8_0_has_stored_stays_although_the_operator_has_set_the_count(self):
        loop = self.at_peak()
        stored = {"version": 6, "decided_at": loop.now, "settings": {"replicas": pods(loop)}, "has_seen_run": True}
        loop.state = stored_state.decode(stored | {"found_replicas": 5})
        assert self.after_the_peak(loop) == 5


class TestProof:
    @pytest.mark.parametrize(
        ("signals", "buckets"),
        [
            (RUNS, ()),
            (requests(10.0, 0.3), ((0.1, 0.97), (1.0, 0.97), (10.0, 1.0))),
            (requests(0.0, 0.0, in_flight=2.0), ()),
            (QUICK | {"background_runs": 2.0}, ()),
        ],
        ids=["mean", "beside quick requests", "still open", "model calls"],
    )
    def test_a_run_ends_the_floor(self, signals, buckets):
        loop = adopt()
        assert objectives(run(loop, 20, signals, buckets=buckets))[0] is True
        assert pods(loop) <= 2

    def test_after_a_run_a_night_of_logins_scales_in_even_across_a_restart(self):
        loop = adopt()
        release(loop, "1")
        run(loop, 0.25, RUNS)
        restart(loop)
        assert objectives(run(loop, 30, QUICK))[0] is True
        assert pods(loop) == 1

    def test_an_adopted_workload_also_needs_a_minimum(self):
        loop = adopt(minimum=None)
        decision = run(loop, 20, RUNS)
        limited = condition(decision, ConditionType.SCALING_LIMITED)
        assert (pods(loop), objectives(decision)[0], limited.reason) == (FOUND, True, Reason.BOUNDED_MIN)
        for part in ("1 would do", "Runs take about 8 s", "set spec.tuning.replicas.min"):
            assert part in limited.message
        loop.policy = policy(minimum=1)
        run(loop, 5, RUNS)
        assert pods(loop) == 1
        loop.policy = policy(minimum=None)
        run(loop, 5, RUNS)
        assert pods(loop) == 1, "the floor has ended for good"

    def test_a_workload_that_the_operator_creates_needs_no_minimum(self):
        template = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}
        assert not policy_of({"spec": {"template": template}}).replicas.is_min_unstated


class TestNewRelease:
    BUSY = requests(1.0, 8.0)
    AFTER_BUSY = QUICK | {"service_time": 4.0}
    """The requests are quick now, but the mean of ten minutes still has the runs."""

    def proven(self, signals=BUSY, **fields):
        loop = adopt(**fields)
        release(loop, "1")
        run(loop, 20, signals)
        return loop, pods(loop)

    @pytest.mark.parametrize("target_seconds", [30, None])
    def test_the_runs_of_the_old_release_prove_nothing(self, target_seconds):
        loop, before = self.proven(target_seconds=target_seconds)
        assert 1 < before < FOUND
        release(loop, "2", rolling_out=True, release_runs=ONLY_QUICK)
        run(loop, 3, self.BUSY)
        release(loop, "2", rolling_out=False)
        # The old pods finish their runs for some minutes after the rollout.
        run(loop, 5, self.BUSY | {"pods_reporting": 2.0 * before})
        restart(loop)
        assert objectives(run(loop, 11, self.AFTER_BUSY))[0] is True, "a rollout alone is no reason for an alarm"
        decision = run(loop, 60, QUICK)
        assert (pods(loop), decision.diagnosis) == (before, Diagnosis.WORK_NOT_VISIBLE)
        assert objectives(decision) == (None, Reason.NO_RUNS_YET)

    def test_two_releases_in_a_row_prove_nothing_either(self):
        loop, before = self.proven()
        for version in "23":
            release(loop, version, release_runs=ONLY_QUICK)
            run(loop, 4, self.AFTER_BUSY)
        run(loop, 30, QUICK)
        assert pods(loop) == before

    def test_a_floor_that_returns_adds_no_pod(self):
        loop, _ = self.proven(RUNS)
        release(loop, "2")
        run(loop, 30, QUICK)
        assert {each.settings.replicas for each in loop.decisions[-121:]} == {1}

    @pytest.mark.parametrize(
        ("signals", "own"),
        [
            (BUSY, ReleaseRuns(open_requests=8.0)),
            (RUNS, ReleaseRuns(mean_seconds=8.0)),
            (RUNS, ReleaseRuns(mean_seconds=0.3, buckets=((1.0, 0.97),))),
            (QUICK | {"background_runs": 2.0}, ReleaseRuns(background_runs=1.0)),
        ],
        ids=["open runs", "completed runs", "beside quick requests", "model calls"],
    )
    @pytest.mark.parametrize("are_its_own", [True, False])
    def test_only_its_own_runs_let_the_night_scale_in(self, signals, own, are_its_own):
        loop, before = self.proven()
        release(loop, "2", release_runs=own if are_its_own else NO_RUNS)
        run(loop, 1, signals | {"pods_reporting": 2.0 * before})
        run(loop, 20, QUICK)
        assert pods(loop) == (1 if are_its_own else before)

    def test_one_scrape_with_open_requests_of_its_own_is_no_proof(self):
        loop, before = self.proven()
        for open_requests in (8.0, 0.0) * 4:
            release(loop, "2", release_runs=ReleaseRuns(open_requests=open_requests))
            run(loop, 0.25, self.BUSY)
        run(loop, 20, QUICK)
        assert pods(loop) == before

    def test_runs_that_the_checked_signals_do_not_confirm_are_no_proof(self):
        loop, _ = self.proven()
        release(loop, "2", release_runs=ReleaseRuns(mean_seconds=8.0))
        run(loop, 2, self.BUSY | {"service_time": Health.INVALID})
        assert not loop.state.has_seen_run

    def test_the_old_proof_holds_until_a_pod_has_the_new_template(self):
        loop, _ = self.proven()
        release(loop, "2", is_template_unused=True, release_runs=NO_RUNS)
        run(loop, 20, QUICK)
        assert pods(loop) == 1
        run(loop, 20, self.BUSY)
        before = pods(loop)
        assert before > 1
        release(loop, "2", is_template_unused=False, release_runs=ONLY_QUICK)
        run(loop, 10, self.AFTER_BUSY)
        run(loop, 20, QUICK)
        assert pods(loop) == before

    def test_the_pods_that_serve_after_an_aborted_release_prove_nothing_for_its_next_attempt(self):
        loop, before = self.proven()
        release(loop, "2", release_runs=ONLY_QUICK)
        run(loop, 1, self.BUSY)
        release(loop, "2", is_template_unused=True, release_runs=ReleaseRuns(mean_seconds=8.0))
        run(loop, 1, self.BUSY)
        assert loop.state.has_seen_run
        release(loop, "2", is_template_unused=False, release_runs=ONLY_QUICK)
        run(loop, 20, QUICK)
        assert pods(loop) == before

    @pytest.mark.parametrize("alone_since", [None, 0.0, START])
    def test_a_release_that_0_8_0_has_stored_without_a_proof_still_needs_one(self, alone_since):
        loop = adopt()
        release(loop, "2", release_runs=ONLY_QUICK)
        stored = {"version": 6, "decided_at": START, "settings": {"replicas": FOUND}, "kept_replicas": 5}
        loop.state = stored_state.decode(stored | {"release": {"version": "2", "alone_since": alone_since}})
        run(loop, 20, self.AFTER_BUSY)
        assert pods(loop) == 5

    def test_pods_above_the_found_count_stay_until_the_proof(self):
        loop, before = self.proven(requests(6.0, 8.0), minimum=None)
        assert before > FOUND
        release(loop, "2")
        limited = message(run(loop, 30, QUICK), ConditionType.SCALING_LIMITED)
        assert pods(loop) == before
        assert "spec.tuning.replicas.min" not in limited
        run(loop, 20, RUNS)
        assert pods(loop) == FOUND

    def test_the_kept_pods_return_to_a_workload_that_is_created_again(self):
        loop, before = self.proven()
        release(loop, "2")
        run(loop, 20, QUICK)
        loop.target = replace(loop.target, replicas=1, ready_replicas=1)
        run(loop, 1, QUICK)
        assert pods(loop) == before

    @pytest.mark.parametrize("gate", [{}, {"gate": {}}], ids=["without a gate", "its gate is gone"])
    @pytest.mark.parametrize("minutes_without_pods", [0, 2])
    def test_a_release_that_resets_the_count_and_exports_nothing_gets_its_pods_back(self, gate, minutes_without_pods):
        loop, before = self.proven(**gate)
        release(loop, "2", replicas=1, ready_replicas=1, is_template_unused=True)
        for _ in range(4 * minutes_without_pods):
            loop.tick(blind(), seconds=DECISION_SECONDS)
        release(loop, "2", is_template_unused=False)
        for _ in range(8):
            loop.tick(blind(), seconds=DECISION_SECONDS)
        assert pods(loop) == before > 1

    def test_a_count_that_the_user_lowers_during_a_release_stays(self):
        loop, _ = self.proven()
        release(loop, "2", replicas=2, ready_replicas=2, sized_through_scale=True)
        run(loop, 20, QUICK)
        assert pods(loop) == 2

    def test_the_pods_from_before_a_reset_leave_once_the_release_shows_a_low_load(self):
        loop, _ = self.proven()
        run(loop, 0.25, RUNS)
        release(loop, "2", replicas=1, ready_replicas=1, release_runs=NO_RUNS)
        run(loop, 1, RUNS)
        release(loop, "2", release_runs=ReleaseRuns(mean_seconds=8.0))
        run(loop, 10, RUNS)
        assert pods(loop) == 1

    def test_the_logins_of_the_morning_add_no_pod_to_a_service_with_a_gate(self):
        loop, _ = self.proven(self.BUSY | {"idle_time": 0.0}, gate={})
        release(loop, "2")
        run(loop, 20, NOTHING | {"idle_time": 500.0})
        run(loop, 5, QUICK | {"idle_time": 1.0})
        assert {each.settings.replicas for each in loop.decisions[-21:]} == {1}

    @pytest.mark.parametrize("proof", [{"has_seen_run": True}, {}], ids=["0.7.0", "0.6.0"])
    @pytest.mark.parametrize(("signals", "expected"), [(QUICK, FOUND), (RUNS, 1)], ids=["quick requests", "runs"])
    def test_an_object_of_an_earlier_operator_needs_the_proof_too(self, proof, signals, expected):
        loop = adopt(target_seconds=None)
        release(loop, "1")
        loop.state = stored_state.decode({"version": 6, "decided_at": START, "settings": {"replicas": FOUND}} | proof)
        run(loop, 8, signals)
        assert pods(loop) == expected


class TestGate:
    UNUSED = NOTHING | {"idle_time": 500.0}

    def test_an_unused_service_shrinks_and_its_pods_return_with_requests_that_are_no_runs(self):
        loop = adopt(gate={})
        assert run(loop, 10, self.UNUSED).diagnosis is Diagnosis.IDLE
        assert pods(loop) == 1
        run(loop, 1, NOTHING | {"idle_time": 5.0})
        assert pods(loop) == 1, "a new pod is no request"
        run(loop, 0.25, QUICK | {"idle_time": 1.0})
        assert pods(loop) == FOUND

    def test_a_first_run_does_not_bring_the_pods_back(self):
        loop = adopt(gate={})
        run(loop, 10, self.UNUSED)
        run(loop, 0.25, NOTHING | {"idle_time": 0.0, "in_flight": 1.0})
        run(loop, 1, requests(0.02, 8.0, idle_time=3.0))
        assert {each.settings.replicas for each in loop.decisions[-5:]} == {1}

    def test_the_quick_requests_of_its_last_pods_do_not_wake_a_sleeping_service(self):
        loop = adopt(gate={}, minimum=0)
        run(loop, 1, QUICK)
        loop.target = replace(loop.target, replicas=0, ready_replicas=0, sized_by_us=True, standby=Standby(True, START))
        run(loop, 2, NOTHING | {"request_rate_600": 0.1})
        assert {each.settings.replicas for each in loop.decisions[-8:]} == {0}

    def test_open_requests_that_the_gate_does_not_count_keep_the_pods(self):
        loop = adopt(gate={})
        assert "spec.gate.runs" in message(run(loop, 20, NOTHING | {"idle_time": 0.0}))
        assert pods(loop) == FOUND

    def test_an_unused_service_without_a_minimum_keeps_its_pods(self):
        loop = adopt(gate={}, minimum=None)
        run(loop, 20, self.UNUSED)
        assert pods(loop) == FOUND


class TestEarlyResponses:
    """Some runs are synchronous, so the floor has ended. The other requests start a job."""

    JOBS = requests(1.0, 2.0, early_response_rate=0.75, idle_time=0.0)

    def kept(self, fields=None, **signals):
        loop = adopt(**fields or {"gate": {}})
        decision = run(loop, 20, self.JOBS | signals)
        assert (pods(loop), decision.diagnosis) == (FOUND, Diagnosis.WORK_NOT_VISIBLE)
        assert objectives(decision) == (None, Reason.WORK_NOT_VISIBLE)
        return loop, message(decision)

    def test_providers_and_initial_workers_scale_the_jobs_both_ways(self):
        loop, remedy = self.kept()
        assert "spec.gate.providers" in remedy
        assert "spec.tuning.workers.initial" in remedy
        loop.policy = policy(gate={"providers": ["openai"]}, tuning={"replicas": BOUNDS, "workers": {"initial": 4}})
        counted = self.JOBS | {"provider_call_rate": 1.0}
        assert run(loop, 5, counted | {"background_runs": 24.0}).diagnosis is not Diagnosis.WORK_NOT_VISIBLE
        assert pods(loop) > FOUND
        run(loop, 20, counted | {"background_runs": 6.0})
        assert 2 <= pods(loop) < FOUND

    @pytest.mark.parametrize(
        ("fields", "expected"),
        [
            ({}, (None, Reason.NO_DATA)),
            ({"signals": {"overrides": {"latency": JOB_SECONDS}}}, (True, Reason.WITHIN_OBJECTIVES)),
        ],
        ids=["the responses", "whole jobs"],
    )
    def test_the_objectives_of_counted_jobs_are_met_only_if_they_are_measured(self, fields, expected):
        loop = adopt(gate={"providers": ["openai"]}, **fields)
        decision = run(loop, 20, self.JOBS | {"provider_call_rate": 1.0, "background_runs": 6.0})
        assert objectives(decision) == expected
        assert ("would judge only those responses" in message(decision)) is (expected[0] is None)

    def test_providers_that_the_calls_bypass_count_nothing(self):
        self.kept(provider_call_rate=0.0, background_runs=0.0)

    def test_calls_to_one_provider_remove_no_pod_while_another_is_bypassed(self):
        loop, _ = self.kept()
        loop.policy = policy(gate={"providers": ["openai"]}, tuning={"replicas": BOUNDS, "workers": {"initial": 4}})
        loop.target = replace(loop.target, has_unseen_calls=True)
        run(loop, 20, self.JOBS | {"provider_call_rate": 1.0, "background_runs": 1.0})
        assert pods(loop) == FOUND

    def test_calls_remove_no_pod_whose_capacity_is_only_assumed(self):
        """Six full pods with 2 threads each have 12 calls, which would seem to fit into two pods."""
        fields = {"gate": {"providers": ["openai"]}, "tuning": {"replicas": BOUNDS}}
        self.kept(fields, provider_call_rate=1.0, background_runs=12.0)

    def test_the_pods_can_leave_once_the_requests_are_no_runs(self):
        loop, remedy = self.kept()
        assert "spec.gate.runs" in remedy
        assert objectives(run(loop, 10, RUNS | {"early_response_rate": 0.0}))[0] is True
        assert pods(loop) == 1


class TestWorkBecomesVisible:
    """The first measurement comes from pods that have just started, so it is too low."""

    COUNTING = policy(gate={"providers": ["openai"]}, tuning={"replicas": BOUNDS, "workers": {"initial": 4}})

    @pytest.fixture(params=[QUICK, TestEarlyResponses.JOBS], ids=["no run", "early responses beside runs"])
    def counted(self, request):
        """Return a service whose jobs have been unseen for long, and a function that shows some of them."""
        loop = adopt(gate={})
        loop.target = replace(loop.target, template="without providers")
        run(loop, 20, request.param)
        loop.policy = self.COUNTING
        loop.target = replace(loop.target, template="with providers", release_runs=NO_RUNS)
        run(loop, 0.25, request.param)
        assert pods(loop) == FOUND
        loop.target = replace(loop.target, release_runs=None)

        def show(minutes, jobs):
            run(loop, minutes, request.param | {"provider_call_rate": 1.0, "background_runs": jobs})
            return pods(loop)

        return show

    def test_a_low_first_measurement_removes_no_pod(self, counted):
        assert [counted(0.25, jobs) for jobs in (4.0, 5.0, 11.0, 16.0)] == [FOUND] * 4
        assert counted(1, 28.0) > FOUND

    def test_spare_pods_leave_after_the_stabilization_window(self, counted):
        assert counted(2.5, 5.0) == FOUND
        assert counted(1, 5.0) < FOUND


class TestStatus202:
    """The service has no gate. Its uploads are slow, so they pass as runs."""

    JOBS = requests(1.5, 0.14, early_response_rate=1.4)
    UPLOADS = ((0.1, 0.98), (1.0, 0.98), (5.0, 1.0), (inf, 1.0))

    def test_slow_uploads_beside_it_remove_no_pod(self):
        loop = adopt()
        run(loop, 10, self.JOBS, buckets=self.UPLOADS)
        decision = run(loop, 30, self.JOBS)
        assert (pods(loop), objectives(decision)) == (FOUND, (None, Reason.WORK_NOT_VISIBLE))
        assert "add spec.gate" in message(decision)

    def test_a_gauge_that_the_user_names_counts_the_work(self):
        loop = adopt(signals={"overrides": {"inFlight": {"metric": "jobs_running", "kind": "Gauge"}}})
        assert objectives(run(loop, 20, self.JOBS | {"in_flight": 9.0})) == (None, Reason.NO_DATA)
        assert 1 < pods(loop) < FOUND


class TestCompletionsStop:
    BUSY = requests(2.0, 8.0)
    SILENT = BUSY | {"request_rate_60": 0.0, "in_flight": 0.0}
    BUCKETS = ((1.0, 0.0), (10.0, 1.0))

    def busy(self, *, has_gauge, signals=BUSY):
        loop = adopt()
        run(loop, 10, signals, has_gauge=has_gauge, buckets=self.BUCKETS)
        assert pods(loop) >= 5
        return loop, pods(loop)

    @pytest.mark.parametrize(
        "silent", [SILENT, requests(10.0, 0.01, run_share=0.0)], ids=["no request", "only quick requests"]
    )
    def test_without_a_gauge_the_pods_stay_for_15_minutes(self, silent):
        loop, before = self.busy(has_gauge=False)
        decision = run(loop, 13, silent, has_gauge=False, buckets=self.BUCKETS)
        assert (pods(loop), decision.diagnosis) == (before, Diagnosis.WORK_NOT_VISIBLE)
        assert objectives(decision) == (None, Reason.WORK_NOT_VISIBLE)
        assert "spec.signals.overrides.inFlight, or add spec.gate" in message(decision)
        assert objectives(run(loop, 2, silent, has_gauge=False, buckets=self.BUCKETS))[0] is True
        assert pods(loop) == 1

    def test_the_constraint_ends_when_runs_complete_again(self):
        loop, _ = self.busy(has_gauge=False)
        run(loop, 5, self.SILENT, has_gauge=False, buckets=self.BUCKETS)
        assert objectives(run(loop, 0.25, self.BUSY, has_gauge=False, buckets=self.BUCKETS))[0] is True

    def test_a_load_that_fades_is_no_sign_of_hanging_runs(self):
        loop, _ = self.busy(has_gauge=False)
        run(loop, 10, requests(0.01, 8.0), has_gauge=False, buckets=self.BUCKETS)
        assert objectives(run(loop, 10, NOTHING, has_gauge=False))[0] is True
        assert pods(loop) == 1

    def test_a_gauge_or_a_gate_shows_that_the_traffic_has_ended(self):
        loop, _ = self.busy(has_gauge=True)
        assert objectives(run(loop, 5, self.SILENT))[0] is True
        assert pods(loop) == 1

    def test_a_gauge_or_a_gate_keeps_the_pods_for_as_long_as_runs_hang(self):
        loop, before = self.busy(has_gauge=True)
        hanging = NOTHING | {"in_flight": 4.0 * before, "latency": Health.EMPTY, "service_time": Health.EMPTY}
        assert objectives(run(loop, 30, hanging)) == (None, Reason.WORK_NOT_VISIBLE)
        assert pods(loop) >= before


@pytest.mark.parametrize(("run_share", "status"), [(0.001, True), (0.03, False)], ids=["one run", "many runs"])
def test_quick_requests_do_not_make_a_miss_certain(run_share, status):
    loop = Loop(policy(), Target(1, 1, memory_limit_bytes=2**30), ControllerState(has_seen_run=True))
    signals = requests(10.0, 0.05, latency=48.0, run_share=run_share)
    assert objectives(run(loop, 4, signals))[0] is status
