"""What the operator has learned about the memory of a pod. `estimators.memory` updates these parts of the state.

- `Footprint` is the memory model: a straight line, such as 490 MiB for an idle pod plus 40 MiB per run. It has two
  parts, `Moments` and `MemoryResponse`.
- `PodLimit` is a cap on the workers after OOM kills, which applies whatever the model says.

A *decayed* sum is multiplied by a factor below 1 before each addition, so that old samples lose their weight. The
*version* of the pods stands for their pod template and their resource limits, so a release changes it.

All points in time are Unix times in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Moments:
    """The sums of samples (x, y) that a least-squares line needs. Statistics calls them *moments*.

    The sums decay. They give the line and its uncertainty, so the samples themselves need not be stored.
    """

    n: float = 0.0
    """The number of samples."""
    x: float = 0.0
    """The sum of x."""
    y: float = 0.0
    """The sum of y."""
    xx: float = 0.0
    """The sum of x * x."""
    xy: float = 0.0
    """The sum of x * y."""
    yy: float = 0.0
    """The sum of y * y."""


@dataclass(frozen=True, slots=True)
class MemoryResponse:
    """How strongly a pod's memory follows its runs from one scrape to the next.

    If runs start and end while memory stays the same, fewer workers would free no memory. The ratio of `byte_squares`
    to `run_squares` shows that. See `estimators.memory.response`.
    """

    samples: float = 0.0
    """The decayed number of changes that have been measured."""
    run_squares: float = 0.0
    """The decayed sum of the squared changes in the runs of the busiest pod."""
    byte_squares: float = 0.0
    """The decayed sum of the squared changes in the memory of the largest pod."""
    last: tuple[float, float, float] | None = None
    """The previous sample: its time, the runs of the busiest pod, and the bytes of the largest one."""
    peak_runs: float = 0.0
    """The highest recent concurrency of any pod."""
    collected_at: float = 0.0
    """When memory last fell steeply without a fall in concurrency, as in a garbage collection."""


@dataclass(frozen=True)
class Footprint:
    """The memory model of a pod: a straight line, with a base plus an amount per run.

    See `estimators.memory.footprint`.
    """

    moments: Moments = Moments()
    """The samples to which the line is fitted: x is the runs per pod, and y the bytes per pod without its cache."""
    run_bytes: float = 0.0
    """The memory per run, corrected for the lag of the readings; 0 if unknown. It stays while the load is steady."""
    excess_bytes: float = 0.0
    """How far the largest pod has been above the line, for example during one large run. It decays slowly."""
    response: MemoryResponse = MemoryResponse()
    """A second measure of the memory per run, which shows when the line is misleading."""


@dataclass(frozen=True)
class PodLimit:
    """The cap on workers that OOM kills have caused. See `estimators.memory.kills`."""

    max_workers: float = 1000.0
    """The cap. Kills lower it by a share, and completed runs raise it again. The default stands for no cap."""
    kill_budget_runs: float = 0.0
    """The runs that OOM kills may still abort before the cap is lowered. A rare kill thus costs no workers."""
    killed_at: float = 0.0
    """The time of the last kill that has been counted; 0 if there was none."""
    cut_at: float = 0.0
    """The time of the last kill that lowered the cap; 0 if none did."""
    version: str = ""
    """The version of the pods at the kill that lowered the cap."""


NO_FOOTPRINT = Footprint()
"""The memory model before the first scrape."""

NO_KILLS = PodLimit()
"""The cap of a service that has had no OOM kill."""
