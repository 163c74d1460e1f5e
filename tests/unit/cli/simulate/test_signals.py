"""The simulator supplies every signal that the core reads. Otherwise, benchmarks would measure different decisions."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from agentscaler import core
from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler_cli.simulate import operator_policy
from agentscaler_cli.simulate.engine.model import GIBIBYTE, Calls, Variant, Workers
from agentscaler_cli.simulate.run import Timeline, play, prepare
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.signals.expected import WITHOUT_GATE

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

NOT_SIMULATED = {
    SignalName.LATENCY: "no objective of the simulated service is about it",
    SignalName.RUN_SHARE: "every simulated request is a run",
    SignalName.EARLY_RESPONSE_RATE: "all work is done within requests",
    SignalName.PROVIDER_CALL_RATE: "it only shows that the work after early responses is counted",
    SignalName.EXTERNAL_DEMAND: "all work comes as requests",
    SignalName.EXTERNAL_RUNNING: "all work comes as requests",
    SignalName.BACKGROUND_RUNS: "all work is done within requests",
    SignalName.PROVIDER_WAIT_RATIO: "simulated pods reject runs while their breakers are open",
    SignalName.APPLIED_GENERATION: "it only shows that a queue worker has settings",
    SignalName.LONGEST_RUN: "the simulated service has no releases",
    SignalName.IDLE_TIME: "the simulated service never sleeps",
    SignalName.BYPASSING: "it only keeps a service from sleeping",
    SignalName.EXTRA_RUN_RATE: "simulated runs are not nested",
    SignalName.SPARE_WORKERS: "simulated runs have no clients",
    SignalName.GATE_THROTTLED_RATIO: "it only ends a rest, and simulated gates have no CPU limit",
} | dict.fromkeys(WITHOUT_GATE, "the simulated service has a gate; the benchmark without one supplies them itself")


def observations(monkeypatch: pytest.MonkeyPatch, variant: Variant) -> list[Observation]:
    """Return what the operator sees in two minutes of a steady load."""
    seen: list[Observation] = []

    def noting(policy: Any, target: Any, observation: Observation, *rest: Any) -> Any:
        seen.append(observation)
        return decide(policy, target, observation, *rest)

    monkeypatch.setattr(operator_policy, "decide", noting)
    trace = Trace("steady", np.arange(120.0), 120.0, service_seconds=np.full(120, 6.0))
    play(prepare(trace, variant, 0, reference=False), operator_policy.Agentscaler(), Timeline())
    return seen


def test_the_simulator_has_every_signal_that_the_core_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    sources = "".join(path.read_text() for path in Path(core.__file__).parent.rglob("*.py"))
    read = {SignalName[name] for name in re.findall(r"\bSignalName\.([A-Z_0-9]+)", sources)}
    seen = observations(monkeypatch, Variant(workers=Workers.FREE, cache_bytes=GIBIBYTE))
    given = {name for observation in seen for name in observation.signals}
    assert read - given == NOT_SIMULATED.keys()


@pytest.mark.parametrize(
    ("variant", "shows_calls"),
    [(Variant(), False), (Variant(calls=Calls()), True), (Variant(outages=True), True)],
    ids=["gate", "gate with providers", "agent with a breaker"],
)
def test_only_pods_that_count_their_calls_show_them(
    monkeypatch: pytest.MonkeyPatch, variant: Variant, shows_calls: bool
) -> None:
    last = observations(monkeypatch, variant)[-1]
    known = {last.value(name) is not None for name in (SignalName.UPSTREAM_CALL_RATE, SignalName.BREAKER_STATE)}
    assert known == {shows_calls}
