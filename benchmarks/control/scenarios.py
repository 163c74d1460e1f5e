"""Short scenarios with ordinary agents: concurrency ceilings, memory that runs do not cause, and uneven routing."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum
from math import inf

from agentscaler_cli.simulate.engine.model import (
    GIBIBYTE,
    MEGABYTE,
    Dependency,
    Routing,
    ServiceModel,
    Variant,
    Workers,
)
from agentscaler_cli.simulate.operator_policy import Agentscaler
from agentscaler_cli.simulate.run import Case, prepare
from benchmarks.control.profiles import HOUR, Profile, bursts, drift, first_burst, steady

MAX_REPLICAS = 20
LIMIT_MB = GIBIBYTE / MEGABYTE
BASE_MB = 200.0
CADVISOR_SECONDS = 15.0
"""The mean interval at which cAdvisor samples memory. All simulated services have it, as those in a cluster do."""
Parameters = tuple[tuple[str, float], ...]


class Kind(StrEnum):
    """Which target for the concurrency ceiling a scenario counts toward."""

    HEALTHY = "Healthy agents"
    """The operator must never set a ceiling."""
    CEILING = "Agents with a ceiling"
    """The operator's last ceiling must be near the true one."""
    OTHER = "Other agents"


@dataclass(frozen=True, slots=True)
class Reference:
    """A second run of the operator on the same requests that shows the right result."""

    label: str
    parameters: Parameters = ()
    variant: Variant | None = None
    """None: the scenario's variant."""


@dataclass(frozen=True, slots=True)
class Scenario:
    """One agent under one load, and its targets. A target of None is not checked."""

    name: str
    description: str
    load: Profile
    variant: Variant
    reference: Reference | None = None
    failed_percent: float | None = 0.5
    p95_ratio: float | None = None
    pods_ratio: float | None = None
    """This ratio and the one above are relative to the reference."""
    parameters: Parameters = (("replicas_max", MAX_REPLICAS),)
    """Arguments of `Agentscaler`, for the reference run too."""
    kind: Kind = Kind.OTHER

    @property
    def last_ceiling(self) -> int | None:
        """The runs that a pod serves at full speed at the end of the load; None if there is no such limit."""
        model = self.variant.model
        pool = model.pool_size if model.pool_period_seconds[1] == inf else None
        most = min(pool or inf, model.usable_cores / model.cpu_mean_cores)
        return None if most == inf else int(most)

    def case(self, seed: int) -> Case:
        """Draw the workload for this seed."""
        return prepare(self.load.trace(seed), self.variant, seed, reference=False)

    def operator(self, *, keep: bool = False) -> Agentscaler:
        """Return the operator as this scenario configures it. With `keep`, it records its decisions."""
        return Agentscaler(keep=keep, **dict(self.parameters))  # type: ignore[arg-type]


AGENT = ServiceModel(cpu_limit_cores=inf, grace_seconds=600, timeout_seconds=60).with_memory(BASE_MB, 2).with_cpu(0.01)
"""A light agent that serves any number of runs at full speed."""


def service(model: ServiceModel = AGENT) -> Variant:
    """Return an agent with a 1 GiB memory limit behind a plain Service."""
    return Variant(
        workers=Workers.FREE,
        routing=Routing.RANDOM,
        memory_limit_bytes=GIBIBYTE,
        warm_up_seconds=300,
        memory_sample_seconds=CADVISOR_SECONDS,
        model=model,
    )


def _healthy(name: str, description: str, load: Profile, timeout: float, model: ServiceModel = AGENT) -> Scenario:
    return Scenario(name, description, load, service(replace(model, timeout_seconds=timeout)), kind=Kind.HEALTHY)


def _pool(name: str, description: str, load: Profile, size: int, timeout: float = 60) -> Scenario:
    model = replace(AGENT, pool_size=size, timeout_seconds=timeout)
    return Scenario(name, description, load, service(model), kind=Kind.CEILING)


def _by_hand(scenario: Scenario) -> Scenario:
    """Compare the scenario with a user who knows the ceiling."""
    ceiling = scenario.last_ceiling
    assert ceiling is not None
    reference = Reference(f"workers.max: {ceiling}", (("workers_max", ceiling),))
    return replace(scenario, reference=reference, p95_ratio=1.3, pods_ratio=1.15)


def _during(scenario: Scenario, begin: float, end: float) -> Scenario:
    """Apply the scenario's pool only between these times."""
    model = replace(scenario.variant.model, pool_period_seconds=(begin, end))
    return replace(scenario, variant=service(model))


def _unforeseen(scenario: Scenario) -> Scenario:
    """Drop the target for failures: the overload is sudden, and some clients time out before new pods are ready."""
    return replace(scenario, failed_percent=None)


def _without_counters(scenario: Scenario) -> Scenario:
    return Scenario(
        f"{scenario.name}-no-counters",
        f"`{scenario.name}` without the cohort counters",
        scenario.load,
        scenario.variant,
        parameters=(*scenario.parameters, ("counts_cohorts", False)),
    )


def _heap(percent: int) -> Scenario:
    model = replace(AGENT.with_memory(percent / 100 * LIMIT_MB, 0), memory_noise_mb=3)
    return Scenario(f"heap-{percent}", f"fixed heap at {percent} % of the limit, 6 runs/s", _STEADY, service(model))


_STEADY = Profile(steady(6))
_POOL_OF_4 = _pool("pool-of-4", "pool of 4, 4 runs/s", Profile(steady(4)), 4)
_ALTERNATING = _healthy(
    "alternating-provider",
    "runs take 5 and 15 s in turns of 150 s, 3 runs/s",
    Profile(steady(3), changes=tuple((300 + 150 * turn, 5 if turn % 2 else 15) for turn in range(20))),
    90,
)
_BATCHES = tuple(change for at in range(300, HOUR, 300) for change in ((at, 40), (at + 10, 4)))
_LARGE_RUNS = service(AGENT.with_memory(BASE_MB, 20))
_BURST = Profile(((0, 3), (2400, 3), (2401, 9), (3000, 9), (3001, 3), (3600, 3)))
_STEP = Profile(((0, 4), (1200, 4), (1201, 9), (3600, 9)))
_UNPINNED = service(AGENT.with_memory(BASE_MB, 30))

_ALL = (
    _healthy("healthy", "6 runs/s", _STEADY, 60),
    _healthy(
        "slow-provider",
        "the provider is 2.5 times slower for 15 minutes, 6 runs/s",
        replace(_STEADY, changes=((1200, 12.5), (2100, 5))),
        60,
    ),
    _ALTERNATING,
    _healthy("drifting-provider", "the provider's speed wanders, 3 runs/s", Profile(steady(3), changes=drift(5)), 90),
    _healthy(
        "uneven-bursts",
        "uneven runs of 10 s and 30 MB, 90 s at 10 runs/s and 210 s at 1 run/s",
        Profile(bursts(1, 10, 90), 10, sigma=1.2),
        600,
        AGENT.with_memory(BASE_MB, 30),
    ),
    _healthy(
        "long-batches",
        "runs of 4 s at 2 runs/s, and 50 runs of 40 s every 5 minutes",
        Profile(bursts(2, 5, 10), 4, changes=_BATCHES),
        600,
    ),
    _healthy(
        "first-burst",
        "a new service with runs of 19 s, a burst from 0.6 to 3 runs/s",
        Profile(first_burst(0.6), 19, sigma=0.45),
        180,
    ),
    _healthy(
        "burst-after-quiet",
        "runs of 15 s and 30 MB, a burst from 0.1 to 3 runs/s",
        Profile(((0, 0.1), (900, 0.1), (901, 3), (1200, 3), (1201, 0.1), (1300, 0.1)), 15, sigma=0.5),
        180,
        replace(AGENT.with_memory(BASE_MB, 30), memory_noise_mb=4),
    ),
    _by_hand(_POOL_OF_4),
    replace(
        _POOL_OF_4,
        name="pool-of-4-least-loaded",
        description="the same with least-loaded routing",
        variant=replace(_POOL_OF_4.variant, routing=Routing.LEAST_LOADED),
    ),
    replace(
        _POOL_OF_4,
        name="pool-of-4-peers",
        description="the same with gates that share their queue",
        variant=replace(_POOL_OF_4.variant, routing=Routing.SHARED, peers=True),
    ),
    replace(
        _by_hand(_POOL_OF_4),
        name="pool-of-4-slo",
        description="the same with a p95 latency objective of 17.5 s",
        parameters=(*_POOL_OF_4.parameters, ("latency_seconds", 17.5)),
    ),
    _by_hand(
        _pool(
            "pool-of-4-ramp",
            "pool of 4, rising from 0.4 to 4 runs/s",
            Profile(((0, 0.4), (300, 0.4), (1500, 4), (3600, 4))),
            4,
        )
    ),
    _unforeseen(
        _pool(
            "pool-of-4-step",
            "pool of 4, runs of 3 s, a step from 0.7 to 3.5 runs/s",
            Profile(((0, 0.7), (599, 0.7), (600, 3.5), (2400, 3.5)), 3),
            4,
            30,
        )
    ),
    _during(_pool("pool-removed", "a pool of 4 is removed after 20 minutes, 4 runs/s", _POOL_OF_4.load, 4), 0, 1200),
    _unforeseen(
        _during(
            _pool(
                "pool-appears",
                "a pool of 3 appears after 10 minutes, runs of 1 s, 5.5 runs/s",
                Profile(steady(5.5, 1800), 1),
                3,
                20,
            ),
            600,
            inf,
        )
    ),
    _pool("pool-of-1", "pool of 1, runs of 10 s, 0.12 runs/s", Profile(steady(0.12), 10), 1, 90),
    replace(
        _pool(
            "pool-of-2-rare",
            "pool of 2, uneven runs of 60 s, 0.1 runs/s for 4 hours",
            Profile(steady(0.1, 4 * HOUR), 60, sigma=1.2),
            2,
            600,
        ),
        failed_percent=None,  # 0.6 % of these runs last longer than the timeout without any wait.
    ),
    _pool(
        "pool-of-8-burst",
        "a new service with a pool of 8 and runs of 19 s, a burst from 0.3 to 1.5 runs/s",
        Profile(first_burst(0.3), 19, sigma=0.45),
        8,
        180,
    ),
    _by_hand(_pool("pool-of-10", "pool of 10, 8 runs/s", Profile(steady(8)), 10)),
    _pool(
        "pool-of-40",
        "pool of 40, uneven runs of 20 s, rising from 1 to 8 runs/s",
        Profile(((0, 1), (1200, 8), (3600, 8)), 20, sigma=1.0),
        40,
        180,
    ),
    _by_hand(
        Scenario(
            "one-core",
            "one usable core, 0.2 cores per run, no CPU limit, 5 runs/s",
            Profile(steady(5)),
            service(replace(AGENT.with_cpu(0.2), usable_cores=1)),
            kind=Kind.CEILING,
        )
    ),
    _without_counters(_ALTERNATING),
    _without_counters(_POOL_OF_4),
    _heap(82),
    _heap(95),
    Scenario(
        "page-cache",
        "page cache grows to 95 % of the limit, 6 runs/s",
        _STEADY,
        service(replace(AGENT, page_cache_mb_per_run=1)),
    ),
    Scenario(
        "retained-memory",
        "20 MB per run that is never returned, a burst from 3 to 9 runs/s",
        _BURST,
        service(replace(_LARGE_RUNS.model, retains_memory=True)),
        Reference("memory is returned", variant=_LARGE_RUNS),
    ),
    Scenario(
        "lagging-samples",
        "20 MB per run, sampled every 10 to 20 s, a burst from 3 to 9 runs/s",
        _BURST,
        _LARGE_RUNS,
        Reference("sampled at each scrape", variant=replace(_LARGE_RUNS, memory_sample_seconds=0)),
    ),
    Scenario(
        "shared-dependency",
        "for 10 minutes a shared database serves 15 of the 30 concurrent runs, 6 runs/s",
        _STEADY,
        replace(service(), dependency=Dependency(15, 1200, 1800)),
        Reference("no bottleneck", variant=service()),
        failed_percent=None,  # No number of pods prevents these failures.
        pods_ratio=1.5,
    ),
    Scenario(
        "pinned",
        "keep-alive clients, 30 MB per run, a step from 4 to 9 runs/s",
        _STEP,
        replace(_UNPINNED, routing=Routing.PINNED),
        Reference("random routing", variant=_UNPINNED),
        failed_percent=None,  # New pods get no traffic.
        pods_ratio=1.15,
    ),
    Scenario(
        "pinned-close",
        "the same, and a gate with a queue answers `Connection: close`",
        _STEP,
        replace(_UNPINNED, routing=Routing.PINNED, close_when_queued=True),
        Reference("random routing", variant=_UNPINNED),
        p95_ratio=1.3,
    ),
)
SCENARIOS = {scenario.name: scenario for scenario in _ALL}
