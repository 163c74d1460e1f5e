"""How many runs a pod lets in: the most that surely fit, reached in steps. An idle slot costs nothing."""

from __future__ import annotations

from math import inf

from agentscaler.api.conditions import Reason
from agentscaler.core.draft import Draft
from agentscaler.core.fit import fit, fit_beside_a_rare_run
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Scene

WORTH_A_CHANGE, WORTH_A_RESTART = 1.08, 1.25
"""More workers are set from so many times those of now on; the second where only a restart brings them."""
STEP, SURGE_STEP = 1.35, 2.0
"""Workers grow by so much at a time, since what more runs take is seen before still more come: when a run has ended, or
after a minute. They grow by the second number with each scrape where runs wait."""
DEFAULT_WORKERS = 8


def size_pods(s: Scene, d: Draft) -> Draft:
    """Workers grow to the most runs that surely fit. Only limits take them away."""
    p, now = s.policy.workers, d.settings.workers
    fits = fit(s, surely=True) if s.work is not None and p.mode is not Mode.OFF else None  # what nobody sees is held
    if fits is None or now is None:
        return d
    worth = WORTH_A_RESTART if s.target.restart_delivery else WORTH_A_CHANGE
    fits = min(max(fits, p.min), p.max)
    surge, opened_at = s.work is not None and s.work.surge, s.last_minutes.opened_at
    scraped_at = s.observation.signal(SignalName.IN_FLIGHT).observed_at or s.now
    shows_in = s.value(SignalName.SERVICE_TIME) if sized_for(s, now) == now else None  # once pods have the last step
    pause = 0.0 if surge else min(shows_in or inf, RATE_SECONDS)
    unsure = s.last_minutes.grown_since and not s.last_minutes.grown_run_bytes  # runs may have grown
    may_grow = scraped_at > opened_at + pause and not unsure
    steps = max(int((SURGE_STEP if surge else STEP) * now), now + 1) if may_grow else now
    steps = steps if p.mode is Mode.AUTO else fits  # advice does not wait for what is not done
    wanted = min(fits, steps) if fits >= worth * now else now
    return d.workers("plan", wanted, Reason.ECONOMY, f"{fits} runs fit into a pod")


def sized_for(s: Scene, workers: int | None) -> int:
    """Workers that replicas may count on: what has not reached the pods does no work."""
    mode, reported = s.policy.workers.mode, s.value(SignalName.WORKER_LIMIT)
    fixed = mode is Mode.OFF or (mode is Mode.RECOMMEND and s.policy.replicas.mode is Mode.AUTO)
    known = s.workers_in_force or s.policy.workers.initial or DEFAULT_WORKERS
    found = known if fixed else workers or known
    return max(min(found, int(reported)) if reported else found, 1)


def usual_runs(s: Scene, workers: int | None) -> int:
    """Runs of a pod that lasting work is sized for: its workers, or fewer where a rare run needs room.

    That takes nothing of `workers.initial` away: it was one pod that held so much, and kills tell what is too much.
    """
    each, p = sized_for(s, workers), s.policy.workers
    fits = fit_beside_a_rare_run(s) if p.mode is Mode.AUTO else None
    return each if fits is None else min(each, max(fits, p.initial or DEFAULT_WORKERS, p.min))
