"""The time that runs spent in their pod and the time that their provider calls were open, by the runs in the pod."""

from __future__ import annotations

from dataclasses import dataclass

WARM_UP_SECONDS = 60.0
"""A pod counts nothing for this long after it becomes ready. A cold pod would look full."""


@dataclass(frozen=True, slots=True)
class CallLevel:
    """The sums for one level of concurrency."""

    concurrency: int
    """One of `LEVELS`."""
    run_seconds: float
    call_seconds: float

    @property
    def calls_per_run(self) -> float:
        """The mean number of calls that a run had open."""
        return self.call_seconds / self.run_seconds if self.run_seconds else 0.0


@dataclass(frozen=True)
class Knee:
    """What the open calls show about a pod's capacity."""

    levels: tuple[CallLevel, ...] = ()
    """The evidence, as decayed sums in ascending order."""
    runs: int = 0
    """The runs that a pod may be planned for; 0 if its calls are unseen."""
    ceiling: int | None = None
    """The runs above which a pod opens no more calls."""
    is_suspected: bool = False
    """Whether the evidence favors a ceiling. A pod is then planned for no more than `runs`."""
    is_certain: bool = False
    """Whether it rules out that there is none. Otherwise the scout may exceed the ceiling."""
    noise_seconds: float = 10.0
    noise_windows: float = 2.0
    """The variance of the call time in one pass divided by its mean, and the number of passes behind that."""


NO_CALLS = Knee()
