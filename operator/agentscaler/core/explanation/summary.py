"""The reason of a decision, and the sentence that summarizes it.

The *reason* is one word, which `kubectl get agd` shows. The *summary* lists the changes and then their causes. Without
a change, it gives the diagnosis and the binding constraint. For example:

    workers 20 -> 30: a pod has room for 30 concurrent runs
    no change: capacity exceeds the load; the minimum is 3

In a dry run, it also compares the recommended replicas with the real ones:

    no change: would use 3, has 5 replicas; capacity exceeds the load; the minimum is 3

Terms:

- A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.
- The *binding constraint* of a setting is the lower or upper bound that has determined its final value.
- A *step* is one change to a setting in the proposal. A setting can have several, such as 5 to 15 replicas for the
  load, and then 15 to 10 for the user's maximum.
- The *diagnosis* is one word for the state of the service, such as Steady or Oversized.
"""

from __future__ import annotations

from collections.abc import Sequence

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.estimators.bottleneck import bounds as bottleneck
from agentscaler.core.estimators.slo import misses
from agentscaler.core.explanation import dry_run
from agentscaler.core.explanation.conditions import wakes_on_demand
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.decision import Diagnosis, Step
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, Settings, changed_settings, describe
from agentscaler.core.sizing.proposal import Proposal

NO_CHANGE = "no change"
"""The start of the summary of every decision that changes nothing."""

NO_CHANGE_SUMMARIES = {
    Diagnosis.IDLE: "no traffic",
    Diagnosis.STEADY: "capacity matches the load",
    Diagnosis.OVERSIZED: "capacity exceeds the load",
    Diagnosis.UNDERSIZED: "the load needs more replicas",
    Diagnosis.UNKNOWN: "load metrics are missing, so all settings are kept",
    Diagnosis.DEAD: "all scrape targets are down, so all settings are kept",
    Diagnosis.WORKER_BOUND: "all workers are busy",
    Diagnosis.REPLICA_BOUND: "all workers of all replicas are busy",
    Diagnosis.DEPENDENCY_BOUND: "the model provider or another shared dependency limits throughput",
    Diagnosis.UNEVEN: "runs are queued at some pods while others are idle",
    Diagnosis.SLOW: "runs may be waiting inside the agent",
    Diagnosis.MEMORY_BOUND: "memory use is above the objective",
    Diagnosis.DEGRADED: "the load fits, but the ObjectivesMet condition reports a problem",
    Diagnosis.WORK_NOT_VISIBLE: "the metrics may not show the work (see the ObjectivesMet condition)",
}
"""The clause for each diagnosis in the summary of a decision that changes nothing."""
_ENOUGH_CAPACITY = frozenset({Diagnosis.STEADY, Diagnosis.OVERSIZED, Diagnosis.DEGRADED})
"""The diagnoses whose clause says that the pods suffice."""


def reason_and_summary(
    ctx: DecisionContext, proposal: Proposal, settings: Settings, diagnosis: Diagnosis
) -> tuple[Reason, str]:
    """Return the reason for the most important change or for the lack of one, and the summary."""
    changed = changed_settings(ctx.live, settings)
    is_dry_run = ctx.policy.replicas.mode is Mode.RECOMMEND
    if not changed:
        summary = (
            _summary_of_dry_run(ctx, proposal, settings, diagnosis)
            if is_dry_run
            else _summary_of_no_change(proposal, settings, diagnosis)
        )
        return _reason_for_no_change(ctx, proposal, diagnosis), summary

    changes: list[str] = []
    causes: list[tuple[Reason, str]] = []
    for setting in _worth_naming(ctx, changed):
        before = describe(ctx.live, setting)
        after = describe(settings, setting)
        changes.append(f"{setting} {_or_unset(before)} -> {_or_unset(after)}")
        steps = _decisive_steps(_applied_steps(ctx, proposal, setting), before, after)
        if steps:
            causes += [(step.reason, step.message) for step in steps]
        else:  # No rule has changed the setting, so the user has.
            causes.append((Reason.MANUAL, "set in the spec"))
    main_reason, _ = causes[0]  # `changed` has the most important setting first.
    distinct_clauses = list(dict.fromkeys(clause for _, clause in causes))
    if is_dry_run:
        distinct_clauses.append(_comparison(ctx, proposal, settings))
    return main_reason, f"{', '.join(changes)}: {'; '.join(distinct_clauses)}"


def _worth_naming(ctx: DecisionContext, changed: Sequence[SettingName]) -> Sequence[SettingName]:
    """Leave out the first values of a cache and a circuit breaker that may not exist, unless nothing else changes.

    The first decision precedes all metrics, so it gives both settings a value in case the agent reads them.
    """
    if ctx.state.settings is not None or ctx.policy.has_inbound_gate:
        return changed
    return [each for each in changed if each not in {SettingName.CACHE, SettingName.CIRCUIT_BREAKER}] or changed


def _or_unset(value: int | str | None) -> int | str:
    return "unset" if value is None else value


def _applied_steps(ctx: DecisionContext, proposal: Proposal, setting: SettingName) -> list[Step]:
    """Return the steps of a setting. Outside Auto mode, they are only recommendations and explain no change.

    The exception is a service that the user has stopped, because `spec.replicas: 0` applies in any mode.
    """
    if ctx.policy.modes[setting] is not Mode.AUTO and not ctx.is_stopped:
        return []
    return [step for step in proposal.steps if step.setting is setting]


def _decisive_steps(steps: list[Step], before: int | str | None, after: int | str | None) -> list[Step]:
    """Return the two steps that best explain how a setting got from `before` to `after`.

    The first step in the direction of the final change says why the setting moved. The last step says why it stopped
    where it did. For example, the load raises 5 replicas to 15, and the maximum lowers them to 10. The summary of "5 ->
    10" then names both the load and the maximum.
    """
    if not isinstance(before, int) or not isinstance(after, int):
        # The cache, the breaker and a value that was unset are not plain numbers, so their change has no direction.
        return steps[-1:]
    is_increase = after > before
    same_direction = [step for step in steps if isinstance(step.after, int) and (step.after > before) == is_increase]
    return same_direction[:1] + steps[-1:]


def _summary_of_no_change(proposal: Proposal, settings: Settings, diagnosis: Diagnosis) -> str:
    if not settings.replicas:
        return f"{NO_CHANGE}: the service is scaled to zero"
    summary = f"{NO_CHANGE}: {NO_CHANGE_SUMMARIES[diagnosis]}"
    if proposal.binding_constraints:
        summary += f"; {proposal.binding_constraints[0].message}"
    return summary


def _comparison(ctx: DecisionContext, proposal: Proposal, settings: Settings) -> str:
    recommended = None if dry_run.lacks_recommendation(ctx) else proposal.settings.replicas
    return dry_run.comparison(recommended, settings.replicas)


def _summary_of_dry_run(ctx: DecisionContext, proposal: Proposal, settings: Settings, diagnosis: Diagnosis) -> str:
    """Compare the two counts, and give the causes of the recommended one. The mode that withholds it is no news."""
    counts = _comparison(ctx, proposal, settings)
    state = NO_CHANGE_SUMMARIES[diagnosis] if settings.replicas else "the service is scaled to zero"
    if dry_run.lacks_recommendation(ctx):
        return f"{NO_CHANGE}: {counts}; {state}"
    added_replicas = proposal.settings.replicas - settings.replicas
    contradicts_scale_out = added_replicas > 0 and diagnosis in _ENOUGH_CAPACITY
    contradicts_scale_in = added_replicas < 0 and diagnosis is Diagnosis.STEADY
    if contradicts_scale_out or contradicts_scale_in or diagnosis is Diagnosis.UNDERSIZED:
        state = proposal.basis.message if proposal.basis is not None else ""
    limits = [
        each.message
        for each in proposal.binding_constraints
        if each.setting is SettingName.REPLICAS and each.limit != Cause.MODE.label
    ]
    return f"{NO_CHANGE}: {'; '.join(filter(None, (counts, state, *limits[:1])))}"


def _reason_for_no_change(ctx: DecisionContext, proposal: Proposal, diagnosis: Diagnosis) -> Reason:
    """Return the first reason that explains why nothing changes."""
    spec_replicas = ctx.policy.replicas.manual
    if spec_replicas == 0:
        return Reason.SCALED_TO_ZERO
    if ctx.is_paused:
        return Reason.PAUSED
    # Another controller that sets the replicas is a conflict only if the operator is to set them too.
    other_controller_sets_replicas = ctx.target.conflict
    if other_controller_sets_replicas and ctx.policy.replicas.mode is Mode.AUTO:
        return Reason.HOLDING_CONFLICT
    if ctx.live.replicas == 0:
        waits_for_work = diagnosis is Diagnosis.IDLE and wakes_on_demand(ctx)
        return Reason.IDLE if waits_for_work else Reason.SCALED_TO_ZERO
    if ctx.is_load_unknown:
        return Reason.HOLDING_UNKNOWN
    if bottleneck.is_shared(ctx):
        return Reason.SHARED_BOTTLENECK
    if diagnosis is Diagnosis.DEPENDENCY_BOUND:
        return Reason.HOLDING_DEPENDENCY
    if proposal.binding_constraints:
        return proposal.binding_constraints[0].reason
    if misses.missed(ctx):
        return Reason.OBJECTIVE_MISSED
    return Reason.RECOMMEND_ONLY if ctx.policy.replicas.mode is Mode.RECOMMEND else Reason.STEADY
