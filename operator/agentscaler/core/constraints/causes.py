"""Every answer to "why did it not scale?", in the words that the user reads.

A `limits.Limit` names one of these causes and provides the numbers for its placeholders. `explain`, the conditions and
the decision records take their text from here, and so does the list in docs/reference/conditions.md.
"""

from __future__ import annotations

from enum import Enum

from agentscaler.api.conditions import Reason


class Cause(Enum):
    """A named reason why a setting differs from what the load needs.

    A member consists of the arguments of `__init__`. Its texts are templates for `str.format`, in which a noun that
    ends in `(s)` agrees with the number before it: `{min} replica(s)` becomes `1 replica` or `3 replicas`.

    Do not rename a member. Its name becomes the label that `explain` prints and that decision records store.
    """

    RARE_RUN = (
        Reason.MEMORY_LIMITED,
        "pods are sized for {runs} concurrent run(s) to leave memory for an occasional large run",
    )
    RECENT_WORK = (
        Reason.STABILIZED,
        "stabilization keeps the count at {min}, which was needed or already running in the last {seconds:.0f} s",
    )
    WAITING_RUNS = Reason.STABILIZED, "runs are still queued, so the replicas requested for them are kept"
    SPARE_SLOTS = Reason.WITHIN_TOLERANCE, "fewer than {min} replica(s) would leave no headroom for recent peak load"
    SMALL_CHANGE = Reason.WITHIN_TOLERANCE, "the change is within the scaling tolerance"
    STILL_FITS = Reason.WITHIN_TOLERANCE, "scale-out waits until almost all workers are busy"
    CONSOLIDATION = (
        Reason.CONSOLIDATING,
        "pods are sized for {runs} concurrent run(s) until a higher concurrency has been shown to be harmless",
    )
    UNMEASURED = (
        Reason.CONSOLIDATING,
        "pods are sized for {runs} concurrent run(s), because they do not export the cohort counters",
    )
    SMALL_STEPS = (
        Reason.CONSOLIDATING,
        "the capacity of a pod is unknown, so scale-in proceeds in small steps and now stops at {min} replica(s)",
    )
    UNDONE_STEP = Reason.CAPACITY_TRIAL, "{harm} after the last scale-in, so the service returns to {min} replica(s)"
    SCRAPE_TIMEOUTS = (
        Reason.CAPACITY_TRIAL,
        "scrapes time out or wait long, as they do when runs wait for a thread, so the operator tests {min} replica(s)",
    )
    PENDING_PODS = Reason.DEMAND, "the load no longer needs the pods that are still Pending"
    FAILING_PROVIDER = (
        Reason.HOLDING_DEPENDENCY,
        "the model provider is failing, so the measured load is unreliable",
        "Scale-out is limited because the model provider is failing and the measured load is unreliable.",
    )
    THROTTLED = (
        Reason.RATE_LIMITED,
        "the model provider is returning HTTP 429, and more pods would only send it more calls",
        "Scale-out is limited because the model provider is returning HTTP 429. Raise your quota or reduce the load.",
    )
    FAILING_RUNS = Reason.HOLDING_ERRORS, "more runs fail than the error objective allows, so capacity is not reduced"
    UNEVEN_LOAD = (
        Reason.PINNED_CLIENTS,
        "runs are queued at some pods while others are idle, so more pods would get no traffic",
        "Scale-out is limited because some pods get no traffic. The UnevenLoad condition lists the remedies.",
    )
    SHARED_BOTTLENECK = (
        Reason.SHARED_BOTTLENECK,
        "more pods did not complete more runs, so a dependency that they share is the bottleneck",
        (
            "Scale-out is limited because more pods did not complete more runs. "
            "Check the dependencies that all pods share, such as a database or the model provider."
        ),
    )
    TRIAL = Reason.CAPACITY_TRIAL, "runs are backlogged, so added pods have to complete more runs before more are added"
    FEWER_RUNS = (
        Reason.CAPACITY_TRIAL,
        "runs time out and no pod can be added, so the operator tests whether a lower concurrency completes more runs",
    )
    LIMIT_ENDED = Reason.CAPACITY_TRIAL, "the limit on total concurrency has ended, so the earlier workers return"
    NEW_PODS = (
        Reason.BURST,
        "until new pods are ready, a pod admits {max} run(s), and further runs wait in the shared queue",
    )
    CEILING = Reason.CONCURRENCY_CEILING, "above {ceiling} concurrent run(s), a pod adds latency but no throughput"
    RUNNING_RUNS = Reason.DRAINING, "removing a busy pod {risk} (terminationGracePeriodSeconds is {grace:.0f})"
    RUNNING_JOBS = (
        Reason.DRAINING,
        "jobs are running, and it is unknown in which pods",
        (
            "Scale-in waits until no job is running. To remove busy pods, set spec.jobs.finishOnSigterm and a "
            "terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    BUSY_WORKERS = (
        Reason.DRAINING,
        "up to {min} pod(s) may be busy, according to their model calls",
        (
            "Scale-in removes only pods that make no model calls. To remove busy pods, set spec.jobs.finishOnSigterm "
            "and a terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    UNKNOWN_JOBS = (
        Reason.HOLDING_UNKNOWN,
        "it is unknown whether jobs are running, so no pod is removed",
        (
            "Scale-in is blocked because it is unknown whether jobs are running. Set "
            "spec.tuning.replicas.externalDemand.runningTemplate, or set spec.jobs.finishOnSigterm and a "
            "terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    UNKNOWN_DEMAND = Reason.HOLDING_UNKNOWN, "load metrics are missing or incomplete, so capacity is not reduced"
    UNKNOWN_BACKLOG = Reason.HOLDING_UNKNOWN, "the external demand metric is unavailable, so scale-in is blocked"
    UNKNOWN_QUEUE = Reason.HOLDING_UNKNOWN, "the queue is unknown, so one pod runs in case a job is waiting"
    NO_STANDBY = Reason.AWAKE, "one pod runs until the standby has taken its place"
    CANNOT_SLEEP = Reason.CANNOT_SLEEP, "one pod runs because the service cannot sleep (see the Sleeping condition)"
    HELD_REQUEST = Reason.WAKING, "the standby holds a request"
    UNKNOWN_TARGET = (
        Reason.HOLDING_UNKNOWN,
        "the workload cannot be read from the API server, so capacity is not reduced",
    )
    SHORT_HISTORY = Reason.HOLDING_RECOVERY, "capacity is reduced only after {seconds} s of uninterrupted metrics"
    STALLED_ROLLOUT = Reason.HOLDING_ROLLOUT, "a rollout has stalled, so some replicas have no ready pod"
    ROLLOUT = Reason.HOLDING_ROLLOUT, "a rollout is in progress, so capacity is not reduced"
    FALLBACK = (
        Reason.FALLBACK,
        "load metrics were missing in {times} consecutive observation(s), so the fallback of {min} replica(s) applies",
    )
    KILLED_PODS = (
        Reason.MEMORY_PRESSURE,
        "pods without a worker limit were OOMKilled, so {min} replica(s) share the load",
    )
    MISSING_PODS = (
        Reason.PODS_NOT_COMING,
        "scale-out is blocked because requested pods are not becoming ready ({problem})",
        "Scale-out is blocked because requested pods are not becoming ready ({kind}).",
    )
    BEHAVIOR = (
        Reason.POLICY_LIMITED,
        "the scaling policies currently allow {replicas} replica(s)",
        "The scaling policies in spec.tuning.replicas.behavior limit how fast the replica count changes.",
    )
    STATE = Reason.HOLDING_STATE, "pods keep state in memory, so automatic scale-in is disabled"
    NAMED_SIZE = (
        Reason.DEMAND,
        "spec.replicas requests fewer replicas than the load needs",
        "spec.replicas requests fewer replicas than are running. They are removed as soon as the load allows.",
    )
    WAITING_FOR_REPORT = (
        Reason.WAITING_FOR_REPORT,
        "scale-in waits until the pods report their new worker count",
        "Scale-in waits until the pods report their new worker count.",
    )
    UNKNOWN_POD_RUNS = (
        Reason.HOLDING_UNKNOWN,
        "scale-in waits until the in-flight runs of every ready pod are known, so that the idlest are removed first",
        "Scale-in waits until the in-flight runs of every ready pod are known. Check that Prometheus scrapes all pods.",
    )
    BUSY_ORDINAL = (
        Reason.DRAINING,
        "the StatefulSet would remove pod {pod} next, and its {work} may outlast the grace period of {grace:.0f} s",
        "Scale-in waits until the pod with the highest ordinal is idle or can drain within its grace period.",
    )
    PREVIOUS_ORDINAL = (
        Reason.DRAINING,
        "the StatefulSet stops one pod at a time, so the next pod is checked after the previous one has terminated",
        "Scale-in waits until the pod that the StatefulSet removed last has terminated.",
    )
    BUSY_POD = (
        Reason.DRAINING,
        "the workload may remove any pod, and the {work} of pod {pod} may outlast the grace period of {grace:.0f} s",
        "Scale-in waits until every pod is idle or can drain, because the workload may remove any of them.",
    )
    PAUSED_SCALE_IN = Reason.PAUSED, "scale-in is paused"
    PAUSED_SCALE_OUT = Reason.PAUSED, "scale-out is paused", "Scale-out is paused."
    MEMORY = Reason.MEMORY_LIMITED, "a pod has enough memory for {runs} concurrent run(s)"
    IDLE_WORKERS = Reason.MEMORY_LIMITED, "the load needs at most {max} worker(s), so the cache gets the other memory"
    KILLS = Reason.MEMORY_PRESSURE, "pods were OOMKilled or low on memory, so workers are capped at {runs} for now"
    LEAST_WORKERS = (
        Reason.MEMORY_PRESSURE,
        "a pod has too little memory for the minimum number of workers (raise its memory limit)",
        "A pod has too little memory for the minimum number of workers. Raise the container's memory limit.",
    )
    MEMORY_PRESSURE = (
        Reason.MEMORY_PRESSURE,
        "memory use is above the objective, so the cache shrinks and no workers are added",
        "Memory use is above the objective. Raise the memory limit, lower the minimum cache size, or check for a leak.",
    )
    FIXED_MEMORY = (
        Reason.MEMORY_PRESSURE,
        "most of the memory objective is used regardless of load",
        (
            "Most of the memory objective is used regardless of load, so fewer workers would not help. "
            "Raise the container's memory limit or spec.objectives.memory.targetPercent, or check for a leak."
        ),
    )
    RESTART_INTERVAL = (
        Reason.STABILIZED,
        "a new worker count needs a restart, which delivery.minRestartIntervalSeconds delays",
    )
    PAUSED = Reason.PAUSED, "tuning is paused"
    SCHEDULE = (
        Reason.SCHEDULED,
        "schedule {names} allows {low} to {high} replica(s)",
        "The load needs more than the {high} replica(s) that schedule {names} allows.",
    )
    MINIMUM = Reason.BOUNDED_MIN, "the minimum is {min}"
    MAXIMUM = (
        Reason.BOUNDED_MAX,
        "the maximum is {max}",
        "The operator would run more than the maximum of {max} replica(s). Raise spec.tuning.replicas.max to allow it.",
    )
    UNSTATED_MAXIMUM = (
        Reason.BOUNDED_MAX,
        "the workload is larger than the default maximum, so its replicas stay until spec.tuning.replicas.max is set",
        "The workload exceeds the default maximum of replicas. Set spec.tuning.replicas.max to start scaling.",
    )
    OTHER_WRITER = Reason.HOLDING_CONFLICT, "another controller or user is setting the replica count"
    MODE = Reason.RECOMMEND_ONLY, "the mode is {mode}, so the recommendation is not applied"

    def __init__(self, reason: Reason, clause: str, message: str = "") -> None:
        """Define a cause.

        Args:
            reason: The reason of a decision or a condition that this cause determines.
            clause: A part of a sentence, for decision summaries and `explain`.
            message: Full sentences for the ScalingLimited condition, if the cause can appear there. They must have no
                numbers that change in every pass, because each change causes a status write.
        """
        self.reason = reason
        self.clause = clause
        self.message = message or clause
        self.label = self.name.lower().replace("_", "-")
