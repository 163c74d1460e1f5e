"""At which concurrency does a pod show directly that it is full?

The operator plans a pod for no more runs than it can serve. Three direct signs show that number, and `capacity`
combines them with the other evidence:

- The agent refuses runs above some concurrency. `refusals` keeps track of that.
- The CPU use approaches the container's limit.
- Readiness probes have to wait, as with a blocked event loop.

The last two are a *utilization* from 0 to 1: the used share of the CPU limit, and the share of slow probes. This module
takes a sample of both in each decision, every 15 s by default. The module `utilization` averages several samples into
a *measurement*, and estimates from it the runs at which a pod is full.

These signs need no comparison of run times, so they take effect within about a minute, however long runs are.

Invariant: the limits from these signs are dropped while they would only make runs fail in the queue.

Example: 4 pods have 24 runs and use 3 cores together, with a limit of 1 core each. The sample is 6 runs per pod at a
utilization of 75 %. Two such samples make one measurement.
"""

from __future__ import annotations

from statistics import fmean

from agentscaler.core.estimators.concurrency.refusals import with_refusals
from agentscaler.core.estimators.concurrency.utilization import with_sample
from agentscaler.core.estimators.startup import blocking_pod
from agentscaler.core.model.capacity import Capacity, Utilization
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.values import replace

CPU_MEASUREMENT_SECONDS = 30.0
"""The time over which a measurement of the CPU is averaged, two decisions by default. More would delay the reaction."""
PROBES_PER_MEASUREMENT = 15.0
"""The number of probes in one measurement. Each probe is only slow or not, so a share needs a number of them."""


def learn_fullness(ctx: DecisionContext, capacity: Capacity, planned_runs: int) -> Capacity:
    """Return the capacity with the latest direct signs. Each pod is currently planned for `planned_runs`."""
    if _queues_overflow_without_remedy(ctx):
        # The limits from these signs keep runs in the queue, where they now certainly fail. The signs may have another
        # cause than a full pod, so admitting the runs is the smaller risk, and the limits are dropped.
        return replace(
            capacity,
            accepted=None,
            cpu=Utilization(lowest=capacity.cpu.lowest),
            probes=Utilization(lowest=capacity.probes.lowest),
        )
    capacity = _with_utilizations(ctx, with_refusals(ctx, capacity), planned_runs)
    return _with_failed_probes(ctx, capacity)


def _queues_overflow_without_remedy(ctx: DecisionContext) -> bool:
    """Return whether the gates reject runs or queue them for over a minute, and no pod can be added."""
    runs_per_minute = ctx.amount(SignalName.REQUEST_RATE_60) * RATE_SECONDS
    # If runs take minutes, hardly any ends per minute. A long queue must therefore also exceed the running runs.
    is_queue_long = ctx.amount(SignalName.QUEUE_DEPTH) > max(runs_per_minute, ctx.amount(SignalName.IN_FLIGHT))
    cannot_add_pods = ctx.target.ready_replicas >= ctx.policy.replicas.max or blocking_pod(ctx) is not None
    return cannot_add_pods and (is_queue_long or ctx.amount(SignalName.REJECTED_RATE) > 0)


def _with_utilizations(ctx: DecisionContext, capacity: Capacity, planned_runs: int) -> Capacity:
    """Add one sample for each decision to the measurements of the CPU and of the probes."""
    cpu_limit = ctx.target.cpu_limit_cores
    cpu = capacity.cpu if cpu_limit else Utilization()  # If the limit has been removed, so is what it showed.
    probes = capacity.probes
    scrapes = ctx.state.work  # the load at each scrape of about the last minute, which is what the rates cover
    is_whole_load_known = bool(scrapes) and scrapes[-1].certain
    if not (is_whole_load_known and _is_free_of_startups(ctx)):
        return replace(capacity, cpu=cpu)

    pods = max(fmean(scrape.pods for scrape in scrapes), 1.0)
    runs_per_pod = fmean(scrape.running for scrape in scrapes) / pods
    # `ctx.decisions` is normally 1. For an unused service, each skipped decision later adds a sample.
    seconds_per_decision = ctx.elapsed / ctx.decisions

    cores = ctx.value(SignalName.CPU_CORES)
    if cpu_limit and cores is not None:
        weight = seconds_per_decision / CPU_MEASUREMENT_SECONDS
        for _ in range(ctx.decisions):
            cpu = with_sample(cpu, weight, runs_per_pod, cores / pods / cpu_limit, planned_runs)

    probe_rate = ctx.value(SignalName.PROBE_RATE)
    slow_probe_rate = ctx.value(SignalName.SLOW_PROBE_RATE)
    if probe_rate and slow_probe_rate is not None:
        weight = probe_rate * seconds_per_decision / PROBES_PER_MEASUREMENT
        for _ in range(ctx.decisions):
            probes = with_sample(probes, weight, runs_per_pod, slow_probe_rate / probe_rate, planned_runs)

    return replace(capacity, cpu=cpu, probes=probes)


def _with_failed_probes(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Remember that a pod has lost its readiness, for as long as slow probes limit the runs."""
    has_failed = capacity.have_probes_failed or any(pod.was_ready for pod in ctx.target.pods)
    return replace(capacity, have_probes_failed=has_failed and capacity.probes.full_at is not None)


def _is_free_of_startups(ctx: DecisionContext) -> bool:
    """Return whether no pod is starting, or has started within the time that the rates cover (about a minute).

    A starting pod uses much CPU. If that counted as the CPU use of runs, each new pod would cause more pods.
    """
    all_pods_are_ready = ctx.target.ready_replicas >= ctx.target.replicas and not ctx.target.rolling_out
    seconds_since_last_startup = ctx.now - ctx.state.startup.seen_at
    return all_pods_are_ready and seconds_since_last_startup > ctx.observation.rate_seconds
