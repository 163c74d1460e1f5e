"""Do more pods help against a missed latency or error objective?

Pods cure a full connection pool, but not a bug, and the metrics of both look alike. The operator therefore changes the
number of pods by one *step*, and compares the miss before and after it:

    a miss lasts          -> add a step of pods;    undo it unless the miss shrinks
    pods have been kept   -> remove a smaller step; undo it if a miss grows

The second rule finds pods that were credited with a provider's recovery. Each direction has a pause that grows, so a
settled service is rarely disturbed.

Invariant: an objective holds pods only while they are being tested, or after its miss was seen to shrink with them.

For example, 4 pods serve 2 runs per second, and the p95 has been 40 s instead of 20 s for 3 minutes. The operator tries
6 pods. If the p95 has not fallen 6 minutes after they are ready, the service returns to 4 pods. If it meets the target
for 12 minutes, the pods stay, and the operator next tests whether fewer suffice.

The result is kept as `pods_per_rate`, the pods divided by the runs per second. It is 3 in the example, so 3 runs per
second would get 9 pods. The runs in flight would be a bad measure, because they include the waiting that pods remove.

A backlog is left to `concurrency.bottleneck`, which judges pods by their throughput and can withhold them. This
experiment can only add pods to those that the load needs, so with it alone, a slow database would attract many.
"""

from __future__ import annotations

from math import inf, sqrt
from statistics import fmean

from agentscaler.core.estimators import provider, scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.slo import evidence, misses, pauses, usual
from agentscaler.core.estimators.slo.evidence import SUSTAINED_WINDOWS, TESTED_OBJECTIVES, measurement_for
from agentscaler.core.estimators.slo.hidden_wait import hidden_wait_seconds
from agentscaler.core.estimators.slo.means import mean_load, run_rate
from agentscaler.core.estimators.slo.measurement import add_to_mean, is_settled, measure_window, targets
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Attempt, Experiment, Measurement, Objective, Pause, UsualLoad
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LONG_TERM_SECONDS, RECENT_SECONDS, ControllerState
from agentscaler.core.model.values import replace

FULL_STEP_FACTOR = 1.5
"""The factor by which a step adds pods. A smaller step is cheaper, but its effect is harder to tell from noise."""

SMALL_STEP_FACTOR = 1.2
"""The factor by which a step removes pods, or adds them near the target. It limits the harm or cost of a wrong step."""

EFFECT_WINDOWS = 3.0
"""How long a step has to show its effect, in metrics windows. The old pods first have to work off their runs."""

PROBATION_WINDOWS = 6.0
"""How long an improvement has to last before added pods are kept, in metrics windows. A miss can come in waves."""

REMOVAL_TIMEOUT_SECONDS = 2 * RECENT_SECONDS
"""How long a step with fewer pods waits for them to leave. It outlasts the usual scale-in stabilization windows."""

MIN_CONCURRENCY = 0.25
"""The lowest mean number of runs per pod that is worth pods. Emptier pods are mostly idle, so more change nothing."""


# The results of the experiment, for sizing, constraints and explanations.


def replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the objectives need at the current rate of runs, or 0 if they need none."""
    pods_per_rate = ctx.state.experiment.pods_per_rate
    if pods_per_rate > 0:
        return round(min(pods_per_rate * run_rate(ctx), _most_useful_pods(ctx)))
    return 0


def held_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to keep while runs fail, until the miss is old enough to be tested, or 0.

    While most runs fail, they do not show the load that returns with a recovery, so the pods then stay for an hour.
    """
    miss = misses.find(ctx, Objective.ERROR_RATE)
    if miss is None:
        return 0
    most_runs_fail = miss.measured.value >= provider.DOWN_SHARE
    hold_seconds = LONG_TERM_SECONDS if most_runs_fail else SUSTAINED_WINDOWS * ctx.policy.window_seconds
    return min(miss.replicas, ctx.current.replicas) if ctx.now - miss.since <= hold_seconds else 0


def removes_pods(ctx: DecisionContext) -> bool:
    """Return whether a step with fewer pods waits to be applied."""
    attempt = ctx.state.experiment.attempt
    return attempt is not None and not attempt.adds and not attempt.is_applied


def is_futile(ctx: DecisionContext, objective: Objective) -> bool:
    """Return whether this objective has been tested, and the last pods that were added did not help."""
    experiment = ctx.state.experiment
    return experiment.futile_pods_per_rate > 0 and measurement_for(experiment.tested, objective) is not None


def replicas_before_futile_test(ctx: DecisionContext) -> int:
    """Return the replicas from before the last step, at the current rate of runs; 0 unless that step did not help."""
    return round(ctx.state.experiment.pods_per_rate_before_futile_step * run_rate(ctx))


# One pass of the experiment.


def learn_experiment(ctx: DecisionContext) -> ControllerState:
    """Measure the objectives, and then judge the open step or start one. Nothing changes while the load is unknown."""
    if not _is_load_known(ctx):
        return ctx.state
    experiment = _take_over_latency_limit(ctx, ctx.state.experiment)
    experiment = _reset_for_new_subject(ctx, experiment)
    experiment = _exclude_disturbances(ctx, experiment)
    ctx = _with_experiment(ctx, experiment)  # the following steps read `settled_at` from the context

    experiment = replace(experiment, usual=usual.learn_usual(ctx, experiment.usual))
    if experiment.pods_per_rate:
        means = _updated_means(ctx, experiment)
        if measurement_for(means, experiment.objective) is None:
            return ctx.state  # without the signal for which they were added, the pods cannot be judged
        experiment = replace(experiment, measured=means)
    return _with_experiment(ctx, _advance(ctx, experiment)).state


def _is_load_known(ctx: DecisionContext) -> bool:
    """Return whether runs complete, and enough of the load is known to test pods against it."""
    if ctx.work is None:
        return False
    # Scrapes that time out hide a part of the load, but they are a sign of the very waiting that pods may cure.
    is_known_enough = ctx.work.certain or bool(scrapes.timed_out_pods(ctx))
    return is_known_enough and bool(run_rate(ctx))


def _with_experiment(ctx: DecisionContext, experiment: Experiment) -> DecisionContext:
    """Return the context with this experiment, and without the latency limit that it has taken over."""
    return replace(ctx, state=replace(ctx.state, experiment=experiment, latency_limit=None))


def _take_over_latency_limit(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Convert the runs per pod that an older operator stored for the latency objective, so that its pods stay."""
    limit = ctx.state.latency_limit
    if limit is not None and limit.concurrency > 0:
        pods = _mean_running_runs(ctx) / limit.concurrency
        return replace(experiment, pods_per_rate=pods / run_rate(ctx))
    return experiment


def _reset_for_new_subject(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Forget the tests after a release or a change of the targets. The pods stay until they are tested again."""
    target_of = targets(ctx)
    formatted_targets = (f"{target_of.get(objective, 0):g}" for objective in TESTED_OBJECTIVES)
    subject = " ".join([ctx.target.version, *formatted_targets])
    if subject == experiment.subject:
        return experiment
    objective_still_applies = experiment.objective in target_of
    return Experiment(
        pods_per_rate=experiment.pods_per_rate if objective_still_applies else 0.0,
        objective=experiment.objective,
        settled_at=ctx.now,
        subject=subject,
    )


def _exclude_disturbances(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Restart the measurement during a problem that has its own remedy, so that its end is not credited to a step."""
    attempt = experiment.attempt
    pods_cannot_help = provider.is_failing(ctx) or bottleneck.is_shared(ctx) or ctx.state.routing.uneven
    if pods_cannot_help:
        pods_per_rate_without_step = attempt.previous_pods_per_rate if attempt else experiment.pods_per_rate
        return _restart_measurement(ctx, experiment, pods_per_rate_without_step)
    work = ctx.state.work[-1]
    is_burst = work.surge or work.jumped or ctx.state.backlog is not None
    if is_burst and attempt is None:
        return replace(experiment, settled_at=_end_of_current_runs(ctx))
    return experiment


def _updated_means(ctx: DecisionContext, experiment: Experiment) -> tuple[Measurement, ...]:
    """Return the mean since the last step of each tested objective that applies and has a signal."""
    target_of = targets(ctx)
    means = []
    for objective in TESTED_OBJECTIVES:
        window = measure_window(ctx, objective) if objective in target_of else None
        if window is not None:
            means.append(add_to_mean(ctx, measurement_for(experiment.measured, objective), window))
    return tuple(means)


def _advance(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Do what the phase of the experiment calls for."""
    before_miss = experiment.before_miss
    if before_miss is not None and usual.has_returned(ctx, before_miss):
        return _return_to_usual_load(ctx, experiment, before_miss)
    attempt = experiment.attempt
    if attempt is None:
        return _start_step_if_due(ctx, experiment)
    if not attempt.is_applied:
        return _await_pods(ctx, experiment, attempt)
    if attempt.adds:
        return _judge_added_pods(ctx, experiment, attempt)
    return _judge_removed_pods(ctx, experiment, attempt)


# Starting a step.


def _start_step_if_due(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Add pods for a sustained miss. Otherwise test whether the pods that the experiment holds are still needed."""
    sustained = evidence.sustained_misses(ctx)
    if sustained and _are_more_pods_due(ctx, experiment, sustained):
        return _try_more_pods(ctx, experiment, sustained) or experiment
    if pauses.is_over(ctx, experiment.pause_before_fewer) and is_settled(ctx, EFFECT_WINDOWS):
        return _try_fewer_pods(ctx, experiment) or experiment
    return experiment


def _are_more_pods_due(ctx: DecisionContext, experiment: Experiment, sustained: tuple[Measurement, ...]) -> bool:
    """Return whether to test more pods now. A new or clearly worse miss does not wait for the pause to end."""
    if any(evidence.is_untested(experiment, miss) for miss in sustained):
        return True
    # If pods have helped and only a small miss is left, the next small step needs no pause either.
    is_nearly_cured = not experiment.futile_pods_per_rate and all(
        evidence.is_near_target(ctx, experiment, miss) for miss in sustained
    )
    # Pods that did not help may still be there, because of long runs or a scaling policy. A step would add to them.
    futile_pods_have_left = SMALL_STEP_FACTOR * sustained[0].pods_per_rate < (experiment.futile_pods_per_rate or inf)
    return (pauses.is_over(ctx, experiment.pause_before_more) or is_nearly_cured) and futile_pods_have_left


def _try_more_pods(
    ctx: DecisionContext, experiment: Experiment, sustained: tuple[Measurement, ...]
) -> Experiment | None:
    """Start a step with more pods. Return None if no such step is possible."""
    leading_miss = sustained[0]
    wanted_pods = _pods_after_step(ctx, experiment, leading_miss)
    adds_a_pod = min(round(wanted_pods), ctx.policy.replicas.max) > ctx.current.replicas
    can_be_undone = not ctx.policy.state_in_memory
    # Scrapes that time out for an unknown reason have their own test in `scrapes`, which adds only a few pods.
    if not adds_a_pod or not can_be_undone or scrapes.may_be_unrelated(ctx):
        return None
    attempt = Attempt(
        at=ctx.now,
        adds=True,
        previous_pods_per_rate=experiment.pods_per_rate,
        before=sustained,
        run_seconds=ctx.amount(SignalName.SERVICE_TIME),
        wait_seconds=hidden_wait_seconds(ctx),
    )
    experiment = _remember_usual_load(ctx, experiment)
    experiment = _restart_measurement(ctx, experiment, wanted_pods / run_rate(ctx), attempt)
    return replace(
        experiment, objective=leading_miss.objective, futile_pods_per_rate=0.0, pods_per_rate_before_futile_step=0.0
    )


def _pods_after_step(ctx: DecisionContext, experiment: Experiment, miss: Measurement) -> float:
    """Return the pods to try against a miss: a step more than it was measured with, and at least one more."""
    factor = SMALL_STEP_FACTOR if evidence.is_near_target(ctx, experiment, miss) else FULL_STEP_FACTOR
    # Pods that were added since the miss was measured count toward the step.
    pods_during_miss = min(miss.pods_per_rate * run_rate(ctx), ctx.current.replicas)
    return min(max(factor * pods_during_miss, pods_during_miss + 1.0), _most_useful_pods(ctx))


def _remember_usual_load(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Set the usual load aside before the first added pods lower it, so that the service can return to it."""
    usual_load = experiment.usual
    if experiment.before_miss is None and usual_load is not None and usual.is_established(ctx, usual_load):
        return replace(experiment, before_miss=usual_load, usual=None)
    return experiment


def _try_fewer_pods(ctx: DecisionContext, experiment: Experiment) -> Experiment | None:
    """Start a step that removes at least one pod. Return None if the experiment holds no pods above the minimum."""
    held_pods = min(replicas(ctx), ctx.current.replicas)
    if held_pods <= max(ctx.policy.replicas.min, 1):
        return None
    wanted_pods = min(held_pods / SMALL_STEP_FACTOR, held_pods - 1.0)
    attempt = Attempt(
        at=ctx.now, adds=False, previous_pods_per_rate=experiment.pods_per_rate, before=experiment.measured
    )
    return _restart_measurement(ctx, experiment, wanted_pods / run_rate(ctx), attempt)


def _return_to_usual_load(ctx: DecisionContext, experiment: Experiment, before_miss: UsualLoad) -> Experiment:
    """After an incident, go back in one step to the load per pod from before it."""
    experiment = replace(experiment, before_miss=None, usual=before_miss)
    usual_pods_per_rate = 1.0 / before_miss.rate_per_pod
    if experiment.pods_per_rate <= usual_pods_per_rate:
        return experiment
    # If the miss returns, the service gets one step of pods, and not all those of the incident. It had met its
    # objectives with this load, so it is probably only just short of pods.
    pods_per_rate_if_undone = min(experiment.pods_per_rate, FULL_STEP_FACTOR * usual_pods_per_rate)
    attempt = Attempt(
        at=ctx.now, adds=False, previous_pods_per_rate=pods_per_rate_if_undone, before=experiment.measured
    )
    return _restart_measurement(ctx, experiment, usual_pods_per_rate, attempt)


# Judging a step.


def _await_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Start the measurement once the pods of a step are ready or gone. Give up a step that has become pointless."""
    if _has_pods_of_step(ctx, attempt):
        return replace(experiment, attempt=replace(attempt, is_applied=True), settled_at=_end_of_current_runs(ctx))
    if attempt.adds:
        has_ended_without_pods = misses.find(ctx, experiment.objective) is None
        return _undo_step(ctx, experiment, attempt) if has_ended_without_pods else experiment
    if ctx.now - attempt.at < REMOVAL_TIMEOUT_SECONDS:
        return experiment
    # The pods have not left, so another rule needs them, and the experiment need not hold any.
    return _release_pods(ctx, experiment)


def _has_pods_of_step(ctx: DecisionContext, attempt: Attempt) -> bool:
    """Return whether the service has the pods that the step asks for."""
    wanted_pods = min(replicas(ctx), ctx.policy.replicas.max)
    if attempt.adds:
        return ctx.serving_pods >= wanted_pods
    # Scale-in stabilization can keep a few more pods, so half of the step is enough.
    half_step_factor = sqrt(SMALL_STEP_FACTOR)
    return ctx.serving_pods <= half_step_factor * max(wanted_pods, 1)


def _judge_added_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Add another step while the miss shrinks. Otherwise keep or undo this step, once it has had its time."""
    remaining_misses = tuple(
        miss for miss in evidence.sustained_misses(ctx) if measurement_for(attempt.before, miss.objective) is not None
    )
    is_worth_another_step = any(
        evidence.has_shrunk(ctx, attempt, miss) and not evidence.is_same_as_tested(experiment, miss)
        for miss in remaining_misses
    )
    if is_worth_another_step:
        with_next_step = _try_more_pods(ctx, experiment, remaining_misses)
        if with_next_step is not None:
            return with_next_step

    # The mean of a miss restarts when its size changes, so it is more current than the mean since the step.
    latest = [measurement_for(remaining_misses, mean.objective) or mean for mean in experiment.measured]
    pods_have_helped = any(evidence.has_shrunk(ctx, attempt, measurement) for measurement in latest)
    is_miss_unchanged = bool(remaining_misses) and not pods_have_helped
    if not is_settled(ctx, EFFECT_WINDOWS if is_miss_unchanged else PROBATION_WINDOWS):
        return experiment

    concluded = replace(
        experiment,
        attempt=None,
        tested=evidence.worst_per_objective((*experiment.tested, *attempt.before, *remaining_misses)),
        pause_before_more=pauses.next_pause(ctx, experiment.pause_before_more),
        pause_before_fewer=Pause(),  # pods that are kept are tested for removal without a pause
    )
    if pods_have_helped:
        return concluded
    return replace(
        _undo_step(ctx, concluded, attempt),
        futile_pods_per_rate=experiment.measured[0].pods_per_rate,
        pods_per_rate_before_futile_step=attempt.before[0].pods_per_rate,
    )


def _judge_removed_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Undo the step if a miss has grown or begun. Otherwise remove the next step, once this one has had its time."""
    has_had_its_time = is_settled(ctx, EFFECT_WINDOWS)
    target_of = targets(ctx)
    for current in experiment.measured:
        target = target_of[current.objective]
        if current.value > target:
            before = measurement_for(attempt.before, current.objective) or current
            # A clearly worse signal undoes the step at once. A narrow miss may be chance, so it gets the whole time.
            is_new_miss = has_had_its_time and before.value <= target
            if evidence.is_clearly_worse(current, before) or is_new_miss:
                return replace(
                    _undo_step(ctx, experiment, attempt),
                    pause_before_fewer=pauses.next_pause(ctx, experiment.pause_before_fewer),
                )
    if not has_had_its_time:
        return experiment
    return _try_fewer_pods(ctx, experiment) or _release_pods(ctx, experiment)


# Shared helpers.


def _restart_measurement(
    ctx: DecisionContext, experiment: Experiment, pods_per_rate: float, attempt: Attempt | None = None
) -> Experiment:
    """Set the pods and the open step, and discard what was measured before."""
    return replace(experiment, pods_per_rate=pods_per_rate, attempt=attempt, settled_at=ctx.now, measured=())


def _undo_step(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Return to the pods from before a step."""
    return _restart_measurement(ctx, experiment, attempt.previous_pods_per_rate)


def _release_pods(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Hold no more pods, so that the load alone sizes the service again."""
    return _restart_measurement(ctx, experiment, 0.0)


def _end_of_current_runs(ctx: DecisionContext) -> float:
    """Return the Unix time at which a typical run that starts now ends. Only then do the signals count it."""
    return ctx.now + ctx.amount(SignalName.SERVICE_TIME)


def _mean_running_runs(ctx: DecisionContext) -> float:
    """Return the mean of the runs in flight over the last scrapes."""
    return fmean(work.running for work in ctx.state.work)


def _most_useful_pods(ctx: DecisionContext) -> float:
    """Return the number of pods above which each would be mostly idle."""
    running_runs = mean_load(ctx) if ctx.has_unknown_capacity else _mean_running_runs(ctx)
    return running_runs / MIN_CONCURRENCY
