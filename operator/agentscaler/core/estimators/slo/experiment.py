"""Do more pods help against a missed latency or error objective? The operator tries, and compares.

Invariant: an objective holds pods only while they are being tested, or after its miss was seen to shrink with them.

    a miss lasts            -> add a step of pods; take it back unless the miss shrinks
    pods have been kept     -> remove a smaller step; take it back if a miss grows

The second rule finds pods that were credited with a provider's recovery. Each direction has a pause that grows, so a
settled service is rarely disturbed. The result is in pods per run per second, because the runs in flight include the
waiting that the pods remove.

A backlog is left to `bottleneck`, which judges pods by their throughput. It also withholds pods that the load asks for,
and limits the concurrency. This experiment only adds pods, so with it alone a slow database would attract many.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, sqrt
from statistics import fmean

from agentscaler.core.estimators import provider, scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.slo import latency, misses, pauses, usual
from agentscaler.core.estimators.slo.means import mean_load
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Attempt, Experiment, Measurement, Objective, Pause, UsualLoad
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LASTING_SECONDS, RECENT_SECONDS, ControllerState
from agentscaler.core.model.values import replace

OBJECTIVES = (Objective.ERROR_RATE, Objective.LATENCY)
STEP, SMALL_STEP = 1.5, 1.2
"""The factors by which one step changes the pods. It changes at least one pod."""
NEAR = {Objective.ERROR_RATE: 3.0, Objective.LATENCY: 1.3}
"""Once pods have brought a signal below this multiple of its target, more come in small steps, without a pause."""
LASTING_WINDOWS, EFFECT_WINDOWS, PROBATION_WINDOWS = 1.5, 3.0, 6.0
"""In metrics windows: how long a miss has to last, which one short incident does not; how long a step has to show its
effect, while old pods work off their runs; and how long the miss has to stay away before added pods are kept."""
MIN_EFFECT = {Objective.ERROR_RATE: 1.4, Objective.LATENCY: 1.2}
"""Smaller factors in the odds of a failure, or in latency, are drift, however many runs show them."""
MIN_CONCURRENCY = 0.25
"""Pods with fewer runs are mostly idle, so more of them change nothing."""


def replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the objectives need at the current rate of runs, or 0."""
    pods_per_rate = ctx.state.experiment.pods_per_rate
    return round(min(pods_per_rate * misses.run_rate(ctx), _most_useful(ctx))) if pods_per_rate > 0 else 0


def held_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to keep for failing runs until pods can be tested, or 0.

    While most runs fail, they do not show the load that returns with a recovery, so the pods stay for longer.
    """
    miss = misses.find(ctx, Objective.ERROR_RATE)
    if miss is None:
        return 0
    most_fail = miss.measured.value >= provider.DOWN_SHARE
    seconds = LASTING_SECONDS if most_fail else LASTING_WINDOWS * ctx.policy.window_seconds
    return min(miss.replicas, ctx.current.replicas) if ctx.now - miss.since <= seconds else 0


def removes_pods(ctx: DecisionContext) -> bool:
    """Return whether a step with fewer pods waits to be applied."""
    attempt = ctx.state.experiment.attempt
    return attempt is not None and not attempt.adds and not attempt.is_applied


def is_futile(ctx: DecisionContext, objective: Objective) -> bool:
    """Return whether more pods did not shrink this objective's miss."""
    state = ctx.state.experiment
    return state.futile > 0 and _of(state.tested, objective) is not None


def replicas_before_futile_test(ctx: DecisionContext) -> int:
    """Return the replicas to which the last test returns if it did not help, at the current rate of runs, or 0."""
    return round(ctx.state.experiment.began_with * misses.run_rate(ctx))


def learn_experiment(ctx: DecisionContext) -> ControllerState:
    """Measure, and then judge the open step or start one. Nothing changes while the load is unknown."""
    state, rate = ctx.state.experiment, misses.run_rate(ctx)
    # Scrapes that time out are a sign of the very waiting that pods may cure.
    if ctx.work is None or not (ctx.work.certain or scrapes.timed_out_pods(ctx)) or not rate:
        return ctx.state
    if (limit := ctx.state.latency_limit) and limit.concurrency > 0:
        state = replace(state, pods_per_rate=_running(ctx) / limit.concurrency / rate)
    ctx = _with(ctx, _settled(ctx, _for_subject(ctx, state)))
    state = replace(ctx.state.experiment, usual=usual.learn_usual(ctx, ctx.state.experiment.usual))
    if state.pods_per_rate:
        windows = [each for name in OBJECTIVES if name in misses.targets(ctx) and (each := misses.measure(ctx, name))]
        means = tuple(misses.merged(ctx, _of(state.measured, each.objective), each) for each in windows)
        if not _of(means, state.objective):
            return ctx.state
        state = replace(state, measured=means)
    if state.before_miss is not None and usual.has_returned(ctx, state.before_miss):
        return _with(ctx, _return_to_usual(ctx, state, state.before_miss)).state
    if state.attempt is None:
        return _with(ctx, _start(ctx, state)).state
    judge = _await_pods if not state.attempt.is_applied else _judge_more if state.attempt.adds else _judge_fewer
    return _with(ctx, judge(ctx, state, state.attempt)).state


def _with(ctx: DecisionContext, state: Experiment) -> DecisionContext:
    return replace(ctx, state=replace(ctx.state, experiment=state, latency_limit=None))


def _for_subject(ctx: DecisionContext, state: Experiment) -> Experiment:
    """Forget the tests after a release or a change of the targets. The pods stay until they are tested again."""
    targets = misses.targets(ctx)
    subject = " ".join([ctx.target.version, *(f"{targets.get(name, 0):g}" for name in OBJECTIVES)])
    if subject == state.subject:
        return state
    kept = state.pods_per_rate if state.objective in targets else 0.0
    return Experiment(kept, state.objective, settled_at=ctx.now, subject=subject)


def _settled(ctx: DecisionContext, state: Experiment) -> Experiment:
    """Measure again after something that has a remedy of its own, so that its end is not credited to a step."""
    work, attempt = ctx.state.work[-1], state.attempt
    if provider.is_failing(ctx) or bottleneck.is_shared(ctx) or ctx.state.routing.uneven:
        return _moved(ctx, state, attempt.previous if attempt else state.pods_per_rate)
    is_burst = attempt is None and (work.surge or work.jumped or ctx.state.backlog is not None)
    return replace(state, settled_at=ctx.now + ctx.amount(SignalName.SERVICE_TIME)) if is_burst else state


def _start(ctx: DecisionContext, state: Experiment) -> Experiment:
    lasting = _lasting(ctx)
    is_due = pauses.is_over(ctx, state.more) or (
        not state.futile and all(_is_near(ctx, state, each) for each in lasting)
    )
    is_new = any((was := _of(state.tested, each.objective)) is None or _is_worse(each, was) for each in lasting)
    # Pods that did not help may not have left yet, because of long runs or a scaling policy.
    if lasting and (is_new or (is_due and SMALL_STEP * lasting[0].pods_per_rate < (state.futile or inf))):
        return _add(ctx, state, lasting)
    if pauses.is_over(ctx, state.fewer) and misses.is_settled(ctx, EFFECT_WINDOWS):
        return _remove(ctx, state)
    return state


def _add(ctx: DecisionContext, state: Experiment, lasting: tuple[Measurement, ...]) -> Experiment:
    """Start a step with more pods, if there is room for one and it could be taken back."""
    rate, step = misses.run_rate(ctx), SMALL_STEP if _is_near(ctx, state, lasting[0]) else STEP
    had = min(lasting[0].pods_per_rate * rate, ctx.current.replicas)  # pods added since then count toward the step
    wanted = min(max(step * had, had + 1.0), _most_useful(ctx))
    if min(round(wanted), ctx.policy.replicas.max) <= ctx.current.replicas or ctx.policy.state_in_memory:
        return state
    if scrapes.may_be_unrelated(ctx):  # those timeouts have their own test, which is bounded
        return state
    attempt = Attempt(ctx.now, True, state.pods_per_rate, lasting, ctx.amount(SignalName.SERVICE_TIME))
    attempt = replace(attempt, wait_seconds=misses.hidden_wait_seconds(ctx))
    if state.before_miss is None and state.usual is not None and usual.is_established(ctx, state.usual):
        state = replace(state, before_miss=state.usual, usual=None)
    moved = _moved(ctx, state, wanted / rate, attempt)
    return replace(moved, objective=lasting[0].objective, futile=0.0, began_with=0.0)


def _return_to_usual(ctx: DecisionContext, state: Experiment, before_miss: UsualLoad) -> Experiment:
    """Go back in one step to the load per pod from before an incident.

    If the miss returns, the service gets one step of pods, and not all those of the incident. It had met its objectives
    with this load, so it is probably just at the edge.
    """
    state = replace(state, before_miss=None, usual=before_miss)
    pods_per_rate = 1.0 / before_miss.rate_per_pod
    if state.pods_per_rate <= pods_per_rate:
        return state
    after_miss = min(state.pods_per_rate, STEP * pods_per_rate)
    return _moved(ctx, state, pods_per_rate, Attempt(ctx.now, False, after_miss, state.measured))


def _remove(ctx: DecisionContext, state: Experiment) -> Experiment:
    """Start a step with fewer pods, if the experiment holds any."""
    pods = min(replicas(ctx), ctx.current.replicas)
    if pods <= max(ctx.policy.replicas.min, 1):
        return state
    attempt = Attempt(ctx.now, False, state.pods_per_rate, state.measured)
    return _moved(ctx, state, min(pods / SMALL_STEP, pods - 1.0) / misses.run_rate(ctx), attempt)


def _await_pods(ctx: DecisionContext, state: Experiment, attempt: Attempt) -> Experiment:
    """Start the measurement once the pods of a step have arrived or left."""
    wanted, pods = min(replicas(ctx), ctx.policy.replicas.max), ctx.serving_pods
    if (pods >= wanted) if attempt.adds else (pods <= sqrt(SMALL_STEP) * max(wanted, 1)):
        settled_at = ctx.now + ctx.amount(SignalName.SERVICE_TIME)
        return replace(state, attempt=replace(attempt, is_applied=True), settled_at=settled_at)
    if attempt.adds:
        return state if misses.find(ctx, state.objective) else _moved(ctx, state, attempt.previous)
    # Something else needs these pods.
    return state if ctx.now - attempt.at < 2 * RECENT_SECONDS else _moved(ctx, state, 0.0)


def _judge_more(ctx: DecisionContext, state: Experiment, attempt: Attempt) -> Experiment:
    lasting = tuple(each for each in _lasting(ctx) if _of(attempt.before, each.objective))
    goes_on = any(_has_shrunk(ctx, attempt, each) and not _is_familiar(state, each) for each in lasting)
    if goes_on and (more := _add(ctx, state, lasting)) is not state:
        return more
    latest = [_of(lasting, each.objective) or each for each in state.measured]
    helps = any(_has_shrunk(ctx, attempt, each) for each in latest)
    if not misses.is_settled(ctx, EFFECT_WINDOWS if lasting and not helps else PROBATION_WINDOWS):
        return state
    worst = sorted((*state.tested, *attempt.before, *lasting), key=lambda each: each.value)
    tested = tuple({each.objective: each for each in worst}.values())
    state = replace(state, attempt=None, tested=tested, more=pauses.longer(ctx, state.more), fewer=Pause())
    if helps:
        return state
    taken_back = _moved(ctx, state, attempt.previous)
    return replace(taken_back, futile=state.measured[0].pods_per_rate, began_with=attempt.before[0].pods_per_rate)


def _judge_fewer(ctx: DecisionContext, state: Experiment, attempt: Attempt) -> Experiment:
    targets, is_over = misses.targets(ctx), misses.is_settled(ctx, EFFECT_WINDOWS)
    for now in state.measured:
        before, target = _of(attempt.before, now.objective) or now, targets[now.objective]
        if now.value > target and (_is_worse(now, before) or (is_over and before.value <= target)):
            return replace(_moved(ctx, state, attempt.previous), fewer=pauses.longer(ctx, state.fewer))
    if not is_over:
        return state
    fewer = _remove(ctx, state)
    return _moved(ctx, state, 0.0) if fewer is state else fewer


def _moved(ctx: DecisionContext, state: Experiment, pods_per_rate: float, attempt: Attempt | None = None) -> Experiment:
    return replace(state, pods_per_rate=pods_per_rate, attempt=attempt, settled_at=ctx.now, measured=())


def _lasting(ctx: DecisionContext) -> tuple[Measurement, ...]:
    """Return the misses that are clear, have lasted, and may be due to the load."""
    if not misses.is_settled(ctx, LASTING_WINDOWS):
        return ()
    return tuple(
        miss.measured
        for name in OBJECTIVES
        if (miss := misses.find(ctx, name))
        and miss.seen_at == ctx.now >= miss.changed_at + LASTING_WINDOWS * ctx.policy.window_seconds
        and misses.is_above(miss.measured, misses.targets(ctx)[name])
        and not (name is Objective.LATENCY and latency.is_out_of_reach(ctx))
    )


def _has_shrunk(ctx: DecisionContext, attempt: Attempt, now: Measurement) -> bool:
    before = _of(attempt.before, now.objective)
    if before is None:
        return False
    # A quantile hardly moves in a wide bucket, and not at all above the last one. The mean is exact.
    is_faster = 0 < SMALL_STEP * ctx.amount(SignalName.SERVICE_TIME) < attempt.run_seconds
    waits_less = STEP * misses.hidden_wait_seconds(ctx) < attempt.wait_seconds
    is_met = now.value <= misses.targets(ctx)[now.objective]
    return is_met or _is_worse(before, now) or (now.objective is Objective.LATENCY and (is_faster or waits_less))


def _is_familiar(state: Experiment, miss: Measurement) -> bool:
    """Return whether a miss is as large as one that was tested before, as after the end of an incident."""
    was = _of(state.tested, miss.objective)
    return was is not None and not _is_worse(miss, was) and not _is_worse(was, miss)


def _is_near(ctx: DecisionContext, state: Experiment, miss: Measurement) -> bool:
    return state.pods_per_rate > 0 and miss.value < NEAR[miss.objective] * misses.targets(ctx)[miss.objective]


def _is_worse(one: Measurement, other: Measurement) -> bool:
    high, low = one.value, other.value
    if one.objective is Objective.ERROR_RATE:
        high, low = high * (1.0 - low), low * (1.0 - high)
    return high > MIN_EFFECT.get(one.objective, 1.0) * low and misses.exceeds(one, other)


def _of(measurements: Iterable[Measurement], objective: Objective) -> Measurement | None:
    return next((each for each in measurements if each.objective is objective), None)


def _running(ctx: DecisionContext) -> float:
    return fmean(each.running for each in ctx.state.work)


def _most_useful(ctx: DecisionContext) -> float:
    running = mean_load(ctx) if ctx.has_unknown_capacity else _running(ctx)
    return running / MIN_CONCURRENCY
