"""The loads and services on which the ablation exercises the mechanisms of the core."""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import islice

from agentscaler_cli.simulate.engine.model import Growth, Routing, ServiceModel, Variant, Workers
from agentscaler_cli.simulate.operator_policy import product_policy
from agentscaler_cli.simulate.traces.suite import SUITE, Load
from benchmarks.control.cells import PRODUCT, Entry, Group
from benchmarks.control.contest import Arm, group
from benchmarks.control.loads import AnyLoad
from benchmarks.control.plan import FREE, FROZEN, HEAVY
from benchmarks.control.population import TUNING_SEEDS, Kind, agent
from benchmarks.control.profiles import HOUR, Profile, bursts, steady
from benchmarks.control.scenarios import AGENT, BASE_MB, LIMIT_MB, MAX_REPLICAS, SCENARIOS, service


@dataclass(frozen=True, slots=True)
class RandomAgents:
    """Random agents from the seeds for tuning. Each seed of an exercise takes `count` new ones."""

    count: int
    kinds: tuple[Kind, ...]
    arm: Arm


@dataclass(frozen=True, slots=True)
class Exercise:
    """One load on one service, or random agents, which bring their own services and parameters."""

    name: str
    description: str
    load: AnyLoad | RandomAgents
    variant: Variant = FREE
    parameters: tuple[tuple[str, object], ...] = ()
    """Arguments of `Agentscaler`."""
    seed_factor: int = 1
    """A load whose results vary much runs on this multiple of the seeds."""

    def groups(self, seed: int) -> list[Group]:
        """Return the cells of the full core for one seed."""
        load = self.load
        if not isinstance(load, RandomAgents):
            return [Group(load, self.variant, seed, (Entry(PRODUCT, PRODUCT, self.parameters),), clairvoyant=False)]
        drawn = (each for each in map(agent, TUNING_SEEDS) if each.kind in load.kinds)
        return [group(each, load.arm, 0) for each in islice(drawn, seed * load.count, (seed + 1) * load.count)]


def random_agents(*kinds: Kind, count: int = 6, arm: Arm = Arm.UNTOLD) -> Exercise:
    """Return random agents of these kinds, or of all kinds, with `count` agents for each seed."""
    name = "-".join(["random", *kinds, arm])
    description = f"{count} random agents per seed, {arm}: {', '.join(kinds) or 'all kinds'}"
    return Exercise(name, description, RandomAgents(count, kinds or tuple(Kind), arm))


def scenario(name: str) -> Exercise:
    """Return an agent scenario of the control benchmark."""
    found = SCENARIOS[name]
    return Exercise(name, f"the agent scenario: {found.description}", found.load, found.variant, found.parameters)


def _trace(name: str, hours: int | None = None) -> Load:
    found = next(load for load in SUITE if load.name == name)
    return found if hours is None else replace(found, seconds=hours * HOUR)


def _outage(share: float) -> Variant:
    model = ServiceModel(outage_failing_shares=(share, share, share), outage_median_seconds=10 * HOUR)
    return replace(FROZEN, outages=True, model=model)


_BURSTY, _RANDOM = _trace("autothrottle_bursty"), replace(FREE, routing=Routing.RANDOM)
_RANDOM_8 = replace(FROZEN, routing=Routing.RANDOM)
_LARGE_RUNS = service(AGENT.with_memory(BASE_MB, 40))
_TASKS, _WAVES = _trace("agent_day", 3), Profile(bursts(2, 6, 120))
_LATE_BURST = Profile(((0, 3), (2700, 3), (2701, 9), (3000, 9), (3001, 3), (HOUR, 3)))
_LULL = ((1, 6), (630, 6), (631, 1), (900, 1))
_POLICY = product_policy(Workers.FREE, MAX_REPLICAS)
_CACHE = replace(FREE, cache_bytes=256 * 2**20, sticky=True)

BURSTY = Exercise("bursty", "`autothrottle_bursty`, random routing, free workers", _BURSTY, _RANDOM)
BURSTY_RANDOM_8 = Exercise("bursty-random-8", "`autothrottle_bursty`, random routing, 8 workers", _BURSTY, _RANDOM_8)
RAMP = Exercise(
    "ramp", "`r1_ramp2h` at scale 0.3, shared queue, free workers", replace(_trace("r1_ramp2h"), scale=0.3), FREE
)
MLARGE_8 = Exercise(
    "mlarge-8",
    "2 hours of `mlarge_2d`, shared queue, 8 workers; three times the seeds",
    _trace("mlarge_2d", 2),
    FROZEN,
    seed_factor=3,
)
STEADY_8 = Exercise("steady-8", "8 runs/s, shared queue, 8 workers", Profile(steady(8)), FROZEN)
TASKS = Exercise("tasks", "3 hours of `agent_day`, shared queue, free workers", _TASKS, FREE)
TASKS_8 = Exercise("tasks-8", "3 hours of `agent_day`, shared queue, 8 workers", _TASKS, FROZEN)
TASKS_FIXED_GRACE = Exercise(
    "tasks-fixed-grace",
    "`tasks-8`, and the operator cannot grant a longer grace period",
    _TASKS,
    FROZEN,
    parameters=(("extends_grace", False),),
)
WAVES_8 = Exercise("waves-8", "120 s at 6 runs/s and 180 s at 2 runs/s, shared queue, 8 workers", _WAVES, FROZEN)
SHORT_RUNS_8 = Exercise(
    "short-runs-8",
    "runs of 1 s, 60 s at 40 runs/s and 240 s at 5 runs/s, 8 workers",
    Profile(bursts(5, 40, 60), 1),
    FROZEN,
)
SLOW_START_8 = Exercise(
    "slow-start-8",
    "`autothrottle_bursty`, 8 workers, pods that start in 120 s",
    _BURSTY,
    replace(FROZEN, start_up_seconds=120),
)
SLOW_LULLS = Exercise(
    "slow-lulls",
    "630 s at 6 runs/s and 270 s at 1 run/s, 8 workers, pods that start in 180 s",
    Profile(tuple((at + begin, rate) for begin in range(0, HOUR, 900) for at, rate in _LULL)),
    replace(FROZEN, start_up_seconds=180),
)
ONE_WORKER = Exercise(
    "one-worker",
    "runs of 30 s at 0.2 runs/s, random routing, 1 worker",
    Profile(steady(0.2), 30),
    _RANDOM_8.with_workers(1),
)

LONG_RUNS_POOL = Exercise(
    "long-runs-pool",
    "pool of 4, runs of 90 s, 0.25 runs/s, random routing",
    Profile(steady(0.25), 90),
    service(replace(AGENT, pool_size=4, timeout_seconds=600)),
)
SPARE_PODS_POOL = Exercise(
    "spare-pods-pool",
    "pool of 4, runs of 10 s, 0.5 runs/s for 15 minutes, 3 pods at first, no stated capacity; ten times the seeds",
    Profile(steady(0.5, 900), 10, sigma=0.2),
    replace(service(replace(AGENT, pool_size=4)), first_replicas=3, warm_up_seconds=0),
    parameters=(("policy", replace(_POLICY, workers=replace(_POLICY.workers, initial=None))),),
    seed_factor=10,
)
TIGHT_LATENCY = replace(
    scenario("pool-of-4"),
    name="tight-latency",
    description="`pool-of-4` with a p95 latency objective of 10 s, and runs of 4.5 s",
    load=Profile(steady(4), 4.5),
    parameters=(("replicas_max", MAX_REPLICAS), ("latency_seconds", 10.0)),
)

HEAVY_STEADY = Exercise("heavy-steady", "`azure_conv`, shared queue, heavy memory", _trace("azure_conv"), HEAVY)
HEAVY_BURSTY = Exercise("heavy-bursty", "`autothrottle_bursty`, shared queue, heavy memory", _BURSTY, HEAVY)
SUDDEN_GROWTH = Exercise(
    "sudden-growth",
    "runs of 40 MB double in size within 2 minutes, 6 runs/s",
    Profile(steady(6)),
    replace(_LARGE_RUNS, growth=Growth(2, 1800, 1920)),
)
STEEP_GROWTH = Exercise(
    "steep-growth",
    "runs of 5 MB grow tenfold within 5 minutes, 6 runs/s",
    Profile(steady(6)),
    replace(service(AGENT.with_memory(BASE_MB, 5)), growth=Growth(10, 1800, 2100)),
)
SLOW_GROWTH = Exercise(
    "slow-growth",
    "runs of 40 MB triple in size over 40 minutes, then a burst from 3 to 9 runs/s",
    _LATE_BURST,
    replace(_LARGE_RUNS, growth=Growth(3, 300, 2700)),
)
LATE_SAMPLES = Exercise(
    "late-samples",
    "runs of 2 s and 40 MB, 60 s at 15 runs/s and 240 s at 4 runs/s",
    Profile(bursts(4, 15, 60), 2),
    _LARGE_RUNS,
)
LATE_SAMPLES_STEP = Exercise(
    "late-samples-step",
    "runs of 5 s and 20 MB, a burst from 3 to 9 runs/s",
    _LATE_BURST,
    service(AGENT.with_memory(BASE_MB, 20)),
)
LARGE_BASE = Exercise(
    "large-base",
    "an idle pod uses 78 % of its memory limit, runs of 10 MB, 6 runs/s",
    Profile(steady(6)),
    service(AGENT.with_memory(0.78 * LIMIT_MB, 10)),
)
CPU_LIMIT = Exercise(
    "cpu-limit",
    "a CPU limit of 2 cores, 0.2 cores per run, 5 runs/s",
    Profile(steady(5)),
    service(replace(AGENT.with_cpu(0.2), cpu_limit_cores=2)),
)

_TWO_HOURS = Profile(steady(4, 2 * HOUR))
TOTAL_OUTAGE = Exercise("total-outage", "all calls fail for 30 minutes, 4 runs/s, 8 workers", _TWO_HOURS, _outage(1.0))
PARTIAL_OUTAGE = Exercise(
    "partial-outage", "30 % of calls fail for 15 minutes, 4 runs/s", Profile(steady(4)), _outage(0.3)
)
RATE_LIMIT = Exercise(
    "rate-limit",
    "`autothrottle_bursty`, 8 workers, a provider limit of 500 calls per minute",
    _BURSTY,
    replace(FROZEN, calls_per_minute=500),
)

TIGHT_CACHE = Exercise(
    "tight-cache", "`mooncake_conv`; runs and cache compete for memory", _trace("mooncake_conv"), _CACHE
)
ROOMY_CACHE = Exercise(
    "roomy-cache",
    "`mooncake_conv` with runs of 20 MB, which leave memory for the cache",
    _trace("mooncake_conv"),
    replace(_CACHE, model=ServiceModel().with_memory(150, 20)),
)
