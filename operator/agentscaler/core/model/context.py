"""The inputs of one decision, bundled in one value that every estimator, sizing rule and constraint receives as `ctx`.

The properties of the context answer the simple questions that many rules share, such as how many pods serve runs.

Terms:

- A *decision* is one evaluation of one service: the operator reads its metrics and chooses its settings.
- A *signal* is one number that the operator reads from Prometheus, such as the runs in flight of all pods.
- An *estimator* is a function that learns one fact about the service from its metrics, such as the memory per run.
- The *target* is the workload that the operator scales, usually a Deployment.
- The *cohort counters* are metrics of the gate and the client libraries. They record how long runs took at each
  concurrency, from which the operator measures how many runs a pod can serve.
- A *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from agentscaler.core.model.histogram import value_at_rank
from agentscaler.core.model.load import Work
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.policy import NO_LIMIT, Mode, Policy
from agentscaler.core.model.settings import SettingName, Settings, describe
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target

DEFAULT_WAIT_TARGET_SECONDS = 5.0
"""The acceptable wait in a queue if the user has set no queue-wait objective."""

_SIGNS_OF_SETTINGS = (SignalName.APPLIED_GENERATION, SignalName.CACHE_BYTES, SignalName.BREAKER_STATE)
"""A pod that exports any of these signals is known to have tunable settings."""


class Knowledge(StrEnum):
    """How much of the load the signals of this decision show."""

    KNOWN = "Known"
    """All of the load is known, so capacity may grow or shrink."""
    PARTIAL = "Partial"
    """Only a lower bound of the load is known, so capacity may only grow."""
    UNKNOWN = "Unknown"
    """Not even a lower bound of the load is known, for example because a query has failed."""
    DEAD = "Dead"
    """Scrape targets exist, and all of them are down."""
    EXTERNAL = "External"
    """The pods take jobs from a message broker, and the service is sized by the broker's queue. No pod exports its
    runs, and none is expected to. At least a lower bound of the number of jobs is known.
    """


@dataclass(frozen=True)
class DecisionContext:
    """One AgentDeployment at one moment. `learn.build_context` creates it."""

    policy: Policy
    """What the user wants, with the bounds of any schedule that applies now."""
    target: Target
    """What Kubernetes reports about the workload."""
    observation: Observation
    """The signals of this decision."""
    state: ControllerState
    """What the operator has learned. After `build_context`, that includes this observation."""
    now: float
    """The Unix time of the decision."""
    elapsed: float
    """The seconds since the last decision. Each decision counts with at most `RATE_SECONDS`, because the measured rates
    cover only that time.
    """
    value: Callable[[SignalName], float | None]
    """A function that returns the value of a signal if it is trusted, and otherwise None."""
    knowledge: Knowledge
    """How much of the load the signals show."""
    live: Settings
    """The settings that are applied now."""
    current: Settings
    """The settings from which this decision starts. They equal `live`, unless the user has just changed
    `spec.replicas`, and then have that count."""
    decisions: int = 1
    """The number of decisions that the observation stands for, normally 1. The operator skips decisions for an unused
    service (see `rest`), and then learns from all skipped ones at once. An estimator that counts samples must count the
    observation this many times.
    """

    def amount(self, name: SignalName) -> float:
        """Return the trusted value of a signal, or 0 if it is unknown. Use `value` where the difference matters."""
        return self.value(name) or 0.0

    def sample_weight(self, decay: float) -> float:
        """Return the weight of the observation in a sum of samples that has decayed by this factor over `elapsed`.

        Estimators keep sums in which old samples lose weight. Each of the `decisions` is one sample. The newest has the
        weight 1, and each earlier one has decayed for its age. For example, 2 decisions with a decay of 0.81 weigh 1 +
        0.9.
        """
        if self.decisions == 1:
            return 1.0
        return float(sum(decay ** (age / self.decisions) for age in range(self.decisions)))

    @property
    def work(self) -> Work | None:
        """The runs of all pods together, or None if they are unknown. It is valid only after `measure_work` has run."""
        if self.is_load_unknown or self.knowledge is Knowledge.EXTERNAL:
            return None
        return self.state.work[-1]

    @property
    def is_load_unknown(self) -> bool:
        """Whether not even a lower bound of the load is known."""
        return self.knowledge is Knowledge.UNKNOWN or self.knowledge is Knowledge.DEAD

    @property
    def has_only_gauge(self) -> bool:
        """Whether the pods export their runs in flight, but nothing about completed runs."""
        rate = self.observation.signal(SignalName.REQUEST_RATE_60)
        return not self.policy.counts_runs and rate.health is Health.EMPTY

    @property
    def is_stopped(self) -> bool:
        """Whether the user wants no pods: `spec.replicas` is 0, or the Deployment was scaled to zero by hand."""
        replicas = self.policy.replicas
        return replicas.manual == 0 or (self.state.stopped and replicas.mode is Mode.AUTO)

    def has_setting(self, setting: SettingName) -> bool:
        """Return whether the workload is known or assumed to have a setting."""
        if setting not in self.policy.unconfirmed:
            return True
        has_been_given_a_value = describe(self.live, setting) is not None
        return has_been_given_a_value or any(self.value(name) is not None for name in _SIGNS_OF_SETTINGS)

    @property
    def is_paused(self) -> bool:
        """Whether both scale-in and scale-out are paused."""
        return self.policy.paused_scale_in and self.policy.paused_scale_out

    @property
    def scraped_at(self) -> float:
        """The time at which the in-flight runs were scraped."""
        return self.observation.signal(SignalName.IN_FLIGHT).observed_at or self.observation.evaluated_at

    @property
    def known_for_seconds(self) -> float:
        """The time for which the load has been known without interruption."""
        return 0.0 if self.state.known_since is None else self.now - self.state.known_since

    @property
    def wait_target_seconds(self) -> float:
        """The longest acceptable wait in the queue."""
        objective = self.policy.objectives.queue_wait
        return objective.target_seconds if objective else DEFAULT_WAIT_TARGET_SECONDS

    @property
    def quick_seconds(self) -> float:
        """The duration below which a successful request is no run. See `model.runs`."""
        return self.policy.objectives.quick_seconds

    @property
    def run_share(self) -> float:
        """The share of the requests in the metrics window that are runs. The rates count all requests."""
        share = self.observation.at_least(SignalName.RUN_SHARE)
        return 1.0 if share is None else share

    @property
    def failed_share(self) -> float:
        """The failed share of all requests, to multiply by a rate. The error ratio covers only runs."""
        return self.amount(SignalName.ERROR_RATIO) * self.run_share

    @property
    def duration_variance(self) -> float:
        """The variance of run durations, divided by the square of their mean; 1 if it is unknown.

        Durations are taken to be log-normal, for which this is (mean / median)^2 - 1. For example, a mean of 12 s and a
        median of 10 s give 0.44. The default is the value of exponentially distributed durations.
        """
        mean_seconds = self.value(SignalName.SERVICE_TIME)
        if not mean_seconds:
            return 1.0
        median_seconds = value_at_rank(((0.0, 0.0), *self.observation.service_buckets), 0.5)
        if not median_seconds:
            return 1.0
        mean_over_median = mean_seconds / median_seconds
        return max(mean_over_median * mean_over_median - 1.0, 0.0)

    @property
    def applied_workers(self) -> int:
        """The concurrency limit of the pods: the one last set, or else the one that they report; 0 without either."""
        return 0 if self.is_unlimited else self.live.workers or int(self.amount(SignalName.WORKER_LIMIT))

    @property
    def is_unlimited(self) -> bool:
        """Whether the pods report that they admit every run, as gates do in a dry run, and no limit has been set."""
        return not self.live.workers and self.amount(SignalName.WORKER_LIMIT) >= NO_LIMIT

    @property
    def has_shared_queue(self) -> bool:
        """Whether the gates share their queue. Only then do they export their connections to each other."""
        return self.value(SignalName.PEER_LINKS) is not None

    @property
    def pods_report_run_times(self) -> bool:
        """Whether the pods report how long runs took at each concurrency, so that their capacity can be measured."""
        return self.state.capacity.reports_run_times

    # Only gates and client libraries export the cohort counters, so the counters also show their other abilities.

    @property
    def pods_measure_waiting(self) -> bool:
        """Whether runs wait in a queue that the pods measure, and not unseen in front of the agent's timer."""
        return self.state.capacity.has_cohort_counters is True

    @property
    def pods_have_fine_buckets(self) -> bool:
        """Whether the latency histogram has the narrow buckets of the agent contract."""
        return self.state.capacity.has_cohort_counters is True

    @property
    def pods_bound_their_runs(self) -> bool:
        """Whether the pods can limit the runs that they admit. That stays known while they crash and report nothing."""
        return self.state.capacity.has_cohort_counters is True

    @property
    def pods_may_bound_their_runs(self) -> bool:
        """Whether the pods can limit their runs, or it is not known yet."""
        return self.state.capacity.has_cohort_counters is not False

    @property
    def has_worker_limit(self) -> bool:
        """Whether pods report a limit on their runs, or the operator sets one."""
        signal = self.observation.signal(SignalName.WORKER_LIMIT)
        is_reported = signal.value is not None
        # If the query for the limit has failed, the pods may still have one.
        may_be_reported = signal.health is not Health.EMPTY and self.pods_may_bound_their_runs
        is_set_by_operator = self.policy.workers.mode is Mode.AUTO and self.live.workers is not None
        return is_reported or may_be_reported or is_set_by_operator

    @property
    def has_unknown_capacity(self) -> bool:
        """Whether only the agent's own metrics say how many runs a pod can serve.

        The pods then export no cohort counters and no worker limit. The user has not stated their capacity either, with
        `workers.initial` or with the jobs per pod of a broker's queue. `estimators.own_metrics` sizes such pods.
        """
        is_stated_by_user = self.policy.workers.initial is not None or self.policy.replicas.queue is not None
        return not (self.pods_report_run_times or is_stated_by_user or self.has_worker_limit)

    @property
    def limits_runs(self) -> bool:
        """Whether the operator can lower the runs that a pod admits."""
        return self.policy.workers.mode is Mode.AUTO and self.has_worker_limit

    @property
    def serving_pods(self) -> int:
        """The number of pods that share the load, at least 1. In a rollout, it includes the pods of old ReplicaSets."""
        if not self.target.rolling_out:
            return max(self.target.ready_replicas, 1)
        pods_of_all_revisions = int(self.value(SignalName.PODS_REPORTING) or self.target.replicas)
        return max(self.target.ready_replicas, pods_of_all_revisions, 1)

    @property
    def memory_budget_bytes(self) -> float | None:
        """The memory that the objective allows a pod to use, or None without a memory limit or an objective."""
        allowed_share = self.policy.objectives.memory_ratio
        limit_bytes = self.target.memory_limit_bytes
        if allowed_share is None or limit_bytes is None:
            return None
        return allowed_share * limit_bytes

    @property
    def bytes_above_objective(self) -> float:
        """The amount by which the largest pod exceeds the memory objective, or 0 if that is unknown."""
        budget_bytes = self.memory_budget_bytes
        if budget_bytes is None:
            return 0.0
        return max(self.amount(SignalName.MEMORY_MAX_BYTES) - budget_bytes, 0.0)
