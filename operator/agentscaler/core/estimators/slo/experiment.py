"""Do more pods help against a missed latency or error objective?

A *miss* is a period in which the latency or the error rate is above its target. Pods cure a miss that comes from a full
connection pool, but not one that comes from a bug, and the metrics of both look alike. The operator therefore runs an
*experiment*. It changes the number of pods by one *step*, and compares the miss before and after the step:

    a miss lasts          -> add a step of pods;    undo it unless the miss shrinks
    pods have been kept   -> remove a smaller step; undo it if a miss grows

The second rule removes pods that only seemed to help, because the model provider happened to recover while they were
tested. A step that added pods without shrinking the miss is *futile*.

This module gives the results to the rest of the operator. `experiment_learning` runs the experiment.

Invariant: an objective gets pods only while they are being tested, or after its miss was seen to shrink with them.

For example, 4 pods serve 2 runs per second, and the p95 has been 40 s instead of 20 s for 3 minutes. The operator tries
6 pods. If the p95 has not fallen 6 minutes after they are ready, the service returns to 4 pods. If it meets the target
for 12 minutes, the pods stay, and the operator next tests whether fewer suffice.

The result is kept as `pods_per_rate`, the pods divided by the runs per second. It is 3 in the example, so 3 runs per
second would get 9 pods. Pods per run in flight would be a bad measure: added pods shorten the waits, which lowers the
runs in flight, which would remove the pods again.

If runs pile up because they have become slow, `concurrency.bottleneck` tests the pods instead. That test can refuse
pods that the load asks for. This experiment can only add pods to those, so it could not stop a slow database from
causing ever more pods.
"""

from __future__ import annotations

from statistics import fmean

from agentscaler.core.estimators.slo.evidence import measurement_for
from agentscaler.core.estimators.slo.means import mean_load, run_rate
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective

MIN_CONCURRENCY = 0.25
"""The experiment adds no pods that would lower the mean runs per pod below this number.

Such pods are already idle most of the time, so further pods would change nothing.
"""


def replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the objectives need at the current rate of runs, or 0 if they need none."""
    pods_per_rate = ctx.state.experiment.pods_per_rate
    if pods_per_rate > 0:
        return round(min(pods_per_rate * run_rate(ctx), most_useful_pods(ctx)))
    return 0


def removes_pods(ctx: DecisionContext) -> bool:
    """Return whether a step with fewer pods has begun, and those pods have not left yet."""
    step = ctx.state.experiment.attempt
    return step is not None and not step.adds and not step.is_applied


def is_futile(ctx: DecisionContext, objective: Objective) -> bool:
    """Return whether this objective has been tested, and the last pods that were added did not help."""
    experiment = ctx.state.experiment
    was_last_step_futile = experiment.futile_pods_per_rate > 0
    return was_last_step_futile and measurement_for(experiment.tested, objective) is not None


def replicas_before_futile_test(ctx: DecisionContext) -> int:
    """Return the replicas from before the last step, at the current rate of runs; 0 unless that step did not help."""
    return round(ctx.state.experiment.pods_per_rate_before_futile_step * run_rate(ctx))


def most_useful_pods(ctx: DecisionContext) -> float:
    """Return the number of pods above which each would be mostly idle."""
    # Without a gate or a client library, scrapes may see too few runs. `mean_load` corrects them by the completed runs.
    running_runs = mean_load(ctx) if ctx.has_unknown_capacity else mean_running_runs(ctx)
    return running_runs / MIN_CONCURRENCY


def mean_running_runs(ctx: DecisionContext) -> float:
    """Return the mean of the runs in flight over the last scrapes."""
    return fmean(work.running for work in ctx.state.work)
