"""What a tick teaches: how much of the demand is known, and all that is remembered of it."""

from __future__ import annotations

from agentscaler.core.breaker import watch_provider
from agentscaler.core.fit import learn_growth, learn_kills, learn_memory
from agentscaler.core.memory import LastMinutes, Memory, PodLimit, Sample
from agentscaler.core.objectives import caution, count_ended, count_late
from agentscaler.core.observation import RATE_SECONDS, Observation, SignalName
from agentscaler.core.orders import with_order
from agentscaler.core.pods import learn_start_up
from agentscaler.core.policy import Policy
from agentscaler.core.replicas import replicas_before_outage
from agentscaler.core.scene import Knowledge, Scene
from agentscaler.core.settings import Settings
from agentscaler.core.target import Target
from agentscaler.core.values import replace
from agentscaler.core.work import look

PART_SECONDS = 60.0
"""Beyond the learned start-up: for so long a pod may be Ready and not scraped yet, or scraped and leaving."""


def look_around(policy: Policy, target: Target, seen: Observation, memory: Memory, now: float) -> Scene:
    """Work out once what everybody looks at, and take this tick into memory."""
    memory = _with_clock(memory, policy, target, now)
    # What happened before the minute that rates tell of is not known.
    elapsed = min(now - memory.decided_at if memory.decided_at else policy.interval_seconds, RATE_SECONDS)
    reported = seen.value(SignalName.WORKER_LIMIT)
    live = replace(memory.settings or Settings(target.replicas), replicas=target.replicas)
    workers = live.workers if live.workers is not None else (int(reported) if reported else None)
    learned = learn_memory(learn_start_up(memory.learned, target), seen, elapsed)
    if not memory.replicas_before_outage:  # no reserve helps those that wait for a failing provider
        learned = replace(learned, lateness=count_late(learned.lateness, policy.objectives, seen, elapsed))
    work, last_minutes = look(policy, target, seen, replace(memory, learned=learned), now)
    called_at = now if seen.value(SignalName.UPSTREAM_CALL_RATE) else last_minutes.called_at
    known = _what_is_known(target, seen, certain=work.certain if work else None)
    blind = known in {Knowledge.UNKNOWN, Knowledge.DEAD} and target.replicas > 0
    memory = replace(
        memory,
        learned=learned,
        last_minutes=replace(last_minutes, called_at=called_at),
        pod_limit=learn_kills(memory.pod_limit, target, seen, elapsed, workers),
        ended=count_ended(memory.ended, seen, min(elapsed, 2.0 * policy.interval_seconds)),
        blind_observations=memory.blind_observations + 1 if blind else 0,
    )
    memory, current = with_order(_with_times(memory, known, now), policy, target, live, now)
    careful = caution(policy.objectives, learned.lateness)
    s = Scene(policy, target, seen, memory, now, live, current, known, workers, work, careful)
    s = replace(s, memory=replace(memory, last_minutes=learn_growth(s, elapsed)))
    if current.replicas != target.replicas:  # a person has named a size: what was there before counts no more
        s = _afresh(s, replace(s.last_minutes, peaks=()))
    before = replicas_before_outage(s)
    if memory.replicas_before_outage and not before:  # calls that hung in the last minute are no demand
        s = _afresh(s, s.last_minutes)
    return replace(s, memory=replace(watch_provider(s), replicas_before_outage=before))


def _afresh(s: Scene, last_minutes: LastMinutes) -> Scene:
    """The scene with the work of this scrape alone."""
    alone = replace(s.memory, last_minutes=replace(last_minutes, work=(), surged_at=0.0))
    work, last_minutes = look(s.policy, s.target, s.observation, alone, s.now)
    return replace(s, work=work, memory=replace(s.memory, last_minutes=last_minutes))


def _with_clock(memory: Memory, policy: Policy, target: Target, now: float) -> Memory:
    """After a time in which nothing was decided, nothing is known of it: a full window passes before any saving.

    The API server may have been away, or the spec refused; the size of now counts as needed, as after a restart. Where
    the clock went back, nothing that was noted in its future may hold or free anything.
    """
    gap = now - memory.decided_at if memory.decided_at else 0.0
    if gap < 0:
        pod_limit = memory.pod_limit
        return replace(
            memory,
            decided_at=now,
            known_since=None,
            partial_since=None,
            needs=(),
            changes=(),
            last_minutes=LastMinutes(),
            pod_limit=PodLimit(pod_limit.most_workers, pod_limit.may_lose, min(pod_limit.killed_at, now), now),
            cache_changed_at=min(memory.cache_changed_at, now),
            upstream_bad_since=None,
            upstream_calm_since=None,
        )
    if gap <= max(2 * policy.interval_seconds, policy.window_seconds):
        return memory
    needs = (*memory.needs, Sample(now, float(target.replicas)))
    return replace(memory, known_since=None, partial_since=None, needs=needs)


def _with_times(memory: Memory, knowledge: Knowledge, now: float) -> Memory:
    """Since when demand has been known, or known in part."""
    partial = None
    if knowledge is Knowledge.PARTIAL:
        partial = now if memory.partial_since is None else memory.partial_since
    # A pod that comes or leaves holds while it does. A part that stays away is a gap like any other.
    passing = partial is not None and now - partial <= memory.learned.start_up_seconds + PART_SECONDS
    known = None
    if knowledge is Knowledge.KNOWN or passing:
        known = now if memory.known_since is None else memory.known_since
    return replace(memory, known_since=known, partial_since=partial)


def _what_is_known(target: Target, seen: Observation, *, certain: bool | None) -> Knowledge:
    """What the signals of this tick allow. `certain`: whether all of the demand was told; None: nothing was."""
    if seen.value(SignalName.TARGETS) and seen.value(SignalName.TARGETS_UP) == 0:
        return Knowledge.DEAD
    if certain is None:
        return Knowledge.UNKNOWN
    if 2 * sum(pod.was_ready for pod in target.pods) >= max(target.replicas, 2):
        return Knowledge.PARTIAL  # most pods have lost readiness: nobody sends them the work that there is
    reporting = seen.value(SignalName.PODS_REPORTING)
    if reporting is not None and reporting < min(target.ready_replicas, target.replicas):
        return Knowledge.PARTIAL  # a pod that nobody scrapes is not an idle one
    # A queue that the framework does not export is not one that is missing.
    queue = seen.value(SignalName.QUEUE_DEPTH) is not None or SignalName.QUEUE_DEPTH not in seen.signals
    whole = certain and queue and seen.value(SignalName.REQUEST_RATE_60) is not None
    return Knowledge.KNOWN if whole else Knowledge.PARTIAL
