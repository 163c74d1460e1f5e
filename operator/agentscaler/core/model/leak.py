"""The state of leak detection, and of the replacement of leaking pods.

A *leak* is memory that grows with a pod's age instead of its load. Memory also rises and falls with runs and garbage
collection, so a leak shows best in the *floor*: the lowest memory in each *window* of a few minutes. Whenever the floor
has risen by a fixed share of the memory limit, the operator records it as a *mark*. The marks form the *climb*, which
`estimators.memory.leak.detection` checks for steady growth. `sizing.replacement` then replaces the pods.

For example, the memory of one pod swings between 300 and 450 MiB, later between 350 and 500, and later between 400 and
550. Its floors of 300, 350 and 400 MiB show the growth that the swings hide.

All points in time are Unix times in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Floor:
    """The memory of a pod, without its cache, during one metrics window."""

    at: float
    """The start of the window."""
    held_bytes: float
    """The lowest memory in the window."""
    runs: float
    """The mean concurrency of the busiest pod."""
    peak_bytes: float
    """The highest memory in the window."""
    samples: int = 1
    """The number of measurements in the window so far."""
    fall_bytes: float = 0.0
    """If this floor is a mark, the largest fall of memory between it and the next mark. A leak does not fall."""


@dataclass(frozen=True, slots=True)
class PodClimb:
    """How one named pod has reached its current memory."""

    name: str
    marks: tuple[Floor, ...]
    """The same as `Climb.marks`, for this pod."""
    window: Floor
    """The window in progress."""


@dataclass(frozen=True, slots=True)
class Climb:
    """How the largest pod has reached its current memory."""

    marks: tuple[Floor, ...] = ()
    """The floors below which memory has not fallen again, in rising order. They are a fixed amount of memory apart, and
    not a fixed time, so a few of them cover a slow leak as well as a fast one.
    """
    window: Floor | None = None
    """The window in progress."""
    pods: tuple[PodClimb, ...] | None = None
    """The climb of each pod, while the largest one is large enough to hide the leak of another; otherwise None."""


NO_CLIMB = Climb()
"""The climb before memory has been measured."""


@dataclass(frozen=True)
class Leak:
    """Steady growth of memory that the load does not explain.

    A cache that fills up looks the same until it is full. To tell the two apart, the operator can let one old pod run
    on after it has started a replacement, and watch whether the old pod's growth ends. That pod is the *kept pod*.
    """

    bytes_per_second: float
    """How fast the memory of a pod grows."""
    seconds: float
    """The time over which the growth was measured."""
    seen_at: float
    """When the growth was last confirmed."""
    image: str = ""
    """The image that leaks. A new image ends the leak."""
    seconds_left: int = 0
    """The time until the largest pod reaches its limit, rounded up coarsely so that the condition rarely changes."""
    is_urgent: bool = False
    """Whether a pod may be due for replacement, so that the next decision needs the memory of each pod."""
    swing_bytes: float = 0.0
    """How far the peaks of the largest pod are above its floor."""
    is_proven: bool = False
    """Whether the growth is taken never to end. That is so once a kept pod has grown until it had to be removed, or if
    the first old pod was already too large to be kept.
    """
    kept_pod: str = ""
    """The name of the kept pod; empty if there is none."""
    kept_until: float = 0.0
    """When the kept pod has to be removed at the known rate of growth. This deadline also applies without metrics."""
    ceiling_bytes: float = 0.0
    """The memory at which a pod stopped growing and runs failed, for example its heap limit; 0 if none has."""


@dataclass(frozen=True)
class Replacement:
    """The replacement of leaking pods: the operator adds new pods, waits until they are ready, and drains the old ones.

    The phase is not stored. It follows from the live pods, so a restarted operator can resume the replacement.
    """

    pod: str
    """The name of the first pod to be replaced."""
    held_bytes: float
    """The memory of that pod when the replacement began."""
    replicas: int
    """The replica count without the pods that are replaced."""
    draining_since: float | None = None
    """When an old pod was first seen terminating; None before that."""
    others: tuple[str, ...] = ()
    """The names of the pods that are replaced together with the first one."""


@dataclass(frozen=True, slots=True)
class PodMemory:
    """The status and the memory of one pod."""

    name: str
    ready: bool
    """Whether the pod is ready. It is also False if only the pod's memory was read, and not its status."""
    terminating: bool
    held_bytes: float | None = None
    """The lowest memory of the agent container during the last minute; None if it is unknown."""
    earlier_bytes: float | None = None
    """The same value at the earlier time that `estimators.memory.leak.deadline.lookback_seconds` gives; None if it is
    unknown."""
