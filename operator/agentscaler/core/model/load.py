"""What the operator knows about the *load*, the running and queued runs of all pods together.

- `Work` is the load at one scrape, with its forecast.
- `Routing` is how evenly the load balancer spreads it over the pods.
- `Backlog` is the test of whether more pods help when it piles up.

For example, 100 runs are running and 80 are queued, so the load is 180. If that queue takes too long to drain, it is a
*surge*. New pods are then requested for it, but it does not count as load that will last.

All points in time are Unix times in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.sample import Sample


@dataclass(frozen=True)
class Work:
    """The load of the whole service at one scrape, in runs. Each run occupies one worker.

    See `estimators.demand.load`.
    """

    running: float
    """The runs that have a worker."""
    queued: float
    """The runs that wait for a worker. They include recently rejected runs, because clients retry those."""
    sustained_load: float
    """The load that is expected to last: the mean of the last scrapes, or a higher value after a significant jump. It
    excludes the long queue of a `surge`, which is gone once new pods have worked it off.
    """
    forecast_load: float
    """The load that is forecast for the time when new pods are ready. It exceeds `sustained_load` only during a surge
    and while the runs of the surge last."""
    surge: bool
    """Whether there is a *surge*: the queue takes longer to drain than the queue-wait objective allows."""
    certain: bool
    """Whether all of the load was reported. If not, the values are lower bounds, which justify only a scale-out."""
    at: float = 0.0
    """The time of the scrape."""
    pods: float = 1.0
    """The number of pods that reported these runs."""
    busiest: float = 0.0
    """Runs in flight in the busiest pod, or 0 if that is unknown."""
    jumped: bool = False
    """Whether the arrivals have suddenly risen. `sustained_load` is then the load that they will cause."""
    measured_load: float = 0.0
    """`sustained_load` without that prediction."""
    recent_arrival_rate: float = 0.0
    """The runs per second that have arrived in the last 10 to 15 s."""
    minute_arrival_rate: float = 0.0
    """The runs per second that have arrived in the last minute."""

    @property
    def load(self) -> float:
        """The running and queued runs."""
        return self.running + self.queued


@dataclass(frozen=True)
class Routing:
    """What is known about how the load balancer spreads runs. See `estimators.demand.routing`."""

    stranded_share: float = 0.0
    """How often a queue grew in the recent scrapes that showed a full pod next to idle workers, from 0 to 1. A high
    share means that each pod has its own queue."""
    stuck: Sample | None = None
    """Since when there has been a long queue next to idle pods, and its length at that time; None if there is none."""
    uneven: bool = False
    """Whether that queue has lasted too long to be chance. More pods would then get no traffic."""
    scraped_at: float = 0.0
    """The time of the last scrape that has been counted, so that none counts twice."""


@dataclass(frozen=True)
class Backlog:
    """The test of whether more pods help a service whose runs have become slow and pile up, which is a *backlog*.

    More pods do not help if all pods share the bottleneck, such as a database. The operator therefore adds pods, and
    checks whether the *goodput*, the number of successful runs per second, rises. It may also set a *limit* on the
    concurrent runs of all pods together, to relieve that bottleneck. See `estimators.bottleneck`.
    """

    at: float
    """When the current wait began. The operator waits for a first measurement, for the effect of added pods or of the
    limit, or for its next attempt."""
    load: float
    """The load at which the backlog began."""
    usual_errors: float
    """The share of runs that failed before the backlog."""
    pods: float = 0.0
    """The pods at the last measurement; 0 before the first one."""
    goodput: float = 0.0
    """The goodput at the last measurement, which added pods have to exceed."""
    is_shared: bool = False
    """Whether more pods than `pods` were seen to complete no more runs."""
    running: float = 0.0
    """The runs in flight at the last measurement."""
    usual_seconds: float = 0.0
    """The mean run time before the backlog; 0 if it is unknown, or if a limit that followed from it cost throughput."""
    usual_pods: float = 0.0
    """The pods before the backlog."""
    usual_goodput: float = 0.0
    """The goodput that a lower concurrency achieved; 0 if that is unknown."""
    limit: float = 0.0
    """The most concurrent runs in all pods together; 0 without a limit."""
    workers: int = 0
    """The workers per pod before the limit, which return when it ends; 0 if there was no limit."""
    patience_seconds: float = 0.0
    """How long clients waited when runs began to time out; 0 if none has."""


EVEN_ROUTING = Routing()
"""The routing of a service that has shown no sign of an uneven load."""
