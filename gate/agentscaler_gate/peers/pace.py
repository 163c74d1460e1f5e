"""Finds a broken agent whose responses look like successes, by how soon it ends its runs. No I/O.

With the shared queue, a gate whose pod is full *offers* its waiting runs (agent requests) to its *peers*, the gates of
the other pods. A broken agent that answers at once always has free workers, so it would attract all those runs.

Question: may this pod take a peer's run, or does it only have free workers because its agent does no real work?

Each offer says how long runs of the same *route*, which is a path without its IDs, usually take in the sender's pod. A
pod that has ended its last few runs of the route far sooner is *suspected*, and declines the offer.

Invariant: a suspected pod still takes an occasional run as a *trial*, and one run that lasts long enough clears it.

Example: a route takes 600 s at the sender, and its last three runs here took 0.2, 0.2 and 6 s. All are below 10 s, so
this pod takes trials at 0, 10, 30 and 70 s, and declines the offers in between.
"""

from __future__ import annotations

import logging
import math
import time
import zlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from agentscaler_gate.peers.health import EJECTION_SECONDS, MAX_EJECTION_SECONDS, MAX_FAILURES
from agentscaler_runtime.kinds import QUICK_SECONDS, SAMPLES

_EARLY_SHARE: Final = 0.25
"""A run has ended early if it took less than this share of the usual time. A higher share would suspect sound pods."""
_MAX_EARLY_SECONDS: Final = 10.0
"""A run that lasts this long has never ended early. A failing run ends sooner, even after the retries of an SDK."""
_COMPARED_RUNS: Final = MAX_FAILURES
"""This many runs in a row must have ended early. As many runs with an error status also stop a pod's offers."""
_MAX_ROUTES: Final = 256
"""The most routes that are remembered. Clients choose the paths, so the table needs a bound."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _RouteHistory:
    """The runs of one route in this pod."""

    durations: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    """The seconds that the latest runs took, oldest first."""
    open_starts: list[float] = field(default_factory=list)
    """The start times of the runs in flight, oldest first."""
    trial_at: float = -math.inf
    """When the pod last accepted a trial."""
    pause_seconds: float = 0.0
    """The time from that trial to the next one. It is 0 while the pod is not suspected."""


class Pace:
    """The durations of the runs in this pod. `clock` is monotonic, in seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._routes: LRUCache[str, _RouteHistory] = LRUCache(_MAX_ROUTES)

    def started(self, route: str) -> Callable[[bool], None]:
        """Record the start of a run. At its end, call the result with whether the agent has responded."""
        history = self._routes.setdefault(_key(route), _RouteHistory())
        started_at = self._clock()
        history.open_starts.append(started_at)

        def ended(has_responded: bool) -> None:
            history.open_starts.remove(started_at)
            if has_responded:
                history.durations.append(self._clock() - started_at)

        return ended

    def usual(self, route: str) -> str:
        """Return a route's median duration as `KEY;SECONDS`, for a peer's `admits`. It is empty without any run.

        It is the median of the latest `SAMPLES` runs. Until that many have ended, those in flight count as infinitely
        long. Quick failures end first, and would otherwise set the median of a new pod.
        """
        key = _key(route)
        history = self._routes.get(key) or _RouteHistory()
        open_durations = [math.inf] * len(history.open_starts)
        durations = sorted([*history.durations, *open_durations][:SAMPLES])
        if not durations:
            return ""
        median_seconds = durations[len(durations) // 2]
        return f"{key};{median_seconds:.3f}"

    def admits(self, usual: str) -> bool:
        """Return whether this pod may take a run, given the sender's result of `usual`."""
        key, _, number = usual.partition(";")
        try:
            history = self._routes[key]
            usual_seconds = float(number)
        except (KeyError, ValueError):  # this pod has had no run of the route, or the sender states no duration
            return True
        now = self._clock()
        # If the route's runs are quick in every pod, ending soon is no sign of a failure.
        if usual_seconds < QUICK_SECONDS or len(history.durations) < _COMPARED_RUNS:
            return True
        latest_durations = list(history.durations)[-_COMPARED_RUNS:]
        oldest_open_seconds = now - next(iter(history.open_starts), now)
        early_below_seconds = min(_EARLY_SHARE * usual_seconds, _MAX_EARLY_SECONDS)
        # One recent or open run that has lasted long enough shows that the agent does real work.
        if max(*latest_durations, oldest_open_seconds) >= early_below_seconds:
            history.pause_seconds = 0.0
            return True
        return _take_trial_if_due(history, now)


def _take_trial_if_due(history: _RouteHistory, now: float) -> bool:
    """Return whether a suspected pod takes a run now. If it does, double the pause before the next one."""
    if now < history.trial_at + history.pause_seconds:
        return False
    if history.pause_seconds:  # an earlier trial has not cleared the pod
        log.warning("Runs end far sooner here than in other pods, so this pod takes few of theirs. Check the agent.")
        history.pause_seconds = min(2 * history.pause_seconds, MAX_EJECTION_SECONDS)
    else:
        history.pause_seconds = EJECTION_SECONDS
    history.trial_at = now
    return True


def _key(route: str) -> str:
    """Return a name that is the same in every gate, and fits into a header."""
    return f"{zlib.crc32(route.encode(errors='replace')):x}"
