"""Do more pods help against a missed latency or error objective?

A *miss* is a period in which the latency or the error rate is above its target. Pods cure a miss that comes from a full
connection pool, but not one that comes from a bug, and the metrics of both look alike. The operator therefore runs an
*experiment*. It changes the number of pods by one *step*, and compares the miss before and after the step:

    a miss lasts          -> add a step of pods;    undo it unless the miss shrinks
    pods have been kept   -> remove a smaller step; undo it if a miss grows

The second rule removes pods that only seemed to help, because the model provider happened to recover while they were
tested. After a test, a *pause* of one to six hours passes before the same test is repeated.

Invariant: an objective holds pods only while they are being tested, or after its miss was seen to shrink with them.

For example, 4 pods serve 2 runs per second, and the p95 has been 40 s instead of 20 s for 3 minutes. The operator tries
6 pods. If the p95 has not fallen 6 minutes after they are ready, the service returns to 4 pods. If it meets the target
for 12 minutes, the pods stay, and the operator next tests whether fewer suffice.

The result is kept as `pods_per_rate`, the pods divided by the runs per second. It is 3 in the example, so 3 runs per
second would get 9 pods. Pods per run in flight would be a bad measure: added pods shorten the waits, which lowers the
runs in flight, which would remove the pods again.

If runs pile up because they have become slow (a *backlog*), `concurrency.bottleneck` tests the pods instead. That test
can refuse pods that the load asks for. This experiment can only add pods to those, so it could not stop a slow database
from causing ever more pods.

Terms:

- The experiment *holds* pods while `pods_per_rate` is above 0. The service then gets at least that many.
- The *open* step (`Experiment.attempt`) is the one that has not been judged yet. It is *applied* once its pods have
  become ready or have left.
- A step is *futile* if it added pods and the miss did not shrink.
- A *disturbance* is a step, a burst, or a problem such as a provider outage. Measurements restart after each one.
- The *usual load* is the runs per second per pod at which the objectives were met before the miss.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.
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
"""How long a step with fewer pods waits for the pods to leave: 30 minutes.

That is longer than the usual stabilization window, which delays every scale-in.
"""

MIN_CONCURRENCY = 0.25
"""The experiment adds no pods that would lower the mean runs per pod below this number.

Such pods are already idle most of the time, so further pods would change nothing.
"""


# The results of the experiment, for sizing, constraints and explanations.


def replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the objectives need at the current rate of runs, or 0 if they need none."""
    pods_per_rate = ctx.state.experiment.pods_per_rate
    if pods_per_rate > 0:
        return round(min(pods_per_rate * run_rate(ctx), _most_useful_pods(ctx)))
    return 0


def held_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to keep during a miss of the error objective, or 0.

    Runs that fail early lower the load, which would cause a scale-in just when the service is in trouble. The pods from
    the start of the miss therefore stay until the miss is old enough to be tested, 3 minutes by default. If most runs
    fail, the load says nothing about what a recovery will need, and the pods stay for an hour.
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


# What the experiment does in each decision.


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
    # `certain` means that all pods have reported their load. An overloaded pod may not, because Prometheus' scrape
    # times out. More pods may cure exactly that, so the experiment continues with the load of the other pods.
    is_known_enough = ctx.work.certain or bool(scrapes.timed_out_pods(ctx))
    return is_known_enough and bool(run_rate(ctx))


def _with_experiment(ctx: DecisionContext, experiment: Experiment) -> DecisionContext:
    """Return the context with this experiment, and without the `latency_limit` that an older operator stored."""
    return replace(ctx, state=replace(ctx.state, experiment=experiment, latency_limit=None))


def _take_over_latency_limit(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Convert the state of an older operator version, so that an upgrade does not remove pods.

    Older versions met the latency objective with a limit on the mean runs per pod, stored as `latency_limit`. For
    example, a limit of 4 with 20 runs in flight meant 5 pods. At 2 runs per second, that is a `pods_per_rate` of 2.5.
    """
    limit = ctx.state.latency_limit
    if limit is not None and limit.concurrency > 0:
        pods = _mean_running_runs(ctx) / limit.concurrency
        return replace(experiment, pods_per_rate=pods / run_rate(ctx))
    return experiment


def _reset_for_new_subject(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Forget the results and pauses of earlier tests if their *subject* has changed.

    The subject is the version of the agent together with the targets of the objectives. The pods that the experiment
    holds stay until they are tested again, unless the user has removed their objective.
    """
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
    """Keep problems that other rules handle out of the measurement, so that their end is not credited to a step.

    - Pods cannot help while the provider fails, while all pods wait for a shared bottleneck, or while the load balancer
      sends no traffic to some pods. The open step is then undone, and the measurement restarts.
    - A burst or a backlog causes a miss that the ordinary scale-out may end. No step starts until its runs have ended.
    """
    attempt = experiment.attempt
    pods_cannot_help = provider.is_failing(ctx) or bottleneck.is_shared(ctx) or ctx.state.routing.uneven
    if pods_cannot_help:
        pods_per_rate_without_step = attempt.previous_pods_per_rate if attempt else experiment.pods_per_rate
        return _restart_measurement(ctx, experiment, pods_per_rate_without_step)
    work = ctx.state.work[-1]
    # `surge` is a queue that is too long for the queue-wait objective, and `jumped` is a sudden rise in arrivals.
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
    """Do what the phase of the experiment calls for: start a step, wait for its pods, or judge it.

    A return to the usual load comes first, because it makes any open step pointless.
    """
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
    # The pods of a futile step may still be there, because long runs or a scaling policy delay their removal. A new
    # step would start from that higher count, and each repetition would add more useless pods.
    futile_pods_have_left = SMALL_STEP_FACTOR * sustained[0].pods_per_rate < (experiment.futile_pods_per_rate or inf)
    return (pauses.is_over(ctx, experiment.pause_before_more) or is_nearly_cured) and futile_pods_have_left


def _try_more_pods(
    ctx: DecisionContext, experiment: Experiment, sustained: tuple[Measurement, ...]
) -> Experiment | None:
    """Start a step with more pods. Return None if no such step is possible."""
    leading_miss = sustained[0]
    wanted_pods = _pods_after_step(ctx, experiment, leading_miss)
    adds_a_pod = min(round(wanted_pods), ctx.policy.replicas.max) > ctx.current.replicas
    # The operator never scales in pods that keep state in memory, so pods added for a test would stay forever.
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
    """Return the pods to try against a miss: a step more than the service had during the miss, and at least one more.

    For example, a miss was measured with 4 pods, so a full step gives 6. If another rule has added a fifth pod since
    then, that pod counts toward the step, and the result is still 6.
    """
    factor = SMALL_STEP_FACTOR if evidence.is_near_target(ctx, experiment, miss) else FULL_STEP_FACTOR
    # Scale the pods of the miss to the current rate of runs.
    pods_during_miss = min(miss.pods_per_rate * run_rate(ctx), ctx.current.replicas)
    return min(max(factor * pods_during_miss, pods_during_miss + 1.0), _most_useful_pods(ctx))


def _remember_usual_load(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Save the usual load as `before_miss` when pods are first added, so that the service can return to it.

    `experiment.usual` itself keeps following the service. With the added pods, it would fall to a lower load per pod.
    """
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
    """Start a step back to the load per pod from before the miss, now that run times and errors are as usual again.

    For example, 4 pods served 2 runs per second before a provider slowed down, and the experiment went up to 14 pods.
    This step returns to 4. If the miss then comes back, undoing the step gives 6 pods, and not 14.
    """
    experiment = replace(experiment, before_miss=None, usual=before_miss)
    usual_pods_per_rate = 1.0 / before_miss.rate_per_pod
    if experiment.pods_per_rate <= usual_pods_per_rate:
        return experiment
    # The service has met its objectives with the usual load before. If the miss returns, it is therefore probably only
    # just short of pods, and one step more is enough.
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
    # The pods have not left, so another rule needs them, such as the one for the load. That rule keeps more pods than
    # the experiment asks for, so the experiment need not hold any.
    return _release_pods(ctx, experiment)


def _has_pods_of_step(ctx: DecisionContext, attempt: Attempt) -> bool:
    """Return whether the service has the pods that the step asks for."""
    wanted_pods = min(replicas(ctx), ctx.policy.replicas.max)
    if attempt.adds:
        return ctx.serving_pods >= wanted_pods
    # The stabilization window can keep a few pods more than the step asks for, so half of the step is enough. Steps are
    # factors, so half of a step is its square root.
    half_step_factor = sqrt(SMALL_STEP_FACTOR)
    return ctx.serving_pods <= half_step_factor * max(wanted_pods, 1)


def _judge_added_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Judge a step that has added pods.

    For example, the target is a p95 of 20 s, and it was 40 s before the step. With the default metrics window:

    - If the p95 has been 30 s for 3 minutes, pods help but do not suffice. The next step starts at once.
    - If it is still 40 s after 6 minutes, the step was futile and is undone.
    - If it is 18 s, the pods stay, but the step is judged only after 12 minutes, because the miss may come back.
    """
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

    # The step has had its time. Remember how large a miss was tested, so that only a worse one ends the pause early.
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
    """Judge a step that has removed pods.

    The step is undone if a miss has grown or begun. If neither happens within `EFFECT_WINDOWS`, the next step removes
    more pods. When none are left to remove, the experiment stops holding pods.
    """
    has_had_its_time = is_settled(ctx, EFFECT_WINDOWS)
    target_of = targets(ctx)
    for current in experiment.measured:
        target = target_of[current.objective]
        if current.value > target:
            before = measurement_for(attempt.before, current.objective) or current
            # A signal that is clearly worse than before undoes the step at once. A signal that is only slightly above
            # its target may be chance, so it undoes the step only if it is still there after `EFFECT_WINDOWS`.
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
    """Return the Unix time at which a typical run that starts now ends.

    The latency and error signals count a run only when it ends. Until then, they show runs from before the change.
    """
    return ctx.now + ctx.amount(SignalName.SERVICE_TIME)


def _mean_running_runs(ctx: DecisionContext) -> float:
    """Return the mean of the runs in flight over the last scrapes."""
    return fmean(work.running for work in ctx.state.work)


def _most_useful_pods(ctx: DecisionContext) -> float:
    """Return the number of pods above which each would be mostly idle."""
    running_runs = mean_load(ctx) if ctx.has_unknown_capacity else _mean_running_runs(ctx)
    return running_runs / MIN_CONCURRENCY
