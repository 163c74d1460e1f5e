"""One service under one workload in virtual time. It carries out the orders of a policy."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf, isfinite
from zlib import crc32

import numpy as np

from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, MAX_SPEED, QUICK_SPEED
from agentscaler.core.model.open_calls import WARM_UP_SECONDS
from agentscaler.core.model.settings import Breaker
from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.execution import kernel
from agentscaler_cli.simulate.engine.fleet import IDLE_FIRST, NEWEST_FIRST, RANDOM
from agentscaler_cli.simulate.engine.model import MEGABYTE, Refusal, Resource, Routing, ServiceModel, Variant
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.workload import Workload

SCALE_IN = {"idle": IDLE_FIRST, "newest": NEWEST_FIRST, "random": RANDOM}
"""Which pods are terminated first: by deletion cost, in Kubernetes' default order, or at random."""
DECISION_SECONDS = 15.0
"""The phase of scrapes and decisions is drawn from this interval."""
FULL_OUTCOMES = {None: c.NOT_SENT, Refusal.TOO_MANY_REQUESTS: c.ANSWERS_429, Refusal.UNAVAILABLE: c.ANSWERS_503}


class TooManyPodsError(ValueError):
    """A policy requested more pods than the simulator supports."""


@dataclass(frozen=True, slots=True)
class Orders:
    """The settings that a policy requests. None leaves the workers, the cache or the breaker unchanged."""

    replicas: int
    workers: int | None = None
    cache_bytes: int | None = None
    breaker: Breaker | None = None
    horizon_seconds: int | None = None
    """None: the pods' default."""
    preferred_runs: int | None = None
    """None: the worker limit."""
    trial_runs: int | None = None
    """None: there is no scout."""


class World:
    """The service. It starts with `workload.first_replicas` ready pods."""

    def __init__(
        self,
        workload: Workload,
        variant: Variant,
        *,
        breaker: Breaker | None = None,
        scale_in: str = "newest",
        live: bool = False,
        replicas: int | None = None,
        interpreted: bool = False,
    ) -> None:
        """Set up the service.

        Args:
            workload: the requests.
            variant: the properties of the service.
            breaker: the initial circuit breaker settings of all pods; None: no breaker.
            scale_in: a key of `SCALE_IN`.
            live: whether to keep per-second statistics.
            replicas: the initial number of ready pods; None: as the variant says, or derived from the workload.
            interpreted: whether Python interprets the kernel, which saves its compilation.
        """
        self._kernel = kernel(interpreted=interpreted)
        self.workload, self.variant = workload, variant
        phase = workload.phase * DECISION_SECONDS
        self.decision_phase = phase
        scrape_phase = phase % variant.scrape_seconds
        outages = workload.outages
        self.state = c.empty(
            workload.requests,
            _constants(variant),
            workload.start_up,
            (outages.begin, outages.end, outages.share),
            draws=np.random.default_rng([workload.seed, crc32(workload.name.encode()), 10]).random((2, c.DRAWS)),
            call_sums=workload.call_sequence.sums,
            connections=variant.connections,
        )
        self.state.constants[c.CALL_GRID] = workload.call_sequence.grid_seconds
        self.warm_up_pod_seconds = 0.0
        self._max_workers = c.MAX_WORKERS - variant.model.lane_places
        self._scale_in = SCALE_IN[scale_in]
        ints, world = self.state.ints, self.state.world
        ints[c.WORKERS] = ints[c.NEW_WORKERS] = min(variant.model.workers, self._max_workers)
        ints[c.PREFERRED_RUNS] = ints[c.NEW_PREFERRED_RUNS] = c.MAX_WORKERS
        world[c.HORIZON] = world[c.NEW_HORIZON] = DEFAULT_HORIZON_SECONDS
        self.breaker = breaker
        world[c.CACHE_LIMIT_MB] = world[c.NEW_CACHE_MB] = variant.cache_bytes / MEGABYTE
        if breaker is not None:
            self.state.breaker[:] = self.state.new_breaker[:] = _breaker(breaker)
        if live:
            world[c.NEXT_SECOND] = 1.0
        replicas = variant.first_replicas if replicas is None else replicas
        self.first_replicas = workload.first_replicas(variant.model) if replicas is None else replicas
        self._kernel.begin(self.state, self.first_replicas, scrape_phase)
        self._view = View(self.state, scrape_phase, live=live)

    @property
    def now(self) -> float:
        """Virtual seconds."""
        return float(self.state.world[c.NOW])

    def advance(self, until: float) -> None:
        """Run the simulation up to the given time."""
        if self.variant.growth is not None:
            self.state.constants[c.MEM_RUN] = self.variant.model.run_mb * self.variant.growth.at(self.now)
        if self.variant.calls is not None:
            self.state.constants[c.CALL_FACTOR] = self.workload.call_sequence.factor(self.variant.calls, self.now)
        if self.now < self.variant.warm_up_seconds <= until:
            self._advance(float(self.variant.warm_up_seconds))
            self.warm_up_pod_seconds = self.billed_seconds()
        self._advance(until)

    def _advance(self, until: float) -> None:
        """Run the kernel. Stop it at the start of a rollout, and in a rollout whenever a pod becomes ready."""
        s, rollout = self.state, self.variant.rollout
        if rollout is not None and rollout.at_seconds <= until and not s.ints[c.IMAGE]:
            self._kernel.advance(s, float(rollout.at_seconds))
            s.constants[c.POOL_SIZE], s.constants[c.CONTENTION] = rollout.pool_size or inf, rollout.resource_share
            s.ints[c.IMAGE] += 1
            s.ints[c.VERSION] += 1
        while s.ints[c.IMAGE] and self._kernel.count_pods(s, True) and self.now < until:
            self._kernel.resize(s, int(s.ints[c.WANTED]), self._scale_in)
            live = s.live[: s.ints[c.LIVE]]
            starting = live[s.pod_ints[live, c.STATUS] == c.STARTING]
            self._kernel.advance(s, float(s.pods[starting, c.READY_AT].min(initial=until)))
        self._kernel.advance(s, until)

    def view(self) -> View:
        """Return what a policy can see now. Each call updates and returns the same object."""
        return self._view.at(self.now)

    def order(self, orders: Orders) -> None:
        """Change replicas at once, and the other settings after the delivery delay."""
        s = self.state
        if orders.replicas != s.ints[c.WANTED]:
            self._kernel.resize(s, orders.replicas, self._scale_in)
            if self._kernel.count_pods(s, False) + self._kernel.count_pods(s, True) < orders.replicas:
                raise TooManyPodsError(
                    f"A policy requested {orders.replicas} replicas, but the simulator supports at most "
                    f"{c.MAX_PODS} pods. Lower the load or the maximum replica count."
                )
        new = (
            int(s.ints[c.NEW_WORKERS]) if orders.workers is None else orders.workers,
            self.breaker if orders.breaker is None else orders.breaker,
            float(s.world[c.NEW_CACHE_MB]) if orders.cache_bytes is None else orders.cache_bytes / MEGABYTE,
        )
        if new != (int(s.ints[c.NEW_WORKERS]), self.breaker, float(s.world[c.NEW_CACHE_MB])):
            s.ints[c.NEW_WORKERS] = min(new[0], self._max_workers)
            s.world[c.NEW_CACHE_MB] = new[2]
            self.breaker = new[1]
            if self.breaker is not None:
                s.new_breaker[:] = _breaker(self.breaker)
            self._deliver()
        horizon, preferred = orders.horizon_seconds or DEFAULT_HORIZON_SECONDS, orders.preferred_runs or c.MAX_WORKERS
        if horizon != s.world[c.NEW_HORIZON] or preferred != s.ints[c.NEW_PREFERRED_RUNS]:
            s.world[c.NEW_HORIZON], s.ints[c.NEW_PREFERRED_RUNS] = horizon, preferred
            self._deliver()
        if self.variant.has_peers and (trial := orders.trial_runs or 0) != s.ints[c.NEW_TRIAL_RUNS]:
            s.ints[c.NEW_TRIAL_RUNS] = trial
            self._deliver()

    def _deliver(self) -> None:
        if not isfinite(self.state.world[c.SETTINGS_AT]):
            self.state.world[c.SETTINGS_AT] = self.now + self.variant.model.delivery_seconds

    def billed_seconds(self) -> float:
        """Return the pod-seconds so far, counting each pod from its creation to its removal."""
        s = self.state
        alive = s.live[: s.ints[c.LIVE]]
        return float(s.world[c.BILLED] + (self.now - s.pods[alive, c.CREATED]).sum())


def _breaker(breaker: Breaker) -> Floats:
    return np.array(
        [
            breaker.failure_rate_threshold_percent or 0,
            breaker.wait_duration_in_open_state_seconds or 60,
            breaker.sliding_window_seconds or 0,
            breaker.minimum_number_of_calls or 100,
            breaker.permitted_calls_in_half_open_state or 10,
        ],
        dtype=np.float64,
    )


def _constants(variant: Variant) -> Floats:
    model, values = variant.model, np.zeros(c.CONSTANTS)
    values[c.MEM_BASE], values[c.MEM_RUN] = model.base_mb, model.run_mb
    values[c.MEM_LIMIT] = variant.memory_limit_bytes / MEGABYTE
    values[c.CPU_LIMIT] = min(model.cpu_limit_cores, model.usable_cores)
    values[c.LATE_AFTER], values[c.TIMEOUT] = model.late_after_seconds, model.timeout_seconds
    values[c.GIVE_UP_AFTER] = model.queue_timeout_seconds
    values[c.PEAK_SHARE] = model.peak_share
    values[c.ITEM_MB] = variant.cache_item_mb if variant.cache_bytes else 0.0
    values[c.SECONDS_PER_TOKEN] = (model.call_per_1000_new_tokens - model.call_per_1000_cached_tokens) / 1000
    values[c.STICKY] = float(variant.sticky)
    values[c.GRACE] = model.grace_seconds
    values[c.SCRAPE_EVERY] = variant.scrape_seconds
    values[c.DELIVERY] = model.delivery_seconds
    values[c.ERROR_AFTER], values[c.HANG_AFTER] = model.error_after_seconds, model.hang_after_seconds
    values[c.THROTTLED_AFTER] = model.throttled_after_seconds
    values[c.ROUTING] = list(Routing).index(variant.routing)
    values[c.CLOSE_WHEN_QUEUED] = float(variant.close_when_queued)
    values[c.PEERS] = float(variant.has_peers)
    values[c.POOL_SIZE], values[c.POOL_TIMEOUT] = model.pool_size or inf, model.pool_timeout_seconds
    values[c.POOL_FROM], values[c.POOL_UNTIL] = model.pool_period_seconds
    values[c.MAX_SPEED], values[c.QUICK_SPEED] = MAX_SPEED, QUICK_SPEED
    values[c.RETAINS_MEMORY] = float(model.retains_memory)
    values[c.PAGE_CACHE_PER_RUN] = model.page_cache_mb_per_run
    values[c.RECLAIM_ABOVE] = model.page_cache_share * values[c.MEM_LIMIT]
    values[c.MEM_NOISE], values[c.SAMPLE_EVERY] = model.memory_noise_mb, variant.memory_sample_seconds
    values[c.DEPENDENCY_LIMIT] = inf
    if (dependency := variant.dependency) is not None:
        values[c.DEPENDENCY_LIMIT], values[c.DEPENDENCY_COLLAPSE] = dependency.concurrency, dependency.collapse
        values[c.DEPENDENCY_FROM], values[c.DEPENDENCY_UNTIL] = dependency.begin_seconds, dependency.end_seconds
        values[c.DEPENDENCY_IS_PROVIDER] = float(dependency.is_provider)
    if (calls := variant.calls) is not None:
        values[c.SET_UP_SECONDS], values[c.SILENT_SHARE] = calls.set_up_seconds, calls.silent_share
        values[c.UNCOUNTED_SECONDS] = WARM_UP_SECONDS
    values[c.CALLS_PER_MINUTE], values[c.TOKENS_PER_MINUTE] = variant.calls_per_minute, variant.tokens_per_minute
    _describe_agent(values, model)
    return values


def _describe_agent(values: Floats, model: ServiceModel) -> None:
    values[c.CONTENTION] = model.resource_share
    values[c.RESOURCE_CORES] = min(1.0, model.cpu_limit_cores) if model.resource is Resource.CPU else 0.0
    values[c.RESOURCE_DELAYS_PROBES] = float(model.resource is not Resource.LOCK)
    values[c.HAS_PROBE], values[c.PROBES_USE_POOL] = float(model.has_probe), float(model.probes_use_pool)
    values[c.UNPOOLED_SECONDS] = -inf if model.quick_calls_use_pool else model.quick_seconds or -inf
    values[c.FULL_OUTCOME], values[c.QUOTA_SHARE] = FULL_OUTCOMES[model.refusal], model.quota_share
    values[c.SLOW_POD_SHARE], values[c.SLOW_POD_PACE] = model.slow_pod_share, model.slow_pod_speed
    values[c.COLD_SECONDS], values[c.COLD_PACE] = model.cold_seconds, model.cold_speed
    values[c.QUEUE_SIZE] = model.queue_size
    values[c.HIDES_WAIT] = float(model.hides_wait)
    values[c.QUICK_SECONDS], values[c.LANE_PLACES] = model.quick_seconds, model.lane_places
