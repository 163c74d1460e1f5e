"""The cohort counters of a pod, which count each run one horizon after its admission."""

from __future__ import annotations

from math import log

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.overload import REFUSAL_SECONDS
from agentscaler_cli.simulate.engine.state import State

MAX_WAIT_SHARE = 0.25
"""As in the gate, a run that has queued for more than this share of the horizon is not counted."""
GOLDEN_RATIO = 0.6180339887498949
"""The fractions of its multiples spread evenly over the unit interval."""


@inlined
def note_admission(s: State, p: int, r: int) -> None:
    """Append request `r`, which pod `p` has just admitted, to the pod's uncounted runs."""
    s.met[r] = s.pod_ints[p, c.BUSY]
    if s.pod_ints[p, c.UNCOUNTED] == 0:
        s.pod_ints[p, c.UNCOUNTED_HEAD] = r
    else:
        s.behind[s.pod_ints[p, c.UNCOUNTED_TAIL]] = r
    s.pod_ints[p, c.UNCOUNTED_TAIL] = r
    s.pod_ints[p, c.UNCOUNTED] += 1


@inlined
def _count(s: State, kind: int, r: int, log_speed: float) -> None:
    s.cohorts[kind, s.met[r], c.COHORT_RUNS] += 1
    s.cohorts[kind, s.met[r], c.COHORT_LOGS] += log_speed
    s.cohorts[kind, s.met[r], c.COHORT_SQUARES] += log_speed * log_speed


@compiled
def count_runs(s: State, p: int, t: float) -> None:
    """Count the runs that the pod admitted at least one horizon before `t`."""
    horizon = s.world[c.HORIZON]
    while s.pod_ints[p, c.UNCOUNTED] > 0:
        r = s.pod_ints[p, c.UNCOUNTED_HEAD]
        if s.arrival[r] + s.wait[r] + horizon > t:
            return
        s.pod_ints[p, c.UNCOUNTED_HEAD] = s.behind[r]
        s.pod_ints[p, c.UNCOUNTED] -= 1
        if s.wait[r] > MAX_WAIT_SHARE * horizon:
            continue
        seconds = horizon
        if s.fate[r] == c.DONE:
            # The compiled kernel subtracts in single precision, so the interpreted one must round too.
            seconds = float(np.float32(s.latency[r] - s.wait[r]))
        elif s.fate[r] == c.DECLINED:
            seconds = REFUSAL_SECONDS
        speed = horizon / min(max(seconds, horizon / s.constants[c.MAX_SPEED]), horizon)
        _count(s, c.ALL_RUNS, r, log(speed))
        if speed >= s.constants[c.QUICK_SPEED]:
            _count(s, c.QUICK_RUNS, r, log(speed))


@inlined
def scrape_cohorts(s: State, p: int, t: float) -> None:
    """Read the pod's counters as they were at its own offset in the scrape interval that ends at `t`.

    Prometheus scrapes each pod at another time. A cohort therefore mixes runs of slightly different moments, which can
    make a change in the provider's speed look like an effect of concurrency.
    """
    age = (s.pod_ints[p, c.ORDINAL] + 1) * GOLDEN_RATIO % 1.0 * s.constants[c.SCRAPE_EVERY]
    count_runs(s, p, t - age)


@inlined
def change_horizon(s: State, t: float) -> None:
    """Apply the pending horizon. If it is shorter, the pods drop the runs that they have not counted yet."""
    if s.world[c.NEW_HORIZON] == s.world[c.HORIZON]:
        return
    for j in range(s.ints[c.LIVE]):
        count_runs(s, s.live[j], t)
        if s.world[c.NEW_HORIZON] < s.world[c.HORIZON]:
            s.pod_ints[s.live[j], c.UNCOUNTED] = 0
    s.world[c.HORIZON] = s.world[c.NEW_HORIZON]
