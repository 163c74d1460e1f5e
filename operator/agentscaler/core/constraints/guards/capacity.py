"""Guards that follow from what the pods can serve: more pods or workers would not help, or fewer may not suffice."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling, max_workers_while_scaling, worker_cap
from agentscaler.core.estimators.demand.routing import reached_replicas
from agentscaler.core.estimators.own_metrics import steps
from agentscaler.core.estimators.startup import is_rollout_stalled
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import Backlog


def unknown_capacity(ctx: DecisionContext) -> Iterator[Limit]:
    """Scale in by small steps if only the agent's own metrics show its capacity, and undo a step that does harm."""
    fewest_replicas = steps.fewest_replicas(ctx)
    if fewest_replicas:
        yield Limit(Cause.SMALL_STEPS, min=fewest_replicas)
    harmful_step = steps.undone_step(ctx)
    if harmful_step:
        yield Limit(Cause.UNDONE_STEP, min=harmful_step.replicas_before, numbers={"harm": harmful_step.harm})


def scrape_timeouts(ctx: DecisionContext) -> Iterator[Limit]:
    """Add pods while most scrapes time out. The load is then unknown, so nothing else would add any."""
    trial_replicas = scrapes.trial_replicas(ctx)
    if trial_replicas:
        yield Limit(Cause.SCRAPE_TIMEOUTS, min=trial_replicas)


def useless_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Cap the replicas where more pods would get no traffic or add no throughput, even while runs fail."""
    if is_rollout_stalled(ctx):
        return  # These limits count serving pods, and many replicas then have none.
    replicas_with_traffic = reached_replicas(ctx)
    if replicas_with_traffic is not None:
        yield Limit(Cause.UNEVEN_LOAD, max=replicas_with_traffic, reported=True)

    justified_replicas = bottleneck.replica_cap(ctx)
    if justified_replicas is None:
        return
    if bottleneck.is_shared(ctx):
        yield Limit(Cause.SHARED_BOTTLENECK, max=justified_replicas, reported=True)
    else:  # The operator is still testing whether the last pods have helped.
        yield Limit(Cause.TRIAL, max=justified_replicas)


def total_concurrency(ctx: DecisionContext) -> Iterator[Limit]:
    """Divide the limit on total concurrency among the pods, and restore the workers at once when it ends.

    Without such a limit, a shared bottleneck only keeps the workers from growing.
    """
    backlog = ctx.state.backlog
    if backlog is None:
        return
    workers = bottleneck.worker_share(ctx)
    if workers is not None:
        yield Limit(_cause_of_worker_share(backlog), min=workers, max=workers, setting=SettingName.WORKERS)
    elif backlog.is_shared:
        yield Limit(Cause.SHARED_BOTTLENECK, max=ctx.current.workers, setting=SettingName.WORKERS)


def _cause_of_worker_share(backlog: Backlog) -> Cause:
    if backlog.is_shared:
        return Cause.SHARED_BOTTLENECK
    return Cause.FEWER_RUNS if backlog.limit else Cause.LIMIT_ENDED


def saturation(ctx: DecisionContext) -> Iterator[Limit]:
    """Take back the workers of a burst that has ended, and cap the workers a little above the concurrency ceiling.

    The cap applies even while runs time out.
    """
    policy = ctx.policy
    usual_maximum = max_workers_while_scaling(ctx)
    can_add_pods = ctx.current.replicas < policy.replicas.max
    if can_add_pods and usual_maximum < policy.workers.max:
        yield Limit(Cause.MAXIMUM, max=usual_maximum, setting=SettingName.WORKERS)

    if policy.workers.mode is Mode.OFF:
        return
    cap = worker_cap(ctx)
    if cap is not None:
        ceiling = lowest_ceiling(ctx.state.capacity)
        numbers = {"ceiling": ceiling.runs if ceiling else cap}
        yield Limit(Cause.CEILING, max=cap, setting=SettingName.WORKERS, numbers=numbers)
