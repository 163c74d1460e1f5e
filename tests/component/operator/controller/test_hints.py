"""Hints in `tuning.json` reach the pods, and have none of the effects of a changed setting."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.controller.decide import decisions
from agentscaler.core.decide import decide as core_decide
from agentscaler.kube.client.paths import CONFIG_MAPS
from agentscaler.kube.manifests.owned_objects import TOUCHED
from tests.support.controller.stage import Stage

GATE = {"port": 8000}
SHARED = {**GATE, "shareQueue": True}
FIXED = {"replicas": {"min": 1, "max": 1}, "workers": {"min": 2, "max": 2}}
Hints = dict[str, int | None]


@pytest.fixture
def hints(monkeypatch: pytest.MonkeyPatch) -> Hints:
    """The hints of every decision, which the test can change."""
    chosen: Hints = {"horizon_seconds": 40, "preferred_runs": 1}
    monkeypatch.setattr(decisions, "decide", lambda *inputs: replace(core_decide(*inputs), **chosen))
    return chosen


def written(stage: Stage) -> tuple[int | None, int | None]:
    tuning = stage.tuning()
    return tuning.get("measurement", {}).get("horizonSeconds"), tuning["workers"].get("preferredConcurrent")


def visible(stage: Stage) -> list[Any]:
    """Return everything that a changed setting would alter."""
    status = stage.status()
    parts = [status.get(key) for key in ("settings", "records", "lastDecision")]
    return [*parts, *status["conditions"], stage.events(), stage.deployment()["spec"], stage.tuning()["generation"]]


@pytest.mark.parametrize("mode", ["Hot", "Restart"])
async def test_changed_hint_reaches_a_gate_and_changes_nothing_else(stage: Stage, hints: Hints, mode: str) -> None:
    stage.apply(gate=SHARED, tuning=FIXED, delivery={"mode": mode})
    await stage.settle()
    assert written(stage) == (40, 1)
    before, marks = visible(stage), [pod["metadata"].get("annotations", {}).get(TOUCHED) for pod in stage.pods()]
    hints.update(horizon_seconds=120, preferred_runs=None)
    await stage.tick(6)
    assert written(stage) == (120, None)
    assert visible(stage) == before
    assert [pod["metadata"].get("annotations", {}).get(TOUCHED) for pod in stage.pods()] != marks


@pytest.mark.usefixtures("hints")
@pytest.mark.parametrize(
    ("spec", "expected"),
    [({"gate": GATE}, (40, None)), ({}, (40, None)), ({"delivery": {"mode": "Restart"}}, (None, None))],
    ids=["gate without a shared queue", "contract", "restart without a gate"],
)
async def test_pods_receive_only_the_hints_that_they_can_use(
    stage: Stage, spec: dict[str, Any], expected: tuple[int | None, None]
) -> None:
    stage.apply(**spec)
    await stage.tick(3)
    assert written(stage) == expected


@pytest.mark.usefixtures("hints")
async def test_operator_restart_keeps_the_file_and_later_settings_keep_the_hints(stage: Stage) -> None:
    stage.apply(gate=SHARED, tuning=FIXED)
    await stage.settle()
    before = stage.config_map()
    stage.start()
    await stage.tick(4)
    assert stage.config_map() == before
    stage.apply(gate=SHARED, tuning=FIXED | {"workers": {"min": 3, "max": 3}})
    await stage.tick()
    assert stage.tuning()["workers"] == {"maxConcurrent": 3, "preferredConcurrent": 1}
    assert "Restored" not in dict(stage.events())


async def test_dry_run_writes_no_hints(stage: Stage, hints: Hints) -> None:
    dry = {name: {"mode": "Recommend"} for name in ("replicas", "workers", "cache", "circuitBreaker")}
    stage.apply(tuning=dry)
    await stage.tick(3)
    path = CONFIG_MAPS.path(stage.namespace, "one-settings")
    before = stage.find(path)
    hints.update(horizon_seconds=120)
    await stage.tick(4)
    assert stage.find(path) == before
    assert "horizonSeconds" not in str(before)
    assert stage.condition("ScalingActive")["reason"] == "RecommendOnly"


@pytest.mark.parametrize(("gate", "expected"), [(SHARED, 2), (GATE, None)], ids=["shared queue", "no shared queue"])
async def test_trial_reaches_only_gates_with_a_shared_queue(
    stage: Stage, hints: Hints, gate: dict[str, Any], expected: int | None
) -> None:
    hints.update(trial_runs=2)
    stage.apply(gate=gate, tuning=FIXED)
    await stage.settle()
    before = stage.tuning()
    assert before["workers"].pop("trialConcurrent", None) == expected
    hints.update(trial_runs=None)
    await stage.tick(6)
    assert stage.tuning() == before


@pytest.mark.parametrize(
    ("spec", "expected"), [({"gate": SHARED}, 0), ({"gate": GATE}, 0), ({}, None)], ids=["shared", "alone", "no gate"]
)
async def test_the_bound_on_extra_runs_reaches_every_gate(
    stage: Stage, hints: Hints, spec: dict[str, Any], expected: int | None
) -> None:
    hints.update(extra_runs=0)
    stage.apply(**spec)
    await stage.tick(3)
    assert stage.tuning()["workers"].get("maxExtraRuns") == expected
