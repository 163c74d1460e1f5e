"""The demo's verdict, on synthetic timelines."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler.sidecar.running import CONTAINER
from demo import report
from demo.judge import Span, changes_in, verdict
from demo.numbers import Check, numbers
from demo.observed import AgentSample, Ceiling, Observations, PodsSample, Replicas, SettingsWrite, UpstreamSample
from demo.plan import Event, Goal, Phase, Script, manifest
from demo.stage import plain_objects
from harness.load_generator import Record

POLICY = manifest().policy
LIMIT = 320 * 2**20
SPIKE = Span(Phase("spike", 60, 5, goal=Goal.SCALED_OUT), 100, 160)
OUTAGE = Span(Phase("outage", 60, 1, ((0, Event.PROVIDER_FAILS),), provider_outage=True), 200, 260)
ILL = ((200.0, 260.0),)
BLIND = Span(Phase("gone", 60, 1, without_metrics=True), 300, 360)
BUSY = Span(Phase("busy", 100, 2, goal=Goal.WORKERS_CAPPED), 400, 500)


def run(at: float, status: Any = "ok", wait: float | None = 0.1) -> Record:
    return Record(at, at + 1, status, 1.0, "pod-1", wait)


def tuned(workers: int, threshold: int = 50) -> dict[str, Any]:
    return {
        "workers": {"maxConcurrent": workers},
        "cache": {"maxBytes": 2**25, "ttlSeconds": 600},
        "circuitBreaker": {"failureRateThresholdPercent": threshold, "waitDurationInOpenStateSeconds": 10},
    }


def decided(before, after, failed_calls):
    """Return the record of a decision about the replicas."""
    others = {"workers": 4, "cache": {}, "breaker": {}}
    settings = {"current": {"replicas": before, **others}, "settings": {"replicas": after, **others}}
    return {
        "observation": {"signals": {SignalName.UPSTREAM_5XX_RATE.value: {"value": failed_calls / 60}}},
        "decision": {**settings, "hpa_replicas": None, "diagnosis": "Steady", "reason": "Demand"},
    }


def a_world() -> Observations:
    """Return a successful run."""
    observed = Observations()
    observed.sizes += [Replicas(90, 2, 2), Replicas(108, 6, 2), Replicas(120, 6, 6)]
    observed.settings_writes += [
        SettingsWrite(80, 1, tuned(4)),
        SettingsWrite(105, 2, tuned(14)),
        SettingsWrite(210, 3, tuned(14, 20)),
    ]
    observed.agents += [AgentSample(at, "pod-1", 4, 1, 0) for at in (99.0, 104.5)]
    observed.agents += [AgentSample(106.5, "pod-1", 14, 2, 0)]
    observed.upstream += [UpstreamSample(200, 0, 0), UpstreamSample(220, 60, 60), UpstreamSample(250, 70, 70)]
    observed.records[210] = decided(6, 6, failed_calls=30)
    observed.metrics_missing_since = 302
    observed.pods += [PodsSample(at, 2, 100 * 2**20, 0, 0) for at in (110.0, 150.0)]
    return observed


def found(observed: Observations, what: str) -> Check:
    spans = (SPIKE, OUTAGE, BLIND, BUSY)
    verdicts = [verdict(POLICY, span, (), observed, LIMIT) for span in spans]
    return next(n for n in numbers(observed, spans, verdicts, None) if n.what.startswith(what))


def test_phase_without_late_or_failed_runs_passes() -> None:
    judged = verdict(POLICY, SPIKE, [run(110), run(120)], a_world(), LIMIT)
    assert judged.broken == ()
    assert judged.requests == 2


def test_phase_fails_if_late_runs_exceed_the_quantile() -> None:
    runs = [run(110, wait=5.5)] + [run(120)] * 18
    assert "queueWait" in verdict(POLICY, SPIKE, runs, a_world(), LIMIT).broken[0]
    assert not verdict(POLICY, SPIKE, [*runs, run(121)], a_world(), LIMIT).broken


def test_client_timeout_counts_as_a_late_run() -> None:
    judged = verdict(POLICY, SPIKE, [run(110, "timeout", None), *[run(120)] * 200], a_world(), LIMIT)
    assert judged.late_share == pytest.approx(1 / 201)


def test_runs_of_other_phases_do_not_count() -> None:
    assert verdict(POLICY, SPIKE, [run(99), run(160)], a_world(), LIMIT).requests == 0


def test_rejected_runs_violate_the_error_objective_except_in_an_outage() -> None:
    runs = [run(at, "rejected", None) for at in (110, 210)] + [run(at) for at in (111, 211)]
    well, outages = (verdict(POLICY, span, runs, a_world(), LIMIT, outages=ILL) for span in (SPIKE, OUTAGE))
    assert "errorRate" in well.broken[0]
    assert not outages.broken
    assert (outages.own_errors, outages.provider_errors) == (0, 1)


def test_run_in_flight_at_the_start_of_an_outage_is_attributed_to_the_provider() -> None:
    calm = Span(Phase("calm", 50, 1), 150, 200)
    assert verdict(POLICY, calm, [run(199.5, "error")], a_world(), LIMIT, outages=ILL).provider_errors == 1
    assert verdict(POLICY, calm, [run(198.5, "error")], a_world(), LIMIT, outages=ILL).own_errors == 1


def test_lost_run_is_never_attributed_to_the_provider() -> None:
    judged = verdict(POLICY, OUTAGE, [run(210, "lost", None)], a_world(), LIMIT, outages=ILL)
    assert judged.own_errors == judged.lost == 1
    assert "errorRate" in judged.broken[0]


def test_brief_memory_excess_is_tolerated_but_an_oom_kill_is_not() -> None:
    def judged(*samples: PodsSample) -> tuple[str, ...]:
        observed = a_world()
        observed.pods[:] = samples
        return verdict(POLICY, SPIKE, [run(110)], observed, LIMIT).broken

    high, low = int(0.9 * LIMIT), int(0.5 * LIMIT)
    assert not judged(PodsSample(105, 2, high, 0, 0), PodsSample(120, 2, low, 0, 0), PodsSample(155, 2, low, 0, 0))
    assert "memory" in judged(PodsSample(105, 2, high, 0, 0), PodsSample(155, 2, low, 0, 0))[0]
    assert "1 OOMKilled" in judged(PodsSample(105, 2, low, 0, 0), PodsSample(155, 2, low, 1, 0))[0]


def test_story_lists_the_changes_of_each_setting() -> None:
    changes = changes_in(SPIKE, a_world())
    assert changes.paths == {"replicas": "2 -> 6", "workers": "4 -> 14"}
    assert changes.replicas == (2, 6)
    assert changes_in(OUTAGE, a_world()).paths == {"circuitBreaker": "50%/10s -> 20%/10s"}
    assert changes_in(BLIND, a_world()).paths == {}


def test_reaction_and_delivery_are_measured_from_what_agents_report() -> None:
    observed = a_world()
    assert found(observed, "spike: time until enough capacity was requested").value == "8.0 s"
    assert found(observed, "time until all agents applied").value == "1.5 s; 1.5 s of 1 writes"


def test_timings_have_no_verdict_however_long_they_are() -> None:
    observed = a_world()
    observed.agents[-1:] = [AgentSample(at, "pod-1", 4, 1, 0) for at in (106.5, 112.5)]
    observed.sizes[1:] = [Replicas(150, 6, 2)]
    timings = [found(observed, what) for what in ("spike: time", "time until all agents applied")]
    assert [timing.value for timing in timings] == ["50.0 s", "7.5 s; 7.5 s of 1 writes"]
    assert [(timing.bar, timing.good) for timing in timings] == [("", None)] * 2


@pytest.mark.parametrize(
    ("scales_out", "goal_reached", "exit_code", "outcome"),
    [
        (False, True, 0, "The objectives were met in every phase."),
        (True, True, 1, "These checks were NOT met: outage: scale-outs."),
        (False, False, 1, "The objectives were NOT met."),
    ],
)
def test_a_missed_check_or_goal_fails_the_demo(scales_out, goal_reached, exit_code, outcome):
    observed = a_world()
    if scales_out:
        observed.records[215] = decided(6, 7, failed_calls=40)
    spans = (replace(SPIKE, reached=goal_reached), OUTAGE)
    result = report.judged(POLICY, LIMIT, observed, spans, (), operator_on=True, seconds=200, script=Script())
    assert (result.exit_code, result.outcome) == (exit_code, f"{outcome} The demo took 200 s.")


def test_reduction_without_metrics_fails_the_phase() -> None:
    def broken(observed: Observations) -> tuple[str, ...]:
        return verdict(POLICY, BLIND, [run(310)], observed, LIMIT).broken

    observed = a_world()
    observed.sizes.append(Replicas(302.5, 5, 5))  # decided before
    assert broken(observed) == ()
    observed.sizes.append(Replicas(330, 4, 4))
    assert broken(observed) == ("reductions of replicas or workers without metrics: 1",)
    observed.settings_writes.append(SettingsWrite(340, 4, tuned(7)))
    assert broken(observed) == ("reductions of replicas or workers without metrics: 2",)


def test_one_lost_run_fails_the_phase() -> None:
    runs = [run(110, "lost", None), *[run(120)] * 200]
    assert verdict(POLICY, SPIKE, runs, a_world(), LIMIT).broken == ("lost runs: 1",)


def test_missed_goal_fails_the_phase() -> None:
    missed, reached = (verdict(POLICY, replace(SPIKE, reached=each), (), a_world(), LIMIT) for each in (False, True))
    assert missed.broken == (f"goal not reached: {Goal.SCALED_OUT}",)
    assert reached.broken == ()


def test_a_backlog_excuses_late_runs_but_not_failed_ones() -> None:
    span = replace(SPIKE, phase=replace(SPIKE.phase, backlog=True))
    late = verdict(POLICY, span, [run(110, wait=9)], a_world(), LIMIT)
    assert (late.late_share, late.broken) == (1, ())
    assert "errorRate" in verdict(POLICY, span, [run(110, "timeout", None)], a_world(), LIMIT).broken[0]


def test_outage_figures_show_scale_outs_and_failed_calls() -> None:
    observed = a_world()
    assert found(observed, "outage: failed provider calls").value == "84"
    assert found(observed, "outage: scale-outs").good
    observed.records[215] = decided(6, 7, failed_calls=12)
    assert found(observed, "outage: scale-outs").good is False


def test_a_scale_out_for_the_load_before_the_outage_is_shown_but_not_judged():
    observed = a_world()
    observed.records[202] = decided(5, 6, failed_calls=0)
    check = found(observed, "outage: scale-outs")
    assert (check.value, check.good) == ("0; 1 before the metrics showed it", True)


def test_an_outage_that_the_operator_never_saw_misses_the_check():
    observed = a_world()
    observed.records[210] = decided(6, 6, failed_calls=0)
    assert found(observed, "outage: scale-outs").good is False


@pytest.mark.parametrize(
    ("ceilings", "value", "good"),
    [
        ([], "none detected", False),
        ([Ceiling(450, 4)], "4, first detected after 350 s", True),
        ([Ceiling(450, 8)], "8, first detected after 350 s", False),
    ],
)
def test_ceiling_figure_is_compared_with_the_pool_size(ceilings: list[Ceiling], value: str, good: bool) -> None:
    observed = Observations(ceilings=ceilings)
    check = found(observed, "concurrency ceiling")
    assert (check.value, check.good) == (value, good)
    assert changes_in(BUSY, observed).paths == ({"ceiling": f"none -> {ceilings[0].runs}"} if ceilings else {})


def test_initial_values_are_rendered_without_the_operator() -> None:
    config_map, deployment = plain_objects(manifest())
    assert deployment["spec"]["replicas"] == POLICY.replicas.min
    assert f'"maxConcurrent": {POLICY.workers.initial}' in config_map["data"]["tuning.json"]
    (gate,) = deployment["spec"]["template"]["spec"]["initContainers"]
    assert gate["name"] == CONTAINER
    assert {"name": "settings", "mountPath": "/etc/agentscaler"} in gate["volumeMounts"]
