"""Drawn agents and provider faults, with and without real gates. With the fitting choice, a gate does no harm.

The clock skips idle time, so the results do not depend on the machine's speed.
"""

from dataclasses import replace

import pytest

from benchmarks.gate.cases import REPORTED, drawn, played
from tests.support.effort import seeds

pytestmark = pytest.mark.sends_requests

SEEDS = seeds(24)
"""84 seeds, as with EFFORT=3.5, cover each agent with each fault."""
CASES = {each.name: each for each in REPORTED}


def compared(*cases):
    return zip(played(cases, gated=False), played(cases, gated=True), strict=True)


def test_the_gate_finishes_no_fewer_runs_and_creates_nothing_twice():
    cases = [drawn(seed) for seed in SEEDS]
    results = list(zip(cases, played(cases, gated=False), played(cases, gated=True), strict=True))
    assert [each for each in results if each[2].finished < each[1].finished] == []
    assert [each for each in results if each[2].most_executions > 1] == []
    assert sum(each[2].finished for each in results) > 1.1 * sum(each[1].finished for each in results)


@pytest.mark.full
def test_a_handled_error_reaches_the_agent_without_delay():
    names = ("503, with a fallback", "No connection, with a fallback", "Optional embeddings get 503")
    cases = [replace(CASES[each], seconds=20) for each in names]
    for alone, gated in compared(*cases):
        assert (gated.finished, gated.failed_calls) == (alone.runs, alone.failed_calls)
        assert gated.p95_seconds == pytest.approx(alone.p95_seconds, abs=0.01)


@pytest.mark.full
def test_the_gate_neither_rejects_a_burst_nor_spends_quota_on_futile_retries():
    """These draws have a client that retries for 35 s, and one that never retries while refusals count."""
    assert all(gated.finished >= alone.finished for alone, gated in compared(drawn(44), drawn(57)))


@pytest.mark.full
def test_holding_does_not_slow_a_fan_out_or_the_runs_that_need_no_provider():
    one_path = replace(CASES["The same on one path; 64 workers"], fault_seconds=(5, 30), seconds=25)
    blip = replace(CASES["503 for 1 s, with 30 sub-agents"], runs_per_second=1)
    fan, *mixed = compared(blip, *(replace(one_path, seed=seed) for seed in range(2)))
    assert fan[1].finished == fan[0].runs
    assert fan[1].p95_seconds < fan[0].p95_seconds + 2
    assert [gated.plain_seconds for _, gated in mixed] == pytest.approx([alone.plain_seconds for alone, _ in mixed])


@pytest.mark.full
def test_a_hang_fails_no_call_early_if_the_call_is_held_or_the_timeout_is_short():
    held = replace(CASES["A provider hangs for 50 s"], fault_seconds=(0, 40), seconds=25)
    short = replace(held, agent="falls back", timeout_seconds=2)
    outlasts, impatient = compared(held, short)
    assert outlasts[1].finished >= outlasts[0].finished > 0
    assert impatient[1].failed_calls == impatient[0].failed_calls


@pytest.mark.full
def test_the_tuned_settings_decide_how_many_calls_wait_for_a_provider_that_hangs():
    hangs = replace(CASES["A provider hangs, with a fallback"], fault_seconds=(20, 90), seconds=90)
    cases = [replace(hangs, breaker=each) for each in ((50, 30), (20, 30), (50, 10))]
    (alone,), (usual, sooner, shorter) = played([hangs], gated=False), played(cases, gated=True)
    assert sooner.failed_calls < usual.failed_calls < shorter.failed_calls < alone.failed_calls
    assert usual.finished == alone.finished
