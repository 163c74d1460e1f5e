"""Do the metrics of a service show that it is unused, and have they stayed the same?

The operator may repeat its last decision, which is called a *rest*, only while both are true. A *signal* is one number
that the operator reads from Prometheus, such as the runs in flight of all pods. An *observation* is all signals of one
service at one time.

Some signals move a little even in an unused service. Such *noise* does not count as a change.

Example: the largest pod had 500 MiB when the rest began. With 504 MiB, the signals are still the same. With 506 MiB, or
with a single run, they are not.
"""

from __future__ import annotations

from math import inf
from typing import Final

from agentscaler.core.model.observation import Observation, Signal, SignalName

MEMORY_TOLERANCE: Final = 0.01
"""The share by which memory may move during a rest. It is too small to hide growth that leak detection records."""
_MEMORY: Final = frozenset({SignalName.MEMORY_MAX_BYTES, SignalName.MEMORY_MEAN_BYTES})
"""The signals to which `MEMORY_TOLERANCE` applies."""
_NOISE: Final = {
    SignalName.CPU_CORES: 0.02,
    SignalName.SCRAPE_WAIT: 0.05,
    SignalName.PROBE_RATE: 0.1,
    SignalName.GATE_THROTTLED_RATIO: 0.02,
    SignalName.IDLE_TIME: inf,
}
"""How far these signals may move during a rest, each in its own unit. They are never constant in an unused service.

The idle time grows with every decision, so it may move by any amount. Unlisted signals must stay the same.

The rate of slow readiness probes has no tolerance. The operator learns how many probes are slow in an idle pod, and
later takes a higher share as a sign that the pod is full. A rest must not hide a change in that idle share.
"""
_SIGNS_OF_USE: Final = (
    SignalName.IN_FLIGHT,
    SignalName.QUEUE_DEPTH,
    SignalName.REQUEST_RATE_60,
    SignalName.REQUEST_RATE_120,
    SignalName.REQUEST_RATE_300,
    SignalName.REQUEST_RATE_600,
    SignalName.REJECTED_RATE,
    SignalName.REJECTED_BREAKER_RATE,
    SignalName.UPSTREAM_CALL_RATE,
    SignalName.BACKGROUND_RUNS,
    SignalName.EXTERNAL_DEMAND,
    SignalName.EXTERNAL_RUNNING,
)
"""The signals that show a run, a job or a provider call. A service rests only while none of them is above 0."""


def is_unused(observation: Observation) -> bool:
    """Return whether no signal shows a run, a job or a provider call.

    A missing signal shows none either. Before a rest begins, `lifecycle` therefore checks that the load is known.
    """
    return not any(map(observation.at_least, _SIGNS_OF_USE))


def has_same_signals(before: Observation, after: Observation) -> bool:
    """Return whether two observations differ only by noise, and the later one has no provider call or run time."""
    if before.problems != after.problems or before.signals.keys() != after.signals.keys():
        return False
    # Besides its signals, an observation has the window of its rates, and a histogram of run durations.
    if before.rate_seconds != after.rate_seconds or before.service_buckets != after.service_buckets:
        return False
    # It also lists the open provider calls, and the runs whose times the pods have just reported (the cohort). The
    # operator learns a pod's capacity from both, so a decision that has any must not be skipped.
    has_reported_runs = after.cohort is not None and bool(after.cohort.levels)
    if after.calls or has_reported_runs:
        return False
    # `counts_cohorts` says whether the pods report run times at all. None means unknown, which is no change.
    if after.counts_cohorts not in {None, before.counts_cohorts}:
        return False

    for name, old in before.signals.items():
        new = after.signals[name]
        # A signal that has become stale, or is now estimated from other metrics, has changed whatever its value is.
        if new.health is not old.health or new.derived != old.derived:
            return False
        if new.value != old.value and not _is_noise(name, old, new):
            return False
    return True


def _is_noise(name: SignalName, old: Signal, new: Signal) -> bool:
    """Return whether a signal has moved by no more than its tolerance. Gaining or losing a value is never noise."""
    if old.value is None or new.value is None:
        return False
    tolerance = MEMORY_TOLERANCE * old.value if name in _MEMORY else _NOISE.get(name, 0.0)
    return abs(new.value - old.value) <= tolerance
