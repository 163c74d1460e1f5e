"""The state of leak detection, and of the replacement of a leaking pod."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Floor:
    """The lowest memory of the largest pod during one metrics window, without its cache."""

    at: float
    """The start of the window."""
    held_bytes: float
    runs: float
    """The mean concurrency of the busiest pod."""
    peak_bytes: float
    """The highest memory in the same window."""
    samples: int = 1
    fall_bytes: float = 0.0
    """For a step, the largest fall of memory between it and the next step."""


@dataclass(frozen=True, slots=True)
class PodClimb:
    """How one pod has reached its current memory."""

    name: str
    steps: tuple[Floor, ...]
    window: Floor


@dataclass(frozen=True, slots=True)
class Climb:
    """How the largest pod has reached its current memory."""

    steps: tuple[Floor, ...] = ()
    """Rising floors that memory has stayed above since. They are spaced by memory, so they cover any length of time."""
    window: Floor | None = None
    """The window in progress."""
    pods: tuple[PodClimb, ...] | None = None
    """The same for each pod, while the largest one is large enough to hide the leak of another; else None."""


NO_CLIMB = Climb()


@dataclass(frozen=True)
class Leak:
    """Steady growth of memory that the load does not explain."""

    bytes_per_second: float
    seconds: float
    """The time over which the growth was measured."""
    seen_at: float
    """When it was last confirmed."""
    image: str = ""
    seconds_left: int = 0
    """The time until the largest pod reaches its limit, rounded up coarsely so that the condition rarely changes."""
    is_urgent: bool = False
    """Whether a pod may be due for replacement, so that the next decision needs the memory of each pod."""
    swing_bytes: float = 0.0
    """How far the peaks of the largest pod are above its floor."""
    is_proven: bool = False
    """Whether a pod that was kept to see if the growth ends had to be replaced too."""
    kept_pod: str = ""
    """The pod that stays beside its successor, to show whether the growth ends."""
    kept_until: float = 0.0
    """When that pod has to go at the known pace. This holds without metrics too."""
    ceiling_bytes: float = 0.0
    """The memory at which a pod stopped growing and runs failed, for example its heap limit; 0 if none has."""


@dataclass(frozen=True)
class Replacement:
    """The replacement of some pods. Its current step follows from the live pods, so a restart can resume it."""

    pod: str
    held_bytes: float
    """The memory of that pod when the replacement began."""
    replicas: int
    """The replica count without the pods that are replaced."""
    draining_since: float | None = None
    others: tuple[str, ...] = ()
    """The pods that are replaced together with the first one."""


@dataclass(frozen=True, slots=True)
class PodMemory:
    """One pod, and the lowest memory of its agent container during a minute. None is unknown."""

    name: str
    ready: bool
    """False also if only the memory was read."""
    terminating: bool
    held_bytes: float | None = None
    earlier_bytes: float | None = None
    """The same value at the earlier time that `estimators.memory.leak.lookback_seconds` gives."""
