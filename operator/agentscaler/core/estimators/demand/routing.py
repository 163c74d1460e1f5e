"""How evenly does the load balancer spread runs over the pods?

The answer determines how many pods a load needs. It is learned from where runs wait. There are three cases:

- With one shared queue, or least-loaded routing, a run waits only if every worker is busy.
- A Kubernetes Service picks a pod at random, so runs are *stranded* at a full pod while other pods have idle workers.
  The pods then have *separate queues*, and each needs headroom of its own.
- Clients that keep their connections may not reach new pods at all. The load is then *uneven*, and more pods do not
  help.

The *stranded share* is the evidence for separate queues, from 0 to 1. It is a moving average over the scrapes that show
a full pod next to idle workers. Such a scrape counts as 1 if a queue has grown, and as 0 if no run waits.

Gates that share their queue also report their *links*: to how many of the other gates each one is connected. Missing
links are evidence of separate queues too, and they show before any run has had to wait.

Invariant: a queue counts as evidence only if workers are idle at the same time, and no provider delays the runs.

Example: three scrapes show a growing queue next to idle workers. The stranded share rises to 0.05, 0.10 and 0.14, so
the pods count as having separate queues. `safe_load` then computes the headroom that each pod needs.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Routing, Work
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.values import replace

EVIDENCE_WEIGHT = 0.05
"""The weight of one scrape in the stranded share, which therefore averages about the last 20 scrapes with evidence."""
SEPARATE_QUEUES = 0.13
"""The stranded share from which each pod is taken to have its own queue.

Three scrapes with stranded runs reach it. A single one, which can happen during any scale-out, does not.
"""
EVIDENCE_HALF_LIFE_SECONDS = 4 * 3600.0
"""The stranded share also fades with this half-life, even without new evidence.

Pods that are sized for separate queues have so much headroom that they are rarely full. If the load balancing improves,
no scrape could show that, and without the fading the extra pods would stay forever.
"""
IDLE_SHARE = 0.1
"""The share of all workers that must be idle for a queue to count as evidence. Pods are scraped at different times, so
a few workers can seem idle although none was."""
UNEVEN_SECONDS = 120.0
"""The load is uneven once a long queue has stood next to idle workers for this time plus two run times. A queue that
random routing causes would have drained by then."""
MIN_SPARE_PODS = 2
"""The fewest pods that are allowed beyond those that get traffic while the load is uneven."""


def learn_routing(ctx: DecisionContext) -> Routing:
    """Return what is known about the routing, with the evidence of a new scrape."""
    old = ctx.state.routing
    work = ctx.work
    if work is None or not work.certain:  # Pods that have not reported could have idle workers, or a queue.
        return old
    is_already_counted = work.at == old.scraped_at
    if is_already_counted:
        return old
    # Gates keep runs queued while the provider is unavailable. Workers are then idle next to a queue whatever the
    # routing is, so the scrape is no evidence.
    if _runs_wait_for_provider(ctx):
        return replace(old, stuck=None, uneven=False)

    stuck = _stuck_queue(ctx, work)
    required_seconds = UNEVEN_SECONDS + 2 * ctx.amount(SignalName.SERVICE_TIME)
    # Once the load is uneven, it stays so for as long as the queue is stuck.
    is_uneven = stuck is not None and (old.uneven or ctx.now - stuck.at >= required_seconds)
    return Routing(stranded_share=_stranded_share(ctx, work), stuck=stuck, uneven=is_uneven, scraped_at=work.at)


def _runs_wait_for_provider(ctx: DecisionContext) -> bool:
    """Return whether the model provider fails, a circuit breaker is not closed, or runs wait for a rate limit."""
    calls_are_held = ctx.amount(SignalName.BREAKER_STATE) or ctx.amount(SignalName.PROVIDER_WAIT_RATIO)
    return ctx.state.upstream_bad_since is not None or bool(calls_are_held)


def _available_workers(ctx: DecisionContext, work: Work) -> float:
    """Return the workers of all ready pods that could take a queued run.

    A gate that divides its workers fairly among clients leaves some *spare workers* idle on purpose. They are
    subtracted, because they are no sign of bad routing.
    """
    # `work.pods` also counts pods that start or terminate, to which the load balancer sends no runs.
    all_workers = ctx.amount(SignalName.WORKER_LIMIT) * min(work.pods, ctx.target.ready_replicas)
    return all_workers - ctx.amount(SignalName.SPARE_WORKERS)


def _stranded_share(ctx: DecisionContext, work: Work) -> float:
    """Fade the stranded share, and move it toward the evidence of this scrape: 1 for separate queues, 0 against."""
    share: float = ctx.state.routing.stranded_share * 0.5 ** (ctx.elapsed / EVIDENCE_HALF_LIFE_SECONDS)

    scrapes = ctx.state.work
    previous = scrapes[-2] if len(scrapes) > 1 else work
    has_same_pods = previous.at < work.at and previous.pods == work.pods
    pods_have_applied_workers = ctx.amount(SignalName.WORKER_LIMIT) == ctx.applied_workers
    # New pods or newly raised workers are idle for a moment next to an old queue, whatever the routing is.
    if not (has_same_pods and pods_have_applied_workers):
        return share

    # If the two kinds of evidence differ, the one for separate queues counts, because it leads to more pods.
    findings = (_evidence_from_queue(ctx, work, previous), _evidence_from_peer_links(ctx, work.pods, share))
    evidence = max((finding for finding in findings if finding is not None), default=None)
    return share if evidence is None else share + EVIDENCE_WEIGHT * (evidence - share)


def _evidence_from_queue(ctx: DecisionContext, work: Work, previous: Work) -> float | None:
    """Return what the last two scrapes say about separate queues. Both must show idle workers to say anything.

    - 1: The queue has grown, so runs wait although workers are idle.
    - 0: A pod is full and no run waits, so further runs seem to reach the other pods.
    - None: The scrapes show neither.
    """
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

    For example, each of 4 gates should be connected to the 3 others, which makes 12 links. If they report 6, the
    evidence is 0.5.

    Missing links may always raise the stranded share. Intact links do not prove that runs can move, however: a run that
    belongs to a client's session must wait for the pod that has the session. Intact links therefore lower the share
    only while gates do pass runs to each other, and no pod has sessions.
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
    """Return since when a long queue has stood next to a whole pod's idle workers, and its length then; or None.

    A queue is long if it cannot drain within the queue-wait objective, and contains at least half of a
    pod's workers and a quarter of the running runs.
    """
    workers = ctx.amount(SignalName.WORKER_LIMIT)
    idle_workers = _available_workers(ctx, work) - work.running
    misses_wait_objective = work.surge
    is_queue_short = not misses_wait_objective or work.queued < max(workers / 2, work.running / 4)
    if not workers or idle_workers < workers or is_queue_short:
        return None

    old = ctx.state.routing
    if old.stuck is None:
        return Sample(ctx.now, work.queued)
    # A queue that has halved is draining, so the time starts again, unless the load is already known to be uneven.
    initial_length = old.stuck.value
    is_draining = work.queued < initial_length / 2 and not old.uneven
    return Sample(ctx.now, work.queued) if is_draining else old.stuck


def has_separate_queues(ctx: DecisionContext) -> bool:
    """Return whether each pod has to be sized for its own queue, because runs cannot move to idle workers elsewhere."""
    return ctx.state.routing.stranded_share >= SEPARATE_QUEUES


def reached_replicas(ctx: DecisionContext) -> int | None:
    """Return the most replicas that are useful while the load is uneven, or None if it is not.

    Those are the pods that get traffic, plus spares for clients that reconnect. For example, 32 running runs fill 4
    pods of 8 workers. With 2 spares, the result is 6, however long the queue is.
    """
    if not ctx.state.routing.uneven or ctx.work is None:
        return None
    busy_pods = ceil(ctx.work.running / max(ctx.amount(SignalName.WORKER_LIMIT), 1.0))
    spare_pods = max(busy_pods // 2, MIN_SPARE_PODS)  # half as many again
    return busy_pods + spare_pods
