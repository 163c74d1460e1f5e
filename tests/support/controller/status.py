"""The inputs of an object's status."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from agentscaler.controller.status.facts import Delivered, DeliveryState, Inputs, Outcome
from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import project
from agentscaler.policy.resolve import resolve
from agentscaler.stored import settings_file
from tests.support.core.worlds import START, TARGET, observe

SETTINGS = Settings(2, 8, Cache(256 * 2**20, 600), Breaker(50, 30, 60, 10, 2))
DELIVERED = Delivered(DeliveryState.REPORTED, 4, settings_file.text(SETTINGS, 4), 4)


def body(old: Mapping[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    template = {"spec": {"containers": [{"name": "agent", "image": "a:1"}]}}
    return {
        "metadata": {"uid": "u1", "namespace": "ns", "name": "one", "generation": 3, "resourceVersion": "5"},
        "spec": {"template": template, **spec},
        "status": dict(old or {}),
    }


def live(replicas: int = 2, ready: int = 2, **changes: Any) -> LiveState:
    facts = deployment_of(
        {
            "metadata": {"uid": "d1", "namespace": "ns", "name": "one", "resourceVersion": "9", "generation": 1},
            "spec": {"replicas": replicas, "selector": {"matchLabels": {"agentscaler.dev/name": "one"}}},
            "status": {
                "observedGeneration": 1,
                "replicas": replicas,
                "updatedReplicas": replicas,
                "readyReplicas": ready,
                "availableReplicas": ready,
            },
        }
    )
    return replace(LiveState(workload=facts, container="agent", settings_mounted=True), **changes)


def inputs(
    old: Mapping[str, Any] | None = None,
    observation: Observation | None = None,
    *,
    now: float = START,
    decided: bool = True,
    seen: LiveState | None = None,
    before: ControllerState | None = None,
    **spec: Any,
) -> Inputs:
    record = project(body(old, **spec))
    assert record.spec is not None
    resolved = resolve(record.spec)
    observation = observation or observe(now)
    memory = before or ControllerState(settings=SETTINGS, manual_replicas=1)

    return Inputs(
        record=record,
        live=seen or live(),
        resolved=resolved,
        observation=observation,
        decision=decide(resolved.policy, TARGET, observation, memory, now) if decided else None,
        is_new_decision=decided,
        previous_state=memory,
        now=now,
    )


def outcome(made: Inputs, **changes: Any) -> Outcome:
    memory = made.decision.state if made.decision is not None else made.previous_state
    return replace(Outcome(DELIVERED, memory, replicas=2), **changes)
