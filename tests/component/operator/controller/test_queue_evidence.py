"""Queue workers whose series are removed, delayed and duplicated at random, on a real Prometheus.

The jobs follow a seeded timeline. Each step reads the past of that timeline, and passes it to the real core and status.
No autoscaler can see a job between two samples, so only a job that is older than `NOTICE_SECONDS` counts. A job that
starts is in neither count until the sample of running jobs arrives. The stabilization window bridges that time.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass, replace

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.controller.resolve import resolve_spec
from agentscaler.controller.status.conditions import conditions
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.controller.tracked_object import TrackedObject
from agentscaler.core.decide import decide
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.kube.watch.store import project
from tests.support.api.corpus import owned
from tests.support.controller.status import DELIVERED, live
from tests.support.effort import seeds
from tests.support.signals.stage import NOW, StagedSeries, collector

SEEDS = seeds(30)
SECONDS, STEP_SECONDS, FIRST_FAULT = 1500, 15, 120
NOTICE_SECONDS = 75
"""A sample may be three intervals old, and a little more once its series has stopped. Then comes one decision."""


@dataclass(frozen=True)
class Layout:
    """The parts of a queue as pairs of metric and labels. A job waits in any one of `waiting`."""

    demand: dict
    waiting: list
    running: tuple
    constant: tuple = ()


def key(name):
    return "redis_key_size", {"db": "db0", "key": name}


def rabbit(state):
    return f"rabbitmq_queue_messages_{state}", {"vhost": "/", "queue": "q"}


def templates(prefix, **parameters):
    return {"template": f"{prefix}-waiting", "runningTemplate": f"{prefix}-running", "parameters": parameters}


PARTITIONS = [("kafka_consumergroup_lag", {"consumergroup": "g", "topic": "t", "partition": each}) for each in "012"]
LAYOUTS = [
    Layout(templates("celery"), [key("celery"), key("celery:3"), key("celery:9")], key("unacked")),
    Layout(
        templates("bullmq", queue="q"),
        [key(f"bull:q:{k}") for k in ("wait", "prioritized", "delayed")],
        key("bull:q:active"),
    ),
    Layout(templates("rabbitmq", queue="q"), [rabbit("ready")], rabbit("unacked")),
    Layout(
        {"template": "kafka-lag", "runningTemplate": "kafka-lag", "parameters": {"group": "g", "topic": "t"}},
        PARTITIONS,
        PARTITIONS[0],
        (("kafka_topic_partitions", {"topic": "t"}, 3),),
    ),
]


class Service:
    def __init__(self, seed, stage):
        self.rng, self.layout, self.namespace = random.Random(seed), LAYOUTS[seed % len(LAYOUTS)], f"seed-{seed}"
        self.jobs = list(self._jobs())
        self._export(stage)
        replicas = {"min": 0, "externalDemand": {**self.layout.demand, "targetPerReplica": 2}}
        self.window = (NOTICE_SECONDS + STEP_SECONDS, 0)[seed // len(LAYOUTS) % 3 // 2]
        replicas["behavior"] = {"scaleDown": {"stabilizationWindowSeconds": self.window}}
        spec = owned(tuning={"replicas": replicas}, signals={"windowSeconds": 60}, prometheus="main")
        metadata = {"uid": self.namespace, "namespace": self.namespace, "name": "one", "resourceVersion": "1"}
        self.tracked = TrackedObject(project({"metadata": metadata, "spec": spec}))
        resolve_spec(self.tracked)
        self.state, self.replicas, self.idle_steps, self.unknown_steps = ControllerState(), 1, 0, 0

    def _jobs(self):
        """Yield each job's part of the queue, and when it arrives, starts and ends."""
        end = 0
        while (arrives := end + self.rng.uniform(120, 400)) < SECONDS:
            starts = arrives + self.rng.uniform(0, 150)
            end = starts + self.rng.uniform(30, 250)
            yield self.rng.choice(self.layout.waiting), arrives, starts, end

    def _size(self, part, second):
        is_running = part == self.layout.running and any(starts <= second < end for _, _, starts, end in self.jobs)
        return float(
            is_running + any(at == part and arrives <= second < starts for at, arrives, starts, _ in self.jobs)
        )

    def _gaps(self, chance):
        """Return periods without samples. A short one delays a series, and a long one removes it."""
        starts = (self.rng.uniform(FIRST_FAULT, SECONDS) for _ in range(2) if self.rng.random() < chance)
        return [(start, start + self.rng.choice((20, 60, 200, 500, SECONDS))) for start in starts]

    def _export(self, stage):
        parts = [*self.layout.waiting, *([self.layout.running] * (self.layout.running not in self.layout.waiting))]
        series = [(*part, lambda second, part=part: self._size(part, second)) for part in parts]
        series += [(name, labels, lambda _, value=value: float(value)) for name, labels, value in self.layout.constant]
        for job in ("broker", "duplicate")[: self.rng.choice((1, 2))]:
            of_exporter = self._gaps(0.3)
            for name, labels, value in series:
                gaps = [*of_exporter, *self._gaps(0.15)]
                stage.series(
                    name,
                    {"namespace": self.namespace, "job": job, "instance": job, **labels},
                    lambda second, value=value, gaps=gaps: (
                        None if any(a <= second < b for a, b in gaps) else value(second)
                    ),
                    first=SECONDS,
                )
        stage.gauge("redis_up", 1, {"namespace": self.namespace, "job": "cache", "instance": "cache"}, first=SECONDS)

    def step(self, observation, second):
        now, resolved = observation.evaluated_at, self.tracked.resolved
        decision = decide(resolved.policy, Target(self.replicas, self.replicas), observation, self.state, now)
        replicas, where = decision.settings.replicas, f"{self.namespace} at {second} s: {decision.summary}"
        inputs = Inputs(self.tracked.record, live(self.replicas, self.replicas), observation, now, resolved, self.state)
        found = conditions(replace(inputs, decision=decision), Outcome(DELIVERED, decision.state, replicas=replicas))
        is_ready = next(each.status for each in found if each.type is ConditionType.READY)
        is_busy = any(starts + NOTICE_SECONDS <= second < end for _, _, starts, end in self.jobs)
        has_job = any(arrives + NOTICE_SECONDS <= second < end for _, arrives, _, end in self.jobs)
        if not self.window:
            has_job &= not any(starts <= second < starts + NOTICE_SECONDS for _, _, starts, _ in self.jobs)
        assert not (is_busy and replicas < self.replicas), f"a busy worker was removed, {where}"
        assert replicas or not has_job, f"a job has no pod, {where}"
        self.idle_steps += is_ready and not replicas
        self.unknown_steps += not is_ready
        self.state, self.replicas = decision.state, replicas


@pytest.mark.full
async def test_no_busy_worker_is_removed_and_no_job_is_missed(prometheus):
    stage = StagedSeries()
    stage.step_seconds = STEP_SECONDS
    services = [Service(seed, stage) for seed in SEEDS]
    await asyncio.to_thread(prometheus.backfill, stage.text)
    signals = collector(prometheus.url, scrape_interval_seconds=STEP_SECONDS)
    for second in range(STEP_SECONDS, SECONDS, STEP_SECONDS):
        seen = await signals.collect([each.tracked.request for each in services], NOW - SECONDS + second + 1)
        for service in services:
            service.step(seen[service.namespace], second)
    await signals.close()
    # Otherwise an operator that never scales to zero, or a timeline without faults, would pass.
    assert all(each.idle_steps for each in services)
    assert sum(bool(each.unknown_steps) for each in services) > len(services) / 3
