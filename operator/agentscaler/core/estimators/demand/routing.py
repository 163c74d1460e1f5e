"""How evenly does the load balancer spread runs over the pods?

The answer is learned from where runs wait. There are three cases:

- With one shared queue, or least-loaded routing, a run waits only if every worker is busy.
- A Kubernetes Service picks a pod at random, so runs are *stranded* at a full pod while other pods have idle workers.
  The pods then have *separate queues*, and each needs headroom of its own.
- Clients that keep their connections may not reach new pods at all. The load is then *uneven*, and more pods do not
  help.

Gates that share their queue report whether they reach each other. That is evidence too, and no run has to wait for it.

Invariant: a queue counts as evidence only if workers are idle at the same time, and no provider holds the runs back.

Example: three scrapes show a growing queue next to idle workers. The stranded share rises to 0.05, 0.10 and 0.14, so
the pods count as having separate queues. A pod with 8 workers and runs of 10 s is then planned for a mean of 5.2 runs,
at which about 95 % of its runs wait less than 5 s.
"""

from __future__ import annotations

from functools import lru_cache
from math import ceil, exp, log

from agentscaler.core.estimators.slo.lateness import lateness_ratio
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import Routing, Sample, Work
from agentscaler.core.model.values import replace

EVIDENCE_WEIGHT = 0.05
"""The weight of one informative scrape in the *stranded share*, which therefore averages about 20 such scrapes."""
SEPARATE_QUEUES = 0.13
"""The stranded share from which each pod is taken to have its own queue. Three scrapes reach it, and a stray one during
a scale-out does not."""
EVIDENCE_HALF_LIFE_SECONDS = 4 * 3600.0
"""The stranded share also fades with this half-life. After the load balancing has improved, pods with so much headroom
are never full, so no scrape could show the improvement."""
IDLE_SHARE = 0.1
"""The share of all workers that must be idle for a queue to count as evidence. Pods are scraped at different times, so
a few workers can seem idle although none was."""
MAX_LATENESS_RATIO = 3.0
"""The allowed share of late runs is divided by the square of the ratio of late runs to their aim. That ratio counts up
to this value, which bounds the pods that a bad day adds."""
MIN_UTILIZATION = 0.25
"""The lowest share of its workers that a pod is sized to keep busy. With very few workers and long runs, no affordable
number of pods meets the objective behind random routing."""
UNEVEN_SECONDS = 120.0
"""The load is uneven once a long queue has stood next to idle workers for this time plus two run times. A queue that
random routing causes would have drained by then."""
_BISECTIONS = 12
"""The number of halvings in the search for a safe load. They find it to a 4,096th of the workers."""


def learn_routing(ctx: DecisionContext) -> Routing:
    """Return what is known about the routing, with the evidence of a new scrape."""
    old = ctx.state.routing
    work = ctx.work
    if work is None or not work.certain or work.at == old.scraped_at:
        return old
    if _runs_wait_for_provider(ctx):  # That leaves workers idle next to a queue, whatever the routing is.
        return replace(old, stuck=None, uneven=False)

    stuck = _stuck_queue(ctx, work)
    required_seconds = UNEVEN_SECONDS + 2 * ctx.amount(SignalName.SERVICE_TIME)
    is_uneven = stuck is not None and (old.uneven or ctx.now - stuck.at >= required_seconds)
    return Routing(stranded_share=_stranded_share(ctx, work), stuck=stuck, uneven=is_uneven, scraped_at=work.at)


def _runs_wait_for_provider(ctx: DecisionContext) -> bool:
    """Return whether the provider fails, a circuit breaker is not closed, or calls wait for their turn."""
    calls_are_held = ctx.amount(SignalName.BREAKER_STATE) or ctx.amount(SignalName.PROVIDER_WAIT_RATIO)
    return ctx.state.upstream_bad_since is not None or bool(calls_are_held)


def _available_workers(ctx: DecisionContext, work: Work) -> float:
    """Return the workers of all ready pods, without those that a fair queue leaves idle on purpose."""
    all_workers = ctx.amount(SignalName.WORKER_LIMIT) * min(work.pods, ctx.target.ready_replicas)
    return all_workers - ctx.amount(SignalName.SPARE_WORKERS)


def _stranded_share(ctx: DecisionContext, work: Work) -> float:
    """Fade the stranded share, and move it toward the evidence of this scrape: 1 for separate queues, 0 against."""
    share: float = ctx.state.routing.stranded_share * 0.5 ** (ctx.elapsed / EVIDENCE_HALF_LIFE_SECONDS)

    scrapes = ctx.state.work
    previous = scrapes[-2] if len(scrapes) > 1 else work
    has_same_pods = previous.at < work.at and previous.pods == work.pods
    pods_have_applied_workers = ctx.amount(SignalName.WORKER_LIMIT) == ctx.applied_workers
    if not (has_same_pods and pods_have_applied_workers):
        return share

    findings = (_evidence_from_queue(ctx, work, previous), _evidence_from_peer_links(ctx, work.pods, share))
    evidence = max((finding for finding in findings if finding is not None), default=None)
    return share if evidence is None else share + EVIDENCE_WEIGHT * (evidence - share)


def _evidence_from_queue(ctx: DecisionContext, work: Work, previous: Work) -> float | None:
    """Return 1 if a queue grew next to idle workers, 0 if a pod was full next to them without a queue, else None."""
    available = _available_workers(ctx, work)
    idle_at_both_scrapes = available - max(work.running, previous.running)
    has_idle_workers = idle_at_both_scrapes >= max(IDLE_SHARE * available, 1.0)

    # A queue that only persists may be left over from a time when every pod was full.
    queue_has_grown = work.queued > previous.queued
    has_full_pod = ctx.amount(SignalName.IN_FLIGHT_MAX) >= ctx.amount(SignalName.WORKER_LIMIT)
    is_informative = queue_has_grown or (has_full_pod and work.queued < 1)
    if has_idle_workers and is_informative:
        return 1.0 if work.queued >= 1 else 0.0
    return None


def _evidence_from_peer_links(ctx: DecisionContext, pods: float, stranded_share: float) -> float | None:
    """Return the share of the links between gates that are missing, or None if that says nothing about queues.

    Missing links may always raise the stranded share. Intact links may lower it only while runs move between pods and
    there are no sessions, whose runs cannot move. Otherwise only the observed waits can lower it.
    """
    links = ctx.value(SignalName.PEER_LINKS)
    if links is None or pods < 2:
        return None
    if pods > ctx.target.ready_replicas:  # Starting and draining gates have fewer links.
        return None

    missing_share = max(1.0 - links / (pods * (pods - 1)), 0.0)
    all_runs_can_move = ctx.amount(SignalName.SHARED_RUN_RATE) > 0 and ctx.value(SignalName.SESSIONS) == 0
    return missing_share if missing_share > stranded_share or all_runs_can_move else None


def _stuck_queue(ctx: DecisionContext, work: Work) -> Sample | None:
    """Return since when a long queue has stood next to a whole pod's idle workers, and its length then; or None."""
    workers = ctx.amount(SignalName.WORKER_LIMIT)
    idle_workers = _available_workers(ctx, work) - work.running
    is_queue_short = not work.surge or work.queued < max(workers / 2, work.running / 4)
    if not workers or idle_workers < workers or is_queue_short:
        return None

    old = ctx.state.routing
    if old.stuck is None:
        return Sample(ctx.now, work.queued)
    # A queue that has halved is draining, so the time starts again, unless the load is already known to be uneven.
    is_draining = work.queued < old.stuck.value / 2 and not old.uneven
    return Sample(ctx.now, work.queued) if is_draining else old.stuck


def has_separate_queues(ctx: DecisionContext) -> bool:
    """Return whether runs have been seen to wait at one pod while others had idle workers, or sharing fails."""
    return ctx.state.routing.stranded_share >= SEPARATE_QUEUES


def reached_replicas(ctx: DecisionContext) -> int | None:
    """Return the pods that get traffic, plus spares for clients that reconnect; None unless the load is uneven."""
    if not ctx.state.routing.uneven or ctx.work is None:
        return None
    busy_pods = ceil(ctx.work.running / max(ctx.amount(SignalName.WORKER_LIMIT), 1.0))
    spare_pods = max(busy_pods // 2, 2)
    return busy_pods + spare_pods


def safe_concurrency(ctx: DecisionContext, workers: int) -> float | None:
    """Return the mean runs at which a pod with its own queue meets the queue-wait objective.

    The result is None if the pods share a queue, if there is no such objective, or if the run time is unknown.
    """
    objective = ctx.policy.objectives.queue_wait
    run_seconds = ctx.value(SignalName.SERVICE_TIME)
    if objective is None or not run_seconds or not has_separate_queues(ctx):
        return None

    # If too many runs have been late, aim for fewer than the objective allows. If none has, allow more.
    late_share = (1.0 - objective.quantile) / min(lateness_ratio(ctx), MAX_LATENESS_RATIO) ** 2
    late_share = min(max(late_share, 1e-6), 0.5)

    # The allowed wait, in run times. The formula assumes exponential durations, whose relative variance is 1. Waits
    # scale with (1 + variance) / 2 for other durations (Allen-Cunneen approximation).
    allowed_wait = objective.target_seconds / run_seconds * 2 / (1.0 + ctx.duration_variance)
    allowed_wait = min(max(allowed_wait, 1e-3), 1e3)

    # Rounding to steps of about 10 % makes the result cacheable, and keeps noise from moving it.
    return _highest_safe_load(workers, round(log(allowed_wait), 1), round(log(late_share), 1))


@lru_cache(maxsize=4096)
def _highest_safe_load(workers: int, log_allowed_wait: float, log_late_share: float) -> float:
    """Find by bisection the highest mean runs at which at most the given share of the runs waits too long."""
    safe_load = 0.0
    unsafe_load = float(workers)
    for _ in range(_BISECTIONS):
        load = (safe_load + unsafe_load) / 2
        if _late_share(workers, load, exp(log_allowed_wait)) <= exp(log_late_share):
            safe_load = load
        else:
            unsafe_load = load
    return max(safe_load, MIN_UTILIZATION * workers)


def _late_share(workers: int, load: float, allowed_wait: float) -> float:
    """Return the share of the runs that wait longer than `allowed_wait` run times in an M/M/c queue."""
    # Erlang B, by its recurrence: the share of the runs that would find all workers busy if there were no queue.
    blocked_share = 1.0
    for worker_count in range(1, workers + 1):
        blocked_share = load * blocked_share / (worker_count + load * blocked_share)
    # Erlang C: the share of the runs that wait at all. Their waits are exponential.
    waiting_share = blocked_share / (1.0 - load / workers * (1.0 - blocked_share))
    return waiting_share * exp((load - workers) * allowed_wait)
