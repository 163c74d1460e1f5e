"""Migrations of the controller state that need a fact about the running service, which `state_versions` lacks.

Each leaves a current state as it is, so callers apply it to every state.
"""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.search import Sign
from agentscaler.core.model.state import ControllerState


def with_current_template_hash(state: ControllerState, former: str, current: str) -> ControllerState:
    """Attribute to a pod template what 0.4.0 has learned under another hash of it, so that it is no new release.

    Args:
        state: The stored state.
        former: The hash that 0.4.0 computed for the live template; empty if it cannot differ.
        current: Today's hash of that template.
    """
    if not former:
        return state
    return replace(
        state,
        capacity=replace(state.capacity, version=state.capacity.version.replace(former, current)),
        pod_limit=replace(state.pod_limit, version=state.pod_limit.version.replace(former, current)),
    )


def with_latency_limit_as_rate(state: ControllerState, observation: Observation) -> ControllerState:
    """Convert the limit on the runs per pod that early releases stored, so that an upgrade removes no pods.

    The search limits a rate, so the old limit stays until a run time has been measured. For example, 4 runs per pod
    that take 10 s each are a pod rate of 0.4.
    """
    if state.latency_limit is None:
        return state
    run_seconds = observation.plausible().at_least(SignalName.SERVICE_TIME) or 0.0
    if run_seconds <= 0:
        return state
    search = replace(state.search, limit=state.latency_limit.concurrency / run_seconds, sign=Sign.LATENCY)
    return replace(state, search=search, latency_limit=None)
