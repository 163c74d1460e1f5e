"""A leak that ends at a heap limit of the agent's runtime, where runs fail and no pod is OOMKilled."""

from __future__ import annotations

from bisect import bisect
from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.stored import stored_state
from tests.support.core.closed_loop import HOUR, Service
from tests.support.core.leaking import REPLACING, aging, run_with_ceiling
from tests.support.effort import SEED, costly_cases, seed_cases

pytestmark = pytest.mark.slow

LEAKED_MIB = (0, 80, 160, 240, 320, 400, 480, 560, 640, 720, 760)
ANONYMOUS_MIB = (84, 206, 324, 406, 516, 672, 762, 760, 768, 773, 777)
"""The memory of an ASP.NET Core 8 agent with a limit of 1 GiB, measured after it had leaked each amount."""
MAPPED_MIB = 80
"""Its mapped files, which a container's working set may include."""
SECONDS_PER_MIB = 6
FAILS_AFTER_SECONDS = 745 * SECONDS_PER_MIB
"""From then on, every run threw OutOfMemoryException."""


def dotnet(spec: dict[str, Any] = REPLACING, *, mapped: float = 0, seed: int = SEED) -> Service:
    def memory(age: float) -> float:
        leaked = min(age / SECONDS_PER_MIB, LEAKED_MIB[-1] - 0.001)
        at = bisect(LEAKED_MIB, leaked) - 1
        share = (leaked - LEAKED_MIB[at]) / (LEAKED_MIB[at + 1] - LEAKED_MIB[at])
        return mapped + ANONYMOUS_MIB[at] + share * (ANONYMOUS_MIB[at + 1] - ANONYMOUS_MIB[at])

    return aging(memory, spec, seed=seed, rate=lambda _: 0.5, per_run=0.5, step=5.0)


def message(service: Service) -> str:
    return next((each.message for each in service.last.conditions if each.type is ConditionType.MEMORY_LEAK), "")


def replaced(service: Service) -> list[str]:
    return [pod for _, decision in service.decisions for pod in decision.leaving_pods]


def at_plateau() -> Service:
    """Return a service whose suspected leak a plateau has disproved. None of its runs has failed yet."""
    service = dotnet().run(FAILS_AFTER_SECONDS - 120)
    assert (message(service), service.state.usage.plateau_bytes > 0) == ("", True)
    return service


@pytest.mark.parametrize("seed", seed_cases(4))
@pytest.mark.parametrize("mapped", costly_cases([0, MAPPED_MIB]))
def test_broken_pods_are_replaced_and_their_successors_go_before_they_break(mapped: float, seed: int) -> None:
    service = dotnet(mapped=mapped, seed=seed)
    shares = run_with_ceiling(service, FAILS_AFTER_SECONDS, 3 * FAILS_AFTER_SECONDS)
    failing_minutes = [minute for minute, share in enumerate(shares) if share]
    assert 0 < len(failing_minutes) <= 10
    assert failing_minutes[-1] - failing_minutes[0] < 10, "runs fail only once"
    assert len(replaced(service)) >= 6
    assert message(service).endswith("heap limit of its own. The operator replaces pods before that.")


@pytest.mark.parametrize("mapped", costly_cases([MAPPED_MIB, 0]))
def test_without_the_opt_in_the_condition_stays_while_runs_fail(mapped: float) -> None:
    service = dotnet({}, mapped=mapped)
    run_with_ceiling(service, FAILS_AFTER_SECONDS, FAILS_AFTER_SECONDS + HOUR)
    assert service.share(ConditionType.MEMORY_LEAK, since=FAILS_AFTER_SECONDS + 360) == 1
    assert "heap limit of its own. Set spec.replaceLeakingPods" in message(service)
    assert replaced(service) == []


@pytest.mark.full
def test_a_heap_limit_is_recognized_while_the_leak_is_still_displacing_garbage() -> None:
    """As measured with ASP.NET Core on kind: the peaks stay at the limit, and the floor rises until the runs fail."""
    heap_limit = 780
    fails_after_seconds = 4 * HOUR

    def memory(age: float) -> float:
        live = min(200 + (heap_limit - 200) * age / fails_after_seconds, heap_limit)
        garbage = 150 if age % 60 >= 30 else 0
        return min(live + garbage, heap_limit)

    service = aging(memory, {}, rate=lambda _: 0.5, per_run=0.5, step=5.0)
    run_with_ceiling(service, fails_after_seconds, fails_after_seconds + 360)
    assert "heap limit of its own" in message(service)


def test_a_restarted_operator_replaces_a_pod_that_breaks_at_a_known_plateau() -> None:
    service = at_plateau()
    service.state = stored_state.decode(stored_state.encode(service.state))
    shares = run_with_ceiling(service, FAILS_AFTER_SECONDS, 900)
    assert any(shares)
    assert shares[-1] == 0
    assert stored_state.decode(stored_state.encode(service.state)).leak.ceiling_bytes > 0


def test_fewer_failures_than_one_pod_would_cause_leave_a_plateau_alone() -> None:
    service = at_plateau()
    service.agent.error_ratio, since = 0.03, service.now
    assert service.run(1800).share(ConditionType.MEMORY_LEAK, since=since) == 0


def test_failures_of_the_provider_leave_a_plateau_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    service = at_plateau()
    observe = service._observe

    def in_outage() -> Observation:
        seen = observe()
        calls = Signal(0.5, Health.FRESH, seen.evaluated_at)
        failing = {SignalName.UPSTREAM_CALL_RATE: calls, SignalName.UPSTREAM_5XX_RATE: calls}
        return replace(seen, signals={**seen.signals, **failing})

    monkeypatch.setattr(service, "_observe", in_outage)
    service.agent.error_ratio, since = 1.0, service.now
    assert service.run(1800).share(ConditionType.MEMORY_LEAK, since=since) == 0


def test_failures_beside_a_heap_that_never_looked_like_a_leak_replace_no_pod() -> None:
    service = aging(lambda age: min(200 + 10 * age, 800), rate=lambda _: 0.5, per_run=0.5, step=5.0).run(900)
    service.agent.error_ratio = 1.0
    assert service.run(1800).share(ConditionType.MEMORY_LEAK) == 0


def test_failures_during_a_pause_of_the_leak_do_not_shorten_the_life_of_pods_for_ever() -> None:
    def memory(age: float) -> float:
        return 300 + 13 * (age - min(max(age - 2100, 0), 900)) / 60

    service = aging(memory, {}, rate=lambda _: 0.5, per_run=0.5, step=5.0).run(2400)
    service.agent.error_ratio = 1.0
    assert service.run(450).state.leak.ceiling_bytes > 0
    service.agent.error_ratio = 0.0
    assert service.run(900).state.leak.ceiling_bytes == 0
