"""The state of the simulation as plain arrays, and the names of their columns."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]
Ints = NDArray[np.int64]

MAX_PODS: Final = 1024
MAX_WORKERS: Final = 512
"""Maximum number of requests in one pod, including those in its quick lane."""
SHARED: Final = MAX_PODS
LANE_QUEUES: Final = SHARED + 1
"""The index of the shared queue, and of the queue for the quick lane of pod 0."""
DURATIONS_KEPT: Final = 10
"""Number of quick calls whose duration a gate remembers."""
CACHE_PLACES: Final = 12_000_000
"""Capacity of all pods' caches together, in items. Further pods get no cache."""
CALL_WINDOW: Final = 512
"""Maximum number of calls that a breaker remembers."""
LATEST_CALLS: Final = 30
"""Maximum number of calls in a time-based window, as in the runtime."""
SECONDS_KEPT: Final = 1024
DRAWS: Final = 2**17
"""Length of the table of random numbers, which the kernel reads cyclically."""
BUCKETS: Final = (0.05, 0.1, 0.2, 0.35, 0.6, 1.0, 1.75, 3.0, 5.0, 10.0, 17.5, 30.0, 60.0, 120.0, 300.0, 600.0)
"""The histogram bounds of the agent contract, in seconds. An unbounded bucket follows."""
N_BUCKETS: Final = len(BUCKETS) + 1
BOUNDS: Final = np.array([*BUCKETS, np.inf])

# State of a request; all states after DONE are failures. The client timed out either while the request was queued
# (TIMED_OUT) or after it had started (ABANDONED). DECLINED: the agent answered 429, which its gate counts as a success.
WAITING, RUNNING, DONE, TIMED_OUT, FAILED, KILLED, REFUSED, ABANDONED, DECLINED = range(9)

# Routing, in the order of `model.Routing`.
ROUTE_SHARED, ROUTE_LEAST_LOADED, ROUTE_RANDOM, ROUTE_PINNED = range(4)

# Status of a pod.
ABSENT, STARTING, READY, DRAINING = range(4)

# Outcome of the upstream call of a run. NOT_SENT: the run is waiting for the agent's pool. The agent answers
# the last two itself, without a call.
OK, SERVER_ERROR, HANGS, THROTTLED, NOT_SENT, ANSWERS_429, ANSWERS_503 = range(7)

# State of a breaker.
CLOSED, HALF_OPEN, OPEN = range(3)

# Pods, floats.
(
    CREATED,
    READY_AT,
    CLOCK,  # The pod's own time. It runs slower than the world's while CPU or the shared dependency is saturated.
    SEEN,
    SPEED,
    NEXT,
    MEM,
    CPU,
    DEADLINE,
    OPEN_UNTIL,
    CACHE_MB,
    KILLED_AT,
    ABANDON_AT,  # When the next run times out, at its client or in its wait for the pool.
    PAGE_CACHE_MB,
    RETAINED_MB,
    SAMPLE_AT,
    SAMPLED_MB,
    POOL,
    RESOURCE_SHARE,  # This and POOL are properties of the pod's image.
    RESOURCE_BUSY,
    PACE,  # The speed of the pod's node.
    WARMS_AT,  # Infinite once the pod is warm.
    PROBE_AT,
    REFUSED_AT,
    OVERDUE_AT,  # When the oldest call in the quick lane becomes a run.
    POD_FLOATS,
) = range(26)

# Pods, integers.
(
    STATUS,
    BUSY,
    ORDINAL,
    BREAKER,
    TRIALS_SENT,
    TRIALS_DONE,
    TRIALS_BAD,
    CALLS_HEAD,
    CALLS,
    CALLS_BAD,
    EXPORTED,
    RESTARTS,
    BUSY_SCRAPED,
    BUSY_BEFORE,
    ACTIVE,  # The runs among BUSY that have a place in the agent's pool.
    UNPOOLED,  # The runs among BUSY that need no place there.
    UNCOUNTED,  # The admitted runs that are in no cohort yet. `State.behind` links them, oldest first.
    UNCOUNTED_HEAD,
    UNCOUNTED_TAIL,
    POD_IMAGE,
    REFUSALS,
    ENDED_SINCE_REFUSAL,
    LANE_CALLS,  # The requests among BUSY that are in the quick lane.
    TIMED_CALLS,
    WAS_QUICK,  # Whether all of a full set of durations have ever been quick.
    POD_INTS,
) = range(26)

# Times of a running request on its pod's clock.
REPLY, PEAK_ON, PEAK_OFF, END, SLOT_TIMES = range(5)

# Integers of a running request.
REQUEST, OUTCOME, TRIAL, POOLED, IN_LANE, SLOT_INTS = range(6)

# Counters that each pod exports.
COMPLETED, ERRORS, CALLS_SENT, CALLS_429, CALLS_5XX, CALLS_TIMEOUT, CPU_SECONDS, DURATION_SUM, STARTED = range(9)
CACHE_HITS, CACHE_MISSES, CACHE_EVICTIONS, PROBES, SLOW_PROBES, SHARED_RUNS, SUCCESS_SUM, OWN_SUM = range(9, 17)
DURATION = 17
SUCCESS_DURATION = DURATION + N_BUCKETS
POD_COUNTERS = SUCCESS_DURATION + N_BUCKETS

# Cohort counters: runs, and the sums of the logarithms of their speeds and of the squares of those.
COHORT_RUNS, COHORT_LOGS, COHORT_SQUARES, COHORT_COUNTERS = range(4)
ALL_RUNS, QUICK_RUNS, COHORT_KINDS = range(3)

# Counters of open provider calls.
RUN_SECONDS, CALL_SECONDS, CALL_COUNTERS = range(3)

# Counters of the deployment's queue.
REJECTED_BREAKER, REJECTED, WAIT_SUM, QUEUE_WAIT = range(4)
QUEUE_COUNTERS = QUEUE_WAIT + N_BUCKETS

# One scrape: gauges, their running sums, then all counters.
GAUGES: Final = (
    "in_flight",
    "in_flight_serving",
    "in_flight_max",
    "queue_depth",
    "pods",
    "memory_max",
    "memory_mean",
    "worker_limit",
    "breaker_state",
    "cache_bytes",
    "targets",
    "serving_pods",
    "accepted_concurrency",
)
N_GAUGES: Final = len(GAUGES)
POD_PART: Final = 2 * N_GAUGES
QUEUE_PART: Final = POD_PART + POD_COUNTERS
ROW: Final = QUEUE_PART + QUEUE_COUNTERS

# The world, floats.
(
    NOW,
    BILLED,
    INTEGRAL,
    SETTINGS_AT,
    NEXT_SCRAPE,
    NEXT_SECOND,
    REQUEST_TOKENS,
    MODEL_TOKENS,
    REFILLED_AT,
    LOST_SECONDS,
    BUSY_SECONDS,
    NEW_CACHE_MB,
    CACHE_LIMIT_MB,
    TOKENS_FRESH,
    TOKENS_CACHED,
    DEPENDENCY_SPEED,
    HORIZON,
    NEW_HORIZON,
    RECENT_STARTS,  # The runs that have started, as a sum that decays. The next is the time of the last one.
    STARTED_AT,
    WORLD_FLOATS,
) = range(21)

# The world, integers.
(
    ARRIVED,
    LIVE,
    WANTED,
    WORKERS,
    NEW_WORKERS,
    SCRAPES,
    VERSION,
    CREATED_PODS,
    STARTS,
    LATE,
    TIMED_OUT_N,
    FAILED_N,
    KILLED_N,
    REFUSED_N,
    VIOLATIONS,
    UNAVOIDABLE,
    OOM_KILLS,
    CROWDED_N,
    WASTED_CALLS,
    RUNNING_N,
    QUEUED_N,
    SECONDS_LIVE,
    HEALTHY_REFUSALS,
    DONE_N,
    SENT_N,
    LEAVING_RUNS,
    ACTIVE_N,
    ABANDONED_N,
    DRAWN,
    PREFERRED_RUNS,
    NEW_PREFERRED_RUNS,
    TRIAL_RUNS,
    NEW_TRIAL_RUNS,
    IMAGE,  # The number of rollouts so far.
    WORLD_INTS,
) = range(35)

# Constants of one run.
(
    MEM_BASE,
    MEM_RUN,
    MEM_LIMIT,
    CPU_LIMIT,
    LATE_AFTER,
    GIVE_UP_AFTER,
    GRACE,
    SCRAPE_EVERY,
    DELIVERY,
    ERROR_AFTER,
    HANG_AFTER,
    THROTTLED_AFTER,
    ROUTING,
    CALLS_PER_MINUTE,
    TOKENS_PER_MINUTE,
    PEAK_SHARE,
    ITEM_MB,
    SECONDS_PER_TOKEN,
    STICKY,
    CLOSE_WHEN_QUEUED,
    PEERS,
    POOL_SIZE,
    POOL_FROM,
    POOL_UNTIL,
    POOL_TIMEOUT,
    TIMEOUT,
    RETAINS_MEMORY,
    PAGE_CACHE_PER_RUN,
    RECLAIM_ABOVE,
    MEM_NOISE,
    SAMPLE_EVERY,
    DEPENDENCY_LIMIT,
    DEPENDENCY_FROM,
    DEPENDENCY_UNTIL,
    MAX_SPEED,
    QUICK_SPEED,
    DEPENDENCY_COLLAPSE,
    CONTENTION,
    RESOURCE_CORES,
    RESOURCE_DELAYS_PROBES,
    HAS_PROBE,
    PROBES_USE_POOL,
    UNPOOLED_SECONDS,
    FULL_OUTCOME,  # Of a run that finds the pool full.
    QUOTA_SHARE,
    SLOW_POD_SHARE,
    SLOW_POD_PACE,
    COLD_SECONDS,
    COLD_PACE,
    QUEUE_SIZE,
    QUICK_SECONDS,
    LANE_PLACES,
    CALL_GRID,  # The seconds between two values of `State.call_sums`; 0 if the calls are unseen.
    CALL_FACTOR,
    SET_UP_SECONDS,
    SILENT_SHARE,
    UNCOUNTED_SECONDS,
    DEPENDENCY_IS_PROVIDER,
    HIDES_WAIT,
    CONSTANTS,
) = range(60)

# Settings of a breaker. A window of 0 seconds counts the last `MIN_CALLS` calls instead.
THRESHOLD, OPEN_FOR, WINDOW, MIN_CALLS, TRIALS, BREAKER_FIELDS = range(6)


class State(NamedTuple):
    """Everything that the kernel reads and writes."""

    arrival: Floats
    service: Floats
    reply: Floats
    peak: Floats
    peak_start: Floats
    cores: Floats
    fail_draw: Floats
    kind_draw: Floats
    tokens: Floats
    doomed: NDArray[np.uint8]
    """1 if the request fails even when it starts on arrival, because of the provider or its user's quota."""
    input_tokens: Floats
    base_cached: Floats
    """Input tokens that count as cached in `service`."""
    item_offsets: Ints
    items: Ints
    """What each request looks up in a cache: `items[item_offsets[r]:item_offsets[r + 1]]`."""
    item_tokens: Floats
    """Input tokens that one cache hit saves for request r."""
    fate: NDArray[np.int8]
    wait: NDArray[np.float32]
    latency: NDArray[np.float32]
    """Seconds from arrival to the response; NaN unless the run succeeded."""
    behind: NDArray[np.int32]
    """The next request in the same queue or, after admission, among the uncounted runs of the same pod."""
    met: NDArray[np.int16]
    """The runs in the request's pod just after its admission, itself included."""
    outage_begin: Floats
    outage_end: Floats
    outage_share: Floats
    start_up: Floats
    draws: Floats
    """Two rows of uniform random numbers; see `draws`."""
    connections: Ints
    """The pod at the other end of each keep-alive connection, or -1."""
    pods: Floats
    pod_ints: Ints
    newer: NDArray[np.int32]
    older: NDArray[np.int32]
    """Neighbors of each item in LRU order, for each pod with a cache."""
    counters: Floats
    exported: Floats
    """Counters at the pod's last scrape."""
    slot_times: Floats
    slot_ints: Ints
    slot_mem: Floats
    slot_began: Floats
    """When each run got its place in the agent's pool. Until then, when it reached the agent."""
    call_times: Floats
    call_bad: NDArray[np.uint8]
    quick_durations: Floats
    """Ring buffer of the durations of each pod's last quick calls."""
    queue_head: Ints
    queue_tail: Ints
    queue_length: Ints
    """One queue for each pod, then the shared one, then one for the quick lane of each pod."""
    live: Ints
    """Indexes of the existing pods, oldest first."""
    world: Floats
    ints: Ints
    constants: Floats
    breaker: Floats
    new_breaker: Floats
    queue_counters: Floats
    totals: Floats
    """Sums of the pods' counters, as far as Prometheus has scraped them."""
    cohorts: Floats
    """The scraped cohort counters of all pods, for all runs and for quick ones, with a row for each `met`."""
    call_sums: Floats
    """See `CallSequence`."""
    open_calls: Floats
    """The counters of open calls of all pods, with a row for each number of runs in a pod."""
    rows: Floats
    """Ring buffer of the latest scrapes."""
    seconds: Floats
    """Ring buffer of the time integral of concurrency, at each whole second."""


def empty(
    requests: dict[str, Any],
    constants: Floats,
    start_up: Floats,
    outages: tuple[Floats, Floats, Floats],
    *,
    draws: Floats,
    call_sums: Floats,
    connections: int,
) -> State:
    """Create the state at time 0, without pods.

    Args:
        requests: the arrays of the requests, by field name.
        constants: the constants of this simulation.
        start_up: seconds that the n-th start of a pod takes.
        outages: begin, end and share of failing calls of each outage.
        draws: uniform random numbers, of shape (2, DRAWS).
        call_sums: the sums of a `CallSequence`.
        connections: number of keep-alive connections.
    """
    request_count = len(requests["arrival"])
    pods = MAX_PODS
    rows = int(600 / constants[SCRAPE_EVERY]) + 16
    cached = int(requests["items"].max()) + 2 if constants[ITEM_MB] > 0 and len(requests["items"]) else 1
    lists = (min(MAX_PODS, max(1, CACHE_PLACES // cached)), cached)
    world = np.zeros(WORLD_FLOATS)
    world[SETTINGS_AT] = np.inf
    world[NEXT_SECOND] = np.inf
    world[DEPENDENCY_SPEED] = 1.0
    world[REQUEST_TOKENS] = constants[CALLS_PER_MINUTE]
    world[MODEL_TOKENS] = constants[TOKENS_PER_MINUTE]
    return State(
        **requests,
        fate=np.zeros(request_count, np.int8),
        wait=np.full(request_count, np.nan, np.float32),
        latency=np.full(request_count, np.nan, np.float32),
        behind=np.full(request_count, -1, np.int32),
        met=np.zeros(request_count, np.int16),
        outage_begin=outages[0],
        outage_end=outages[1],
        outage_share=outages[2],
        start_up=start_up,
        draws=draws,
        connections=np.full(connections, -1, np.int64),
        pods=np.zeros((pods, POD_FLOATS)),
        pod_ints=np.zeros((pods, POD_INTS), np.int64),
        newer=np.full(lists, -1, np.int32),
        older=np.full(lists, -1, np.int32),
        counters=np.zeros((pods, POD_COUNTERS)),
        exported=np.zeros((pods, POD_COUNTERS)),
        slot_times=np.zeros((pods, MAX_WORKERS, SLOT_TIMES)),
        slot_ints=np.zeros((pods, MAX_WORKERS, SLOT_INTS), np.int64),
        slot_mem=np.zeros((pods, MAX_WORKERS)),
        slot_began=np.zeros((pods, MAX_WORKERS)),
        call_times=np.zeros((pods, CALL_WINDOW)),
        call_bad=np.zeros((pods, CALL_WINDOW), np.uint8),
        quick_durations=np.zeros((pods, DURATIONS_KEPT)),
        queue_head=np.full(LANE_QUEUES + pods, -1, np.int64),
        queue_tail=np.full(LANE_QUEUES + pods, -1, np.int64),
        queue_length=np.zeros(LANE_QUEUES + pods, np.int64),
        live=np.zeros(pods, np.int64),
        world=world,
        ints=np.zeros(WORLD_INTS, np.int64),
        constants=constants,
        breaker=np.zeros(BREAKER_FIELDS),
        new_breaker=np.zeros(BREAKER_FIELDS),
        queue_counters=np.zeros(QUEUE_COUNTERS),
        totals=np.zeros(POD_COUNTERS),
        cohorts=np.zeros((COHORT_KINDS, MAX_WORKERS + 1, COHORT_COUNTERS)),
        call_sums=call_sums,
        open_calls=np.zeros((MAX_WORKERS + 1, CALL_COUNTERS)),
        rows=np.zeros((rows, ROW)),
        seconds=np.zeros(SECONDS_KEPT),
    )
