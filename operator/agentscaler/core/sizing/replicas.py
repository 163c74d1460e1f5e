"""How many replicas does the service need?

    scale out to  (load expected when a new pod is ready + one standard deviation) / runs per pod
    scale in to   (highest need of the last minutes + one more standard deviation) / runs per pod

The standard deviation is that of the number of runs, which arrive at random. A scale-out starts only when the current
pods can no longer hold the load. There is thus a range of replica counts in which nothing changes, so that the count
does not follow every scrape. If the user sets the HPA's field `behavior`, its windows and tolerances do that instead.

Example: 100 short runs need 113 slots with `headroom`. At 8 runs per pod, that is 15 pods. Twelve pods cannot hold the
runs and their reserve of 3 %, so they become 15. Thirteen pods can, so they stay. More than 16 pods become 16.

The proposed count assumes that every worker of a pod can be used, up to the pod's concurrency ceiling. Two lower bounds
can raise the count. One leaves memory in each pod for an occasional large run. The other gives each pod no more than
the runs that it is known or assumed to serve at full speed, its *trusted runs*. Both are separate limits, so that
`agentscaler explain` can name them as the reason for the additional pods.

Invariant: while the load is unknown, this module proposes no scale-in. The exception is a service whose minimum is
zero, which `scale_to_zero` handles.

Terms:

- A *slot* is one worker of one pod, and holds one run. 15 pods with 8 workers each have 120 slots.
- The *sustained load* is the number of running and queued runs in all pods together, averaged over the last scrapes.
- A *surge* is a queue that takes longer to clear than the queue-wait objective allows.
- The *need* is the number of replicas that the service requires now, before any bound or delay applies.
- *External demand* is work that the pods' running and queued runs do not include, such as jobs that wait in a message
  broker.
- A *limit* is a lower or upper bound on one setting, with a cause that the user is shown.
- A *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import REPLICA_COUNT_BOUND
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.concurrency.capacity import trusted_runs
from agentscaler.core.estimators.memory.footprint import GROWN_FACTOR, grown_run_bytes
from agentscaler.core.estimators.startup import is_rollout_stalled
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import Work
from agentscaler.core.model.values import replace
from agentscaler.core.model.wording import counted
from agentscaler.core.sizing import headroom, other_needs, scale_to_zero, stabilization
from agentscaler.core.sizing.exploration import trusted_replicas
from agentscaler.core.sizing.other_needs import Need
from agentscaler.core.sizing.proposal import Proposal, apply_limits, replicas_for
from agentscaler.core.sizing.runs_per_pod import effective_workers, planned_runs


class _Forecast(NamedTuple):
    """The load that is expected when a new pod is ready, and what one pod can take of it."""

    work: Work
    growth: float
    """The factor by which the need is expected to grow until then."""
    slots: float
    """The slots for the sustained load, including headroom and growth."""
    effective_concurrency: int
    """The runs that make progress in a full pod."""
    planned_runs_per_pod: int
    """The runs per pod that the sustained load is sized for. They are at most `effective_concurrency`."""

    @property
    def peak_slots(self) -> float:
        """The slots for the sustained load, or for a surge if that needs more."""
        return max(self.slots, self.work.forecast_load)


def compute_replicas(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Propose the replicas that the forecast load needs, and the low-priority limits that stabilize the count."""
    current = ctx.current.replicas
    # This adds a step only if the user has just changed `spec.replicas`.
    proposal = proposal.set(
        "restart-from-size", SettingName.REPLICAS, current, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed"
    )

    external_replicas = other_needs.external_replicas(ctx)
    may_have_no_pods = ctx.policy.replicas.min == 0 and external_replicas == 0
    if may_have_no_pods and scale_to_zero.needs_no_pods(ctx):
        return scale_to_zero.propose_zero_replicas(ctx, proposal)

    external = other_needs.explain_external(ctx, external_replicas or 0)
    if ctx.knowledge is Knowledge.EXTERNAL:
        return _size_for_queue(ctx, proposal, external)
    work = ctx.work
    if work is None:
        return _size_for_unknown_load(ctx, proposal, external)
    return _size_for_load(ctx, proposal, _forecast(ctx, work, proposal.settings.workers), external)


def keep_unavailable(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Add replicas to make up for those that a stalled rollout cannot start.

    A rollout is *stalled* if its new pods do not start, while the old ones keep serving. The Deployment divides every
    change of the count among its ReplicaSets, so some replicas stay with the broken ReplicaSet and serve nothing. For
    example, a service that needs 6 pods and has 2 unavailable replicas gets at least 8 replicas.
    """
    if not is_rollout_stalled(ctx):
        return proposal
    unavailable = ctx.target.unavailable_replicas
    need = max(proposal.needed or 0, ctx.policy.replicas.min)
    stabilized = max(apply_limits(proposal, SettingName.REPLICAS, ()).settings.replicas, need)
    # A scale-in keeps the pods that stabilization would keep, plus the unavailable replicas.
    scale_in_minimum = min(stabilized + unavailable, ctx.current.replicas)
    # Pods that are still starting are unavailable too, so each scale-out would justify the next one. This bound is
    # therefore at most twice the need.
    scale_out_minimum = need + min(unavailable, need)
    limit = Limit(Cause.STALLED_ROLLOUT, min=max(scale_in_minimum, scale_out_minimum))
    return replace(proposal, limits=(*proposal.limits, limit))


def _size_for_queue(ctx: DecisionContext, proposal: Proposal, external: Need) -> Proposal:
    """Follow the broker's queue alone, because the pods export no runs."""
    limits = tuple(stabilization.limits_for_queue(ctx, external.replicas))
    proposal = replace(proposal, needed=external.replicas, limits=limits)
    return proposal.set("plan", SettingName.REPLICAS, external.replicas, Reason.EXTERNAL_DEMAND, external.why)


def _size_for_unknown_load(ctx: DecisionContext, proposal: Proposal, external: Need) -> Proposal:
    """Keep the current count, or raise it for the external demand."""
    replicas = max(ctx.current.replicas, external.replicas)
    proposal = proposal.set("plan", SettingName.REPLICAS, replicas, external.reason, external.why)
    return replace(proposal, needed=external.replicas or None)


def _forecast(ctx: DecisionContext, work: Work, workers: int | None) -> _Forecast:
    """Return the forecast for pods with this many workers."""
    growth = headroom.load_growth(ctx)
    if ctx.policy.workers.mode is Mode.AUTO and grown_run_bytes(ctx):
        # Runs have recently begun to use more memory, and that may continue. Pods would then get fewer workers by the
        # time that new pods are ready, so more pods are requested now.
        growth *= GROWN_FACTOR
    return _Forecast(
        work=work,
        growth=growth,
        slots=headroom.required_slots(ctx, work) * growth,
        effective_concurrency=effective_workers(ctx, workers),
        planned_runs_per_pod=planned_runs(ctx, workers),
    )


def _size_for_load(ctx: DecisionContext, proposal: Proposal, forecast: _Forecast, external: Need) -> Proposal:
    """Propose the highest of all needs, with the limits that raise it further or delay the change.

    The proposed value is the plain need. Everything that moves the count away from it is a limit, which `decide`
    applies afterwards. In the module's example with 13 pods, the proposed value is 15, and the limit `STILL_FITS`
    returns it to 13.
    """
    current = ctx.current.replicas
    load_need = _load_need(ctx, forecast, external, proposal.settings.workers)
    need, highest_other_need = _with_other_needs(ctx, load_need)

    for_planned_runs = replicas_for(forecast.slots, forecast.planned_runs_per_pod)
    for_trusted_runs = trusted_replicas(ctx, headroom.turnover(ctx))
    limits = _capacity_minimums(ctx, forecast.planned_runs_per_pod, for_planned_runs, for_trusted_runs)

    need_with_minimums = max(need.replicas, for_planned_runs, for_trusted_runs)
    limits += stabilization.limits_for_load(ctx, forecast.work, need_with_minimums, forecast.planned_runs_per_pod)

    # The need includes spare slots for random variation. If only those are missing, the service does not scale out yet.
    # With the user's `behavior`, its tolerance decides instead which scale-outs are too small.
    may_skip_scale_out = current > 0 and ctx.policy.replicas.behavior is None
    are_other_needs_met = max(external.replicas, highest_other_need, for_trusted_runs) <= current
    if may_skip_scale_out and are_other_needs_met and _load_still_fits(ctx, forecast):
        limits.append(Limit(Cause.STILL_FITS, max=current))

    proposal = replace(proposal, needed=need.replicas, limits=tuple(limits))
    return proposal.set("plan", SettingName.REPLICAS, need.replicas, need.reason, need.why)


def _load_need(ctx: DecisionContext, forecast: _Forecast, external: Need, workers: int | None) -> Need:
    """Return the need of the pods' runs, or that of the external demand if it is at least as high."""
    replicas = max(replicas_for(forecast.peak_slots, forecast.effective_concurrency), external.replicas)
    is_external = replicas == external.replicas
    # A service normally has one replica anyway, so the message does not attribute that one to the external demand. The
    # exception is a request that has made a service without pods start one.
    is_first_replica = replicas == 1
    if is_external and (not is_first_replica or external.reason is Reason.WAKING):
        why = external.why
    else:
        why = _explain_load(ctx, forecast, replicas, workers)

    if forecast.work.surge or forecast.work.jumped:
        return Need(replicas, Reason.BURST, why)
    if not is_external or (is_first_replica and external.reason is Reason.BACKGROUND_RUNS):
        return Need(replicas, Reason.DEMAND, why)
    return Need(replicas, external.reason, why)


def _with_other_needs(ctx: DecisionContext, need: Need) -> tuple[Need, int]:
    """Raise a need to that of the objectives, of unknown capacity and of runs that pile up inside the agent.

    Returns:
        The highest need, which is the earliest of equal ones, and the most replicas that any of those three needs.
    """
    for_objectives = other_needs.objective_replicas(ctx)
    if for_objectives > need.replicas:
        need = other_needs.explain_objective(ctx, for_objectives)
    for_unknown_capacity = other_needs.unknown_capacity_replicas(ctx)
    if for_unknown_capacity > need.replicas:
        need = other_needs.explain_unknown_capacity(ctx, for_unknown_capacity)
    for_pile_up = bottleneck.pile_up_replicas(ctx)
    if for_pile_up > need.replicas:
        need = other_needs.explain_pile_up(for_pile_up)
    return need, max(for_objectives, for_unknown_capacity, for_pile_up)


def _capacity_minimums(
    ctx: DecisionContext, planned_runs_per_pod: int, for_planned_runs: int, for_trusted_runs: int
) -> list[Limit]:
    """Return the two lower bounds from the module's description, each with the cause that the user is shown."""
    trusted_runs_per_pod = trusted_runs(ctx)
    # Cohort counters are the metrics with which a gate or a client library can prove that a pod serves more runs. With
    # them, the extra pods stay only until that proof arrives. Without them, the user is told that they are missing.
    lack_of_proof = Cause.CONSOLIDATION if ctx.state.capacity.has_cohort_counters else Cause.UNMEASURED
    planned_cause = Cause.RARE_RUN if planned_runs_per_pod < trusted_runs_per_pod else lack_of_proof
    return [
        Limit(planned_cause, min=for_planned_runs, numbers={"runs": planned_runs_per_pod}),
        Limit(lack_of_proof, min=for_trusted_runs, numbers={"runs": trusted_runs_per_pod}),
    ]


def _load_still_fits(ctx: DecisionContext, forecast: _Forecast) -> bool:
    """Return whether the current pods can hold both the sustained load with its reserve, and a surge."""
    current = ctx.current.replicas
    sustained_slots = headroom.barely_sufficient_slots(ctx, forecast.work) * forecast.growth
    holds_sustained_load = sustained_slots <= forecast.planned_runs_per_pod * current
    holds_surge = forecast.work.forecast_load <= forecast.effective_concurrency * current
    return holds_sustained_load and holds_surge


def _explain_load(ctx: DecisionContext, forecast: _Forecast, replicas: int, workers: int | None) -> str:
    """Return a clause such as `5 running and 0 queued runs (6 with forecast and headroom) need 1 replica with ...`."""
    work = forecast.work
    load = f"{work.running:.0f} running and {counted(round(work.queued), 'queued run')}"
    if forecast.peak_slots > work.load:  # It can be less, because a queue of short runs needs few workers.
        load += f" ({min(forecast.peak_slots, REPLICA_COUNT_BOUND):.0f} with forecast and headroom)"
    # A pod can admit more runs than it serves. The message speaks of workers only if the two numbers are the same.
    is_worker_count = workers in {None, forecast.effective_concurrency} and not ctx.has_unknown_capacity
    capacity = counted(forecast.effective_concurrency, "worker" if is_worker_count else "concurrent run")
    suffix = " each" if replicas > 1 else ""
    return f"{load} need {counted(replicas, 'replica')} with {capacity}{suffix}"
