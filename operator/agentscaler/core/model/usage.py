"""The memory and CPU that the pods of one image have used. `estimators.memory.usage` measures them.

`explanation.pod_size` turns these measurements into a recommendation for the container's requests and limits. For
example, a `peak_cores` of 0.4 leads to a CPU request of 15 % more, or 460m.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Usage:
    """The evidence for the pod size that the operator recommends.

    The peaks decay slowly, so that they outlast a quiet weekend. A new image starts without evidence. Leak detection
    also reads `plateau_bytes` and `killed_bytes`. The other fields do not affect scaling.

    The recommendation has its own check for a leak, which reads `grown_seconds` and `floors_bytes`. While they show
    that memory still grows, the operator does not recommend a lower memory limit.
    """

    image: str = ""
    """The image that was measured."""
    seconds: float = 0.0
    """The time for which its pods have been measured."""
    runs: float = 0.0
    """The runs that they completed in that time."""
    peak_bytes: float = 0.0
    """The highest memory of any pod."""
    cores: float = 0.0
    """The CPU use of an average pod, smoothed over a few minutes; 0 if it is unknown."""
    peak_cores: float = 0.0
    """The highest value of `cores`."""
    killed_bytes: float = 0.0
    """The memory limit at which a pod was last OOMKilled; 0 if none was."""
    grown_bytes: float = 0.0
    """The value of `peak_bytes` when it last rose clearly."""
    grown_seconds: float = 0.0
    """The value of `seconds` at that time. The difference shows for how long memory has stopped growing."""
    floors_bytes: tuple[float, ...] = ()
    """The lowest memory of the largest pod in each of the last few periods, of which the last is in progress. If these
    values keep rising, the pods may be leaking. Only the recommendation reads them, and leak detection does not.
    """
    plateau_bytes: float = 0.0
    """The memory at which growth that looked like a leak has ended; 0 if none has."""


UNMEASURED = Usage()
"""The usage before any pod has been measured."""
