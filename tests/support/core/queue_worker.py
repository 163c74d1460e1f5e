"""A queue worker and its observations."""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.policy import (
    JobPolicy,
    Mode,
    Policy,
    QueuePolicy,
    ReplicaPolicy,
    RunningJobs,
    WorkerPolicy,
)
from agentscaler.core.model.settings import SettingName
from tests.support.core.worlds import POLICY, START, Loop

SLOTS = 4
SETTLED = 60
"""Decisions, 5 s apart, that outlast the metrics window and the stabilization window."""
FINISHES = JobPolicy(finish_on_sigterm=True, max_seconds=30)


def worker(jobs: JobPolicy | None = None, minimum: int = 1, **queue: object) -> Policy:
    given = replace(QueuePolicy(RunningJobs.SEPARATE, idles=minimum == 0), **queue)
    return replace(
        POLICY,
        replicas=ReplicaPolicy(min=minimum, max=10, external_target=SLOTS, queue=given),
        workers=WorkerPolicy(Mode.OFF, initial=SLOTS),
        jobs=jobs or JobPolicy(),
        unconfirmed=(SettingName.CACHE, SettingName.CIRCUIT_BREAKER),
    )


def seen(waiting: float | Health | Signal, running: float | Health | Signal = 0, **pods: float) -> Observation:
    """Return an observation in which the pods export only the given signals."""
    signals = dict.fromkeys((SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_60), Signal(None, Health.EMPTY))
    for name, value in {"external_demand": waiting, "external_running": running, **pods}.items():
        if isinstance(value, Signal):
            signals[SignalName[name.upper()]] = value
        else:
            fresh = not isinstance(value, Health)
            signals[SignalName[name.upper()]] = Signal(float(value), Health.FRESH) if fresh else Signal(None, value)
    return Observation(START, signals)


def run(loop: Loop, observation: Observation, decisions: int = SETTLED) -> Decision:
    return [loop.tick(observation) for _ in range(decisions)][-1]
