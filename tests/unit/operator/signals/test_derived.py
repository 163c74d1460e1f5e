"""Concurrency derived from completed runs, for agents without a gauge. It rises at once and falls late."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from math import inf

import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.signals.evaluation.derived import running_work, work_by_pod
from agentscaler.signals.query.templates import ANSWERING, REQUEST_RATES
from tests.support.core.worlds import POLICY, PROVEN, START, without_stabilization

pytestmark = pytest.mark.varies


def seen(took: float, **rates: float) -> dict[SignalName, Signal]:
    signals = {name: Signal(rates.get(f"r{window}", 0.0), Health.FRESH, START) for name, window in REQUEST_RATES}
    return signals | {SignalName.SERVICE_TIME: Signal(took, Health.FRESH, START)}


@pytest.mark.parametrize(
    ("took", "work"),
    [(5.0, 10.0), (60.0, 120.0), (61.0, 61.0), (250.0, 125.0), (500.0, 50.0), (900.0, 90.0)],
)
def test_derivation_uses_the_shortest_window_that_covers_a_mean_run(took: float, work: float) -> None:
    made = running_work(seen(took, r60=2.0, r120=1.0, r300=0.5, r600=0.1))
    assert made is not None
    assert made.value == pytest.approx(work)
    assert made.derived
    assert made.detail.startswith("derived: ")


def test_no_completed_runs_derive_zero_concurrency() -> None:
    made = running_work(seen(1.0) | {SignalName.SERVICE_TIME: Signal(None, Health.IDLE, START)})
    assert made is not None
    assert (made.value, made.derived) == (0.0, True)


@pytest.mark.parametrize("health", [Health.EMPTY, Health.STALE, Health.ERROR, Health.INVALID])
def test_unknown_inputs_derive_nothing(health: Health) -> None:
    lost = Signal(1.0 if health is Health.STALE else None, health)
    assert running_work(seen(1.0) | {SignalName.SERVICE_TIME: lost}) is None
    assert running_work(seen(1.0) | {SignalName.REQUEST_RATE_60: lost}) is None


def test_partial_inputs_derive_a_partial_signal() -> None:
    made = running_work(seen(1.0, r60=2.0) | {SignalName.REQUEST_RATE_60: Signal(2.0, Health.PARTIAL, START)})
    assert made is not None
    assert made.health is Health.PARTIAL


UP = {"a": 1.0, "b": 1.0, "down": 0.0}


@pytest.mark.parametrize(
    ("gauge", "ended", "late", "known"),
    [
        ({}, {"a": 2.0}, False, {"a": 2.0, "b": inf}),
        ({"a": 3.0}, {"a": 2.0}, True, {"a": 3.0, "b": 0.0}),
        ({"a": 3.0}, {"a": 2.0}, False, {"a": 3.0}),
        ({}, {}, True, {}),
    ],
    ids=["a first run may go on", "no series yet is no run yet", "a gauge that lacks is not known", "nothing is known"],
)
def test_load_by_pod_follows_the_available_metrics(
    gauge: dict[str, float], ended: dict[str, float], late: bool, known: dict[str, float]
) -> None:
    rows = {SignalName.IN_FLIGHT: gauge, SignalName.SERVICE_TIME: ended, ANSWERING: UP}
    assert work_by_pod(rows, late=late) == known


def test_the_pods_of_a_service_that_is_idle_without_series_have_no_runs() -> None:
    assert work_by_pod({ANSWERING: UP}, late=False, is_idle=True) == {"a": 0.0, "b": 0.0}


@dataclass
class Waves:
    """A service whose runs arrive in waves and take a minute. Prometheus sees a run only after it has ended."""

    derived: bool = True
    users: int = 24
    run_seconds: float = 60.0
    rest_seconds: float = 20.0
    now: float = 0.0
    ends: list[float] = field(default_factory=list)
    target: Target = field(default_factory=lambda: Target(replicas=1, ready_replicas=1))
    state: ControllerState = field(default_factory=lambda: ControllerState(capacity=PROVEN))
    sizes: list[tuple[float, int]] = field(default_factory=list)

    def play(self, seconds: float, *, busy: bool = True) -> None:
        """Decide every 5 s for this long. Waves continue while `busy` is true."""
        policy = replace(without_stabilization(), workers=WorkerPolicy(mode=Mode.OFF, initial=8))
        until, wave = self.now + seconds, self.now
        while self.now < until:
            if busy and self.now >= wave:
                self.ends += [self.now + self.run_seconds] * self.users
                wave = self.now + self.run_seconds + self.rest_seconds
            self.now += 5
            decision = decide(policy, self.target, self.observation(), self.state, START + self.now)
            self.state, replicas = decision.state, decision.settings.replicas
            self.target = replace(self.target, replicas=replicas, ready_replicas=replicas)
            self.sizes.append((self.now, replicas))

    def observation(self) -> Observation:
        at = START + self.now
        count = {window: sum(0 <= self.now - end < window for end in self.ends) for _, window in REQUEST_RATES}
        signals = {name: Signal(count[window] / window, Health.FRESH, at) for name, window in REQUEST_RATES}
        took = Signal(self.run_seconds, Health.FRESH, at) if count[600] else Signal(None, Health.IDLE, at)
        signals[SignalName.SERVICE_TIME] = took
        work = running_work(signals)
        assert work is not None
        signals[SignalName.IN_FLIGHT] = replace(work, derived=self.derived)
        shares = ((30.0, 0.0), (60.0, 1.0)) if count[600] else ()
        return Observation(at, signals, shares)

    def least(self, since: float, until: float) -> int:
        return min(size for at, size in self.sizes if since <= at < until)


def test_no_scale_in_while_long_runs_continue() -> None:
    service = Waves()
    service.play(1800)
    assert service.least(300, 1800) >= 3, "24 concurrent runs, 8 per pod"
    trusting = Waves(derived=False)
    trusting.play(1800)
    assert trusting.least(300, 1800) < 3, "the same values from a gauge would be trusted"


def test_scale_in_follows_once_no_run_has_ended_for_a_run_duration() -> None:
    service = Waves()
    service.play(1800)
    quiet = max(service.ends)
    service.play(1200, busy=False)
    assert service.least(quiet, quiet + service.run_seconds) >= 3
    assert service.sizes[-1][1] == POLICY.replicas.min


def test_derived_concurrency_scales_out_at_once() -> None:
    service = Waves()
    service.play(600, busy=False)
    assert service.sizes[-1][1] == 1
    began = service.now
    service.play(100)
    assert max(size for at, size in service.sizes if at > began) >= 3
