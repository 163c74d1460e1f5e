"""How the load balancer spreads runs over the pods, learned from where runs wait.

With one shared queue, or least-loaded routing, a run waits only if every worker is busy. A Kubernetes Service picks a
pod at random, so runs wait at one pod while others have idle workers, and each pod needs headroom of its own. Clients
that keep their connections may not reach new pods at all, and then more pods do not help.

Gates that share their queue report whether they reach each other. That is evidence too, and it needs no run to wait.
"""

from __future__ import annotations

from functools import lru_cache
from math import ceil, exp, log

from agentscaler.core.estimators.slo.objectives import caution
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import Routing, Sample
from agentscaler.core.model.values import replace

EVIDENCE_WEIGHT, SEPARATE_QUEUES = 0.05, 0.13
"""Weight of one scrape that shows a full pod next to idle workers, and the share of such scrapes with a growing queue
from which each pod is taken to have its own queue. Three scrapes suffice; a stray one during a scale-out does not."""
EVIDENCE_HALF_LIFE_SECONDS = 14400.0
"""That share also fades with time, because pods with enough headroom are never full under better load balancing."""
IDLE_SHARE = 0.1
"""Share of all workers that must be idle for a queue to count as evidence: pods are scraped at different times."""
MAX_CAUTION = 3.0
"""The allowed share of late runs is divided by the square of the learned caution, which counts up to this value."""
MIN_UTILIZATION = 0.25
"""Share of its workers that a pod is sized to keep busy at least. With very few workers and long runs, no affordable
number of pods keeps the objective behind random routing."""
UNEVEN_SECONDS = 120.0
"""Load is uneven once a long queue has not shrunk for this long, plus two run times, next to a pod's idle workers."""


def learn_routing(ctx: DecisionContext) -> Routing:
    """Take in whether runs wait while workers are idle."""
    work, old, workers = ctx.work, ctx.state.routing, ctx.amount(SignalName.WORKER_LIMIT)
    if work is None or not work.certain or work.at == old.scraped_at:
        return ctx.state.routing
    held = ctx.amount(SignalName.BREAKER_STATE) or ctx.amount(SignalName.PROVIDER_WAIT_RATIO)
    if ctx.state.upstream_bad_since is not None or held:
        return replace(old, stuck=None, uneven=False)  # workers are idle while runs wait for a provider
    # A fair queue leaves a worker idle on purpose, next to the queue of a batch.
    slots = workers * min(work.pods, ctx.target.ready_replicas) - ctx.amount(SignalName.SPARE_WORKERS)
    idle, stranded = slots - work.running, old.stranded_share * 0.5 ** (ctx.elapsed / EVIDENCE_HALF_LIFE_SECONDS)
    last = ctx.state.work[-2:][0]
    settled = last.at < work.at and last.pods == work.pods and workers == ctx.applied_workers
    spare = slots - max(work.running, last.running) >= max(IDLE_SHARE * slots, 1.0)
    # A queue that only persists may be left over from a time when every pod was full.
    informative = work.queued > last.queued or (work.queued < 1 and ctx.amount(SignalName.IN_FLIGHT_MAX) >= workers)
    waited = float(work.queued >= 1) if spare and informative else None
    evidence = [each for each in (waited, _sharing_evidence(ctx, work.pods, stranded)) if each is not None]
    if settled and evidence:
        stranded += EVIDENCE_WEIGHT * (max(evidence) - stranded)
    since = old.stuck
    if not workers or idle < workers or not work.surge or work.queued < max(workers / 2, work.running / 4):
        since = None
    elif since is None or (work.queued < since.value / 2 and not old.uneven):
        since = Sample(ctx.now, work.queued)
    patience = UNEVEN_SECONDS + 2 * ctx.amount(SignalName.SERVICE_TIME)
    uneven = since is not None and (old.uneven or ctx.now - since.at >= patience)
    return Routing(stranded, since, uneven, work.at)


def _sharing_evidence(ctx: DecisionContext, pods: float, stranded: float) -> float | None:
    """Return the share of the links between gates that are missing, or None if that says nothing about queues.

    Missing links always count against a shared queue. Intact links count for it only while runs move between pods and
    there are no sessions, whose runs cannot move. Otherwise only the observed waits can lower the headroom.
    """
    links = ctx.value(SignalName.PEER_LINKS)
    if links is None or pods < 2 or pods > ctx.target.ready_replicas:  # starting and draining gates have fewer links
        return None
    missing = max(1.0 - links / (pods * (pods - 1)), 0.0)
    moves_runs = ctx.amount(SignalName.SHARED_RUN_RATE) > 0 and ctx.value(SignalName.SESSIONS) == 0
    return missing if missing > stranded or moves_runs else None


def has_separate_queues(ctx: DecisionContext) -> bool:
    """Return whether runs have been seen to wait at one pod while others had idle workers, or sharing fails."""
    return ctx.state.routing.stranded_share >= SEPARATE_QUEUES


def safe_concurrency(ctx: DecisionContext, workers: int) -> float | None:
    """Return the mean concurrency at which a pod keeps the queue-wait objective, or None if pods share a queue."""
    objective = ctx.policy.objectives.queue_wait
    run_seconds = ctx.value(SignalName.SERVICE_TIME)
    if objective is None or not run_seconds or not has_separate_queues(ctx):
        return None
    late = min(max((1.0 - objective.quantile) / min(caution(ctx), MAX_CAUTION) ** 2, 1e-6), 0.5)
    # The formula assumes exponential durations. Waits scale with their variance (Allen-Cunneen approximation).
    patience = min(max(objective.target_seconds / run_seconds * 2 / (1.0 + ctx.duration_variance), 1e-3), 1e3)
    # Rounding makes the result cacheable, and keeps noise from moving it.
    return _erlang_load(workers, round(log(patience), 1), round(log(late), 1))


def reached_replicas(ctx: DecisionContext) -> int | None:
    """Return the pods that get traffic plus spares for clients that reconnect, or None unless the load is uneven."""
    if not ctx.state.routing.uneven or ctx.work is None:
        return None
    busy = ceil(ctx.work.running / max(ctx.amount(SignalName.WORKER_LIMIT), 1.0))
    return busy + max(busy // 2, 2)


@lru_cache(maxsize=4096)
def _erlang_load(workers: int, log_patience: float, log_late: float) -> float:
    """Return the load of an M/M/c queue at which the given share of runs waits too long (Erlang C, by bisection)."""
    low, high = 0.0, float(workers)
    for _ in range(12):
        load, blocked = (low + high) / 2, 1.0
        for servers in range(1, workers + 1):
            blocked = load * blocked / (servers + load * blocked)
        waits = blocked / (1.0 - load / workers * (1.0 - blocked))
        late = waits * exp((load - workers) * exp(log_patience))
        low, high = (load, high) if late <= exp(log_late) else (low, load)
    return max(low, MIN_UTILIZATION * workers)
