"""Finds a broken agent whose responses look like successes, by how soon it ends its runs. No I/O.

Each offer says how long runs of its route take in the sender's pod. A pod that has ended its last few runs of that
route far sooner declines. It still takes a rare trial, and one run of the usual length clears it.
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

_EARLY_SHARE, _MAX_EARLY_SECONDS = 0.25, 10.0
"""A run has ended early within this share of the usual time. The maximum covers the retries of a provider's SDK."""
_MAX_ROUTES: Final = 256

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Route:
    seconds: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    starts: list[float] = field(default_factory=list)
    """Of the runs in flight, oldest first."""
    trial_at: float = -math.inf
    pause_seconds: float = 0.0


class Pace:
    """The durations of the runs in this pod. `clock` is monotonic, in seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._routes: LRUCache[str, _Route] = LRUCache(_MAX_ROUTES)

    def started(self, route: str) -> Callable[[bool], None]:
        """Note the start of a run. At its end, call the result with whether the agent has responded."""
        runs, started_at = self._routes.setdefault(_key(route), _Route()), self._clock()
        runs.starts.append(started_at)

        def ended(has_responded: bool) -> None:
            runs.starts.remove(started_at)
            if has_responded:
                runs.seconds.append(self._clock() - started_at)

        return ended

    def usual(self, route: str) -> str:
        """Describe the median run of a route for `admits`. Until enough have ended, open ones count as long."""
        runs = self._routes.get(key := _key(route)) or _Route()
        seconds = sorted([*runs.seconds, *[math.inf] * len(runs.starts)][:SAMPLES])
        return f"{key};{seconds[len(seconds) // 2]:.3f}" if seconds else ""

    def admits(self, usual: str) -> bool:
        """Return whether this pod may take the run that a peer offers. Older gates describe none."""
        key, _, number = usual.partition(";")
        try:
            runs, usual_seconds, now = self._routes[key], float(number), self._clock()
        except (KeyError, ValueError):
            return True
        if usual_seconds < QUICK_SECONDS or len(runs.seconds) < MAX_FAILURES:
            return True
        longest = max(*list(runs.seconds)[-MAX_FAILURES:], now - next(iter(runs.starts), now))
        if longest >= min(_EARLY_SHARE * usual_seconds, _MAX_EARLY_SECONDS):
            runs.pause_seconds = 0.0
            return True
        if now < runs.trial_at + runs.pause_seconds:
            return False
        if runs.pause_seconds:
            log.warning(
                "Runs end far sooner here than in other pods, so this pod takes few of theirs. Check the agent."
            )
        runs.trial_at, runs.pause_seconds = now, min(2 * runs.pause_seconds or EJECTION_SECONDS, MAX_EJECTION_SECONDS)
        return True


def _key(route: str) -> str:
    """Return a name that is the same in every gate, and fits into a header."""
    return f"{zlib.crc32(route.encode(errors='replace')):x}"
