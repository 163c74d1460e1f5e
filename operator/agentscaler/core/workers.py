"""How many runs a pod lets in: the most that surely fit, reached in steps. An idle slot costs nothing."""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.capacity import worker_cap
from agentscaler.core.draft import Draft
from agentscaler.core.fit import fit, fit_beside_a_rare_run
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Knob

WORTH_A_CHANGE, WORTH_A_RESTART = 1.08, 1.25
"""More workers are set from so many times those of now on; the second where only a restart brings them."""
STEP, SURGE_STEP = 1.35, 2.0
"""Workers grow by so much at a time, since what more runs take is seen before still more come: when a run has ended, or
after a minute. They grow by the second number with each scrape where runs wait."""
DEFAULT_WORKERS = 8
"""Where neither the user nor the agent names any."""


def size_pods(s: Scene, d: Draft) -> Draft:
    """Workers grow to the most runs that surely fit. Only limits take them away; what nobody sees is held."""
    p, work = s.policy.workers, s.work
    if p.mode is Mode.OFF:
        return d
    if d.settings.workers is None and not s.is_paused and (start := p.initial or s.workers_in_force):
        d = d.set("first", Knob.WORKERS, min(max(start, p.min), p.max), Reason.INITIAL, "initial value")
    now, fits = d.settings.workers, fit(s, surely=True)
    if work is None or fits is None or now is None:
        return d
    fits = min(fits, worker_cap(s) or fits)
    fits, worth = min(max(fits, p.min), p.max), WORTH_A_RESTART if s.target.restart_delivery else WORTH_A_CHANGE
    shows_in = s.value(SignalName.SERVICE_TIME) if sized_for(s, now) == now else None  # once pods have the last step
    pause = 0.0 if work.surge else min(shows_in or RATE_SECONDS, RATE_SECONDS)
    unsure = s.memory.grown is not None and not s.memory.grown.value  # runs may have grown
    may_grow = s.scraped_at > s.memory.tuned_at + pause and not unsure
    step = max(int((SURGE_STEP if work.surge else STEP) * now), now + 1) if may_grow else now
    wanted = min(fits, step) if p.mode is Mode.AUTO else fits  # advice does not wait for what is not done
    why = f"a pod has room for {fits} concurrent runs"
    return d.set("plan", Knob.WORKERS, wanted, Reason.ECONOMY, why) if fits >= worth * now else d


def sized_for(s: Scene, workers: int | None) -> int:
    """Workers that replicas may count on: what has not reached the pods does no work."""
    p, reported = s.policy.workers, s.value(SignalName.WORKER_LIMIT)
    fixed = p.mode is Mode.OFF or (p.mode is Mode.RECOMMEND and s.policy.replicas.mode is Mode.AUTO)
    found = (None if fixed else workers) or s.workers_in_force or p.initial or DEFAULT_WORKERS
    return max(min(found, int(reported or found), worker_cap(s) or found), 1)


def usual_runs(s: Scene, workers: int | None) -> int:
    """Runs of a pod that lasting work is sized for: its workers, or fewer where a rare run needs room.

    That takes nothing of `workers.initial` away: it was one pod that held so much, and kills tell what is too much.
    """
    each, p = sized_for(s, workers), s.policy.workers
    fits = fit_beside_a_rare_run(s) if p.mode is Mode.AUTO else None
    return each if fits is None else min(each, max(fits, p.initial or DEFAULT_WORKERS, p.min))
