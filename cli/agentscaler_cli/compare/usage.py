"""What pods cost. Pods of different services can be added up only by the CPU and the memory that they request."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from agentscaler_cli.compare.readings import Reading

HOUR_SECONDS: Final = 3600.0
DAY_SECONDS: Final = 24 * HOUR_SECONDS
GIBIBYTE: Final = 2**30


class Usage(NamedTuple):
    """Hours of pods, and of what they request. The latter are None if the requests are not recorded."""

    pod_hours: float
    core_hours: float | None = None
    gibibyte_hours: float | None = None

    def times(self, factor: float) -> Usage:
        """Return a multiple."""
        cores, gibibytes = (None if each is None else factor * each for each in self[1:])
        return Usage(factor * self.pod_hours, cores, gibibytes)

    def minus(self, other: Usage) -> Usage:
        """Return the difference."""
        pairs = zip(self[1:], other[1:], strict=True)
        cores, gibibytes = (None if own is None or less is None else own - less for own, less in pairs)
        return Usage(self.pod_hours - other.pod_hours, cores, gibibytes)


ONE_UNKNOWN_POD: Final = Usage(1.0)


def total(usages: Sequence[Usage]) -> Usage:
    """Add up what is known."""
    return Usage(
        sum(each.pod_hours for each in usages),
        _known_sum(each.core_hours for each in usages),
        _known_sum(each.gibibyte_hours for each in usages),
    )


def mean_pod_hour(readings: Iterable[Reading]) -> Usage:
    """Return the usage of one pod in one hour, as the mean over the pods of all readings."""
    pods = cores = memory_bytes = 0.0
    for each in readings:
        if each.pod_cores is not None and each.pod_bytes is not None:
            # A service without pods still has a pod size.
            weight = each.replicas or 1e-9
            pods += weight
            cores += weight * each.pod_cores
            memory_bytes += weight * each.pod_bytes
    return Usage(1.0, cores / pods, memory_bytes / pods / GIBIBYTE) if pods else ONE_UNKNOWN_POD


def _known_sum(values: Iterable[float | None]) -> float | None:
    known = [each for each in values if each is not None]
    return sum(known) if known else None
