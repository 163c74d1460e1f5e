"""How many replicas does the service need?

    scale out to  (load expected when a new pod is ready + one standard deviation) / runs per pod
    scale in to   (highest need of the last minutes + one more standard deviation) / runs per pod

The standard deviation is that of the number of runs, which arrive at random. A scale-out starts only when the current
pods can no longer carry the load. There is thus a range of replica counts in which nothing changes, so that the count
does not follow every scrape. If the user sets the HPA's field `behavior`, its windows and tolerances do that instead.

Example: 100 short runs need room for 113 with their `headroom`. At 8 runs per pod, that is 15 pods. Twelve pods cannot
carry the runs and their reserve of 3 %, so they become 15. Thirteen pods can, so they stay. More than 16 become 16.

Invariant: while the load is unknown, this module proposes no scale-in. The exception is a service whose minimum is
zero, which `scale_to_zero` handles.

Terms:

- The *need* is the number of replicas that the service requires now, before any bound or delay applies.
- A *constraint* is a lower or upper bound on one setting, with a cause that the user is shown.
- *External demand* is work that the pods' running and queued runs do not include, such as jobs that wait in a message
  broker.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.estimators.concurrency.capacity import pod_capacity
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing import headroom, other_needs, scale_to_zero, stabilization
from agentscaler.core.sizing.exploration import replicas_for_capacity
from agentscaler.core.sizing.forecast import Forecast, explain_load, load_still_fits, make_forecast
from agentscaler.core.sizing.other_needs import Need
from agentscaler.core.sizing.proposal import Proposal, replicas_for
from agentscaler.core.sizing.rules import Rule

LOAD_RULES = (Rule.LOAD, Rule.EXTERNAL_DEMAND, Rule.WAKE, Rule.BACKGROUND_RUNS)
"""The rules for the pods' runs and for the external demand. Each has its own reasons."""


def compute_replicas(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Propose the replicas that the forecast load needs, and the low-priority constraints that stabilize the count."""
    current = ctx.current.replicas
    # If the user has just changed `spec.replicas`, `current` is that new count, and scaling continues from there.
    # Otherwise the proposal has this value already, and the call changes nothing.
    proposal = proposal.set(
        "restart-from-size", SettingName.REPLICAS, current, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed"
    )

    external_replicas = other_needs.external_replicas(ctx)
    may_have_no_pods = ctx.policy.replicas.min == 0 and external_replicas == 0
    if may_have_no_pods and scale_to_zero.needs_no_pods(ctx):
        return scale_to_zero.propose_zero_replicas(ctx, proposal)

    external = other_needs.explain_external(ctx, external_replicas or 0)
    follows_broker_alone = ctx.knowledge is Knowledge.EXTERNAL
    if follows_broker_alone:
        return _size_for_queue(ctx, proposal, external)
    work = ctx.work
    if work is None:
        return _size_for_unknown_load(ctx, proposal, external)
    return _size_for_load(ctx, proposal, make_forecast(ctx, work, proposal.settings.workers), external)


def _size_for_queue(ctx: DecisionContext, proposal: Proposal, external: Need) -> Proposal:
    """Follow the broker's queue alone, because the pods export no runs."""
    constraints = tuple(stabilization.constraints_for_queue(ctx, external.replicas))
    proposal = replace(proposal, needed=external.replicas, constraints=constraints)
    return proposal.set_replicas("plan", Rule.EXTERNAL_DEMAND, external.replicas, Reason.EXTERNAL_DEMAND, external.why)


def _size_for_unknown_load(ctx: DecisionContext, proposal: Proposal, external: Need) -> Proposal:
    """Keep the current count, or raise it for the external demand."""
    current = ctx.current.replicas
    if external.replicas and external.replicas >= current:
        proposal = proposal.set_replicas("plan", _rule_of(external), external.replicas, external.reason, external.why)
    else:
        why = "the load is unknown, so the operator proposes the current count"
        proposal = proposal.set_replicas("plan", Rule.UNKNOWN_LOAD, current, Reason.HOLDING_UNKNOWN, why)
    # Without external demand, the need is unknown (None), and not zero.
    return replace(proposal, needed=external.replicas or None)


def _size_for_load(ctx: DecisionContext, proposal: Proposal, forecast: Forecast, external: Need) -> Proposal:
    """Propose the highest of all needs, with the constraints that raise it further or delay the change.

    The proposed value is the plain need. Everything that moves the count away from it is a constraint, which `decide`
    applies afterwards. In the module's example with 13 pods, the proposed value is 15, and the constraint `STILL_FITS`
    returns it to 13.
    """
    load_need = _load_need(ctx, forecast, external, proposal.settings.workers)
    further_needs = other_needs.current_needs(ctx)
    needs = {_rule_of(load_need): load_need, **further_needs}
    rule = max(needs, key=lambda rule: needs[rule].replicas)  # the first of equal ones
    need = needs[rule]

    # The need assumes that a pod can use all of its workers, up to its concurrency ceiling. Two lower bounds are more
    # cautious. The first leaves memory in each pod for an occasional large run. The second gives a pod only about the
    # runs that it is known or assumed to serve at full speed, its *capacity*.
    for_planned_runs = replicas_for(forecast.slots, forecast.planned_runs_per_pod)
    for_capacity = replicas_for_capacity(ctx, headroom.turnover(ctx))
    constraints = capacity_minimums(ctx, forecast.planned_runs_per_pod, for_planned_runs, for_capacity)

    need_with_minimums = max(need.replicas, for_planned_runs, for_capacity)
    constraints += stabilization.constraints_for_load(
        ctx, forecast.work, need_with_minimums, forecast.planned_runs_per_pod
    )
    highest_other_need = max(external.replicas, for_capacity, *(other.replicas for other in further_needs.values()))
    constraints += skipped_scale_out(ctx, forecast, highest_other_need)

    proposal = replace(proposal, needed=need.replicas, constraints=tuple(constraints))
    return proposal.set_replicas("plan", rule, need.replicas, need.reason, need.why)


def _rule_of(need: Need) -> Rule:
    """Return the rule behind the need of the pods' runs or of the external demand."""
    return next((rule for rule in LOAD_RULES if need.reason in rule.reasons), Rule.LOAD)


def _load_need(ctx: DecisionContext, forecast: Forecast, external: Need, workers: int | None) -> Need:
    """Return the need of the pods' runs, or that of the external demand if it is at least as high.

    Only the first line computes the count. The others choose the message and the reason that the user is shown.
    """
    replicas = max(replicas_for(forecast.peak_slots, forecast.effective_concurrency), external.replicas)

    is_external = replicas == external.replicas
    # A service normally has one replica anyway, so the message does not attribute that one to the external demand. The
    # exception is a request that has made a service without pods start one.
    is_first_replica = replicas == 1
    if is_external and (not is_first_replica or external.reason is Reason.WAKING):
        why = external.why
    else:
        why = explain_load(ctx, forecast, replicas, workers)

    has_long_queue_or_sudden_arrivals = forecast.work.surge or forecast.work.jumped
    if has_long_queue_or_sudden_arrivals:
        return Need(replicas, Reason.BURST, why)
    # Runs that continue after their response count as external demand, but they do not explain a single replica either.
    is_one_pod_with_background_runs = is_first_replica and external.reason is Reason.BACKGROUND_RUNS
    if not is_external or is_one_pod_with_background_runs:
        return Need(replicas, Reason.DEMAND, why)
    return Need(replicas, external.reason, why)


def skipped_scale_out(ctx: DecisionContext, forecast: Forecast, highest_other_need: int) -> Iterator[Constraint]:
    """Skip a scale-out while the pods lack only their headroom for random variation."""
    current = ctx.current.replicas
    # With the user's `behavior`, its tolerance decides instead which scale-outs are too small.
    may_skip_scale_out = current > 0 and ctx.policy.replicas.behavior is None
    if may_skip_scale_out and highest_other_need <= current and load_still_fits(ctx, forecast):
        yield Constraint(Cause.STILL_FITS, max=current)


def capacity_minimums(
    ctx: DecisionContext, planned_runs_per_pod: int, for_planned_runs: int, for_capacity: int
) -> list[Constraint]:
    """Keep enough pods that each has memory for a large run, and no more runs than it is known or assumed to serve.

    These counts are lower bounds instead of needs, so that `agentscaler explain` can name the cause of each.
    """
    capacity_runs = pod_capacity(ctx)
    # Run times can prove that a pod serves more runs. With them, the extra pods stay only until that proof arrives.
    # Without them, the user is told that they are missing.
    lack_of_proof = Cause.CONSOLIDATION if ctx.pods_report_run_times else Cause.UNMEASURED
    # Without run times, the planned runs are capped at the capacity too. Below that, memory is the cause.
    planned_cause = Cause.RARE_RUN if planned_runs_per_pod < capacity_runs else lack_of_proof
    return [
        Constraint(planned_cause, min=for_planned_runs, numbers={"runs": planned_runs_per_pod}),
        Constraint(lack_of_proof, min=for_capacity, numbers={"runs": capacity_runs}),
    ]
