"""Selects the objects of each reconcile pass. Its cost depends on the objects that are due, not on all objects."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from math import inf
from typing import Final

from agentscaler.controller import tick_schedule
from agentscaler.controller.due_queue import DueQueue
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.core.estimators.demand.arrivals import is_decision_urgent
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store

FOLLOW_SECONDS: Final = 180.0
"""A change in progress is checked in every pass for this long, and then at the object's own interval."""
BLOCKED_SECONDS: Final = 15
"""A blocked object is retried after this time, if its own interval is longer."""
STARTING_SECONDS: Final = 120.0
"""For this long after its creation, an object with incomplete signals is reconciled in every pass."""
MAX_EARLY: Final = 250
"""The most objects that one pass takes before their next decision is due. The others wait for their own interval.

When thousands of objects change at once, taking each in every pass would triple the load and delay all of them.
"""
MAX_FOLLOWING_SAMPLES: Final = 200
"""Up to this many objects, each is decided just after its own samples arrive.

That scatters a namespace over all passes, so that every pass queries it. With more objects, this costs too much.
"""
MAX_NEW: Final = 500
"""The most new objects that are admitted per `tick_seconds`, less those whose first writes are still waiting.

Existing objects would otherwise queue behind the writes of thousands of new ones.
"""


class Scheduler:
    """Tracks the objects that this process owns, and when each of them needs its next pass.

    Args:
        store: The AgentDeployments.
        owns: Returns whether this process is responsible for a namespace.
        on_removed: Called for an object that was deleted, or whose namespace is no longer owned.
        tick_seconds: Time between two passes.
        manages: Returns False for an object that another installation of the operator has claimed.

    Attributes:
        objects: The tracked objects, by uid.
        watched: The uids of the objects whose pods count their arrivals, and that a burst may make due early.
    """

    def __init__(
        self,
        store: Store,
        owns: Callable[[str], bool],
        on_removed: Callable[[TrackedObject], None],
        tick_seconds: float,
        manages: Callable[[AgentDeploymentRecord], bool] = lambda _: True,
    ) -> None:
        self.objects: dict[str, TrackedObject] = {}
        self.watched: set[str] = set()
        self._store = store
        self._owns = owns
        self._manages = manages
        self._on_removed = on_removed
        self._tick_seconds = tick_seconds
        self._queue = DueQueue()
        self._notified: dict[str, bool] = {}
        """The uids that have had a watch event since their last pass, and whether one concerned the target."""
        self._namespaces: Counter[str] = Counter()
        self._phases: dict[str, float] | None = None
        """None after an object was added or removed."""
        self._sampled_at: dict[str, float | None] = {}
        """The time of the newest sample of each object that can be due in every pass."""
        self._now = -inf
        self._admitted: list[TrackedObject] = []
        """New objects whose first pass may not have ended."""
        self._early_left = self._new_left = 0
        self.rescan()

    def object_changed(self, uid: str) -> None:
        """Handle a watch event for an AgentDeployment. It is decided in the next pass if its spec has changed."""
        record = self._store.get(uid)
        if record is None:
            self._remove(uid)  # At once, because a restore of etcd brings the same uid back with another history.
        elif not self._manages(record):
            self._remove(uid)  # At once, which abandons the writes in progress.
        else:
            self._notified.setdefault(uid, False)

    def target_changed(self, uid: str) -> None:
        """Handle a watch event for a resource of an AgentDeployment. The next pass repairs it and updates status."""
        self._notified[uid] = True

    def arrivals_seen(self, uid: str, rate: float) -> None:
        """Handle an object's recent arrivals per second. In a burst, it is decided in the next pass."""
        tracked = self.objects.get(uid)
        if tracked is None or tracked.policy is None or tracked.state is None:
            return
        if is_decision_urgent(tracked.policy, tracked.state, rate):
            tracked.is_in_burst = True
            self._notified.setdefault(uid, False)

    def rescan(self) -> None:
        """Remove the objects that this process no longer owns, and enqueue those that it owns now."""
        for uid in [uid for uid, tracked in self.objects.items() if not self._owns(tracked.record.namespace)]:
            self._remove(uid)
        for record in self._store.snapshot():
            if record.uid not in self.objects:
                self.object_changed(record.uid)

    def pop_due(self, now: float) -> list[WorkItem]:
        """Return the work of the pass at `now`. An item stays due in the next pass until it is rescheduled."""
        self._admitted = [tracked for tracked in self._admitted if tracked.is_being_written]
        ticks = max(1.0, (now - self._now) / self._tick_seconds) if self.objects else 1.0  # more if a pass overran
        self._early_left, self._new_left = MAX_EARLY, round(MAX_NEW * ticks) - len(self._admitted)
        # After the wall clock has moved backwards, every due time must be checked.
        until = inf if now < self._now else now + self._tick_seconds / 2
        self._now = now
        uids = dict.fromkeys(self._queue.pop_due(until), False) | self._notified
        self._notified = {}
        items = (self._select(uid, now, target_changed=uids[uid]) for uid in self._in_turns(uids))
        return [item for item in items if item is not None]

    def take(self, tracked: TrackedObject) -> WorkItem | None:
        """Return the work for a decision outside of a pass, or None if the object has to wait for one."""
        record = self._store.get(tracked.record.uid)
        if record is None or record.deleting or self.objects.get(record.uid) is not tracked or tracked.state is None:
            return None
        tracked.record = record
        return WorkItem(tracked, is_decision_due=True, is_changing=True)

    def is_outdated(self, tracked: TrackedObject) -> bool:
        """Return whether an object was edited or deleted after its pass began. The next pass takes an edited one."""
        record = self._store.get(tracked.record.uid)
        return record is None or record.deleting or record.generation != tracked.record.generation

    def retry(self, item: WorkItem, now: float) -> None:
        """Make a decision due in the next pass."""
        item.tracked.due.at = now

    def decided(self, item: WorkItem, inputs: Inputs) -> None:
        """Schedule the next decision. This precedes the writes, so that an object whose writes fail keeps its pace."""
        if item.is_decision_due:
            item.tracked.has_undecided_change &= not inputs.is_new_decision
        self._advance(item, inputs.observation, inputs.now)

    def repeated(self, item: WorkItem, observation: Observation, now: float) -> None:
        """Enqueue a resting object for its next decision. It keeps its pace, so that it sees a first run as soon."""
        self._advance(item, observation, now)
        self._queue.put(item.uid, item.tracked.due.at)

    def reschedule(self, item: WorkItem, inputs: Inputs, outcome: Outcome) -> None:
        """Enqueue an object for its next decision, or earlier if the outcome of its pass calls for that."""
        tracked, now = item.tracked, inputs.now
        tracked.is_starting = _is_starting(tracked, inputs, outcome)
        if outcome.missed:
            tracked.due.at = now
        elif inputs.decision is None or outcome.problem is not None:
            tracked.due.at = min(tracked.due.at, now + BLOCKED_SECONDS)
        if not _is_changing(tracked, inputs, outcome):
            tracked.changing_since = None
        elif tracked.changing_since is None or "settings" in outcome.writes or "scale" in outcome.writes:
            tracked.changing_since = now
        self._queue.put(item.uid, now if tracked.is_starting or _is_followed(tracked, now) else tracked.due.at)

    def tick_shift(self) -> float:
        """Return the delay of the next pass that makes it start just after new samples have arrived."""
        if len(self._sampled_at) > tick_schedule.MAX_ALIGNED or None in self._sampled_at.values():
            return 0.0
        samples = [at for at in self._sampled_at.values() if at is not None]
        return tick_schedule.best_shift(samples, self._now, self._tick_seconds)

    def _advance(self, item: WorkItem, observation: Observation, now: float) -> None:
        tracked = item.tracked
        namespace = tracked.record.namespace
        sampled_at = observation.signal(SignalName.IN_FLIGHT).observed_at
        may_decide_early = tracked.policy is not None and tracked.policy.decides_early
        if may_decide_early and observation.value(SignalName.ARRIVAL_RATE) is not None:
            self.watched.add(item.uid)
        else:
            self.watched.discard(item.uid)
        if tracked.interval_seconds <= self._tick_seconds or item.uid in self.watched:
            self._sampled_at[item.uid] = sampled_at
        else:
            self._sampled_at.pop(item.uid, None)
        if item.is_decision_due:
            self._phases = self._phases or tick_schedule.phases(self._namespaces)
            tracked.due.phase = self._phases.get(namespace, 0.0)
            is_free = len(self.objects) <= MAX_FOLLOWING_SAMPLES or self._namespaces[namespace] == 1
            tracked.due.decided(now, tracked.interval_seconds, sampled_at if is_free else None, self._tick_seconds)

    def _in_turns(self, uids: Collection[str]) -> Collection[str]:
        """Order the uids so that the namespaces take turns for `MAX_EARLY` and `MAX_NEW`."""
        if len(uids) <= min(self._early_left, self._new_left):
            return uids
        turns = Counter(tracked.record.namespace for tracked in self._admitted)

        def turn(uid: str) -> int:
            record = self._store.get(uid)
            if record is None:
                return 0
            turns[record.namespace] += 1
            return turns[record.namespace]

        return sorted(uids, key=turn)

    def _select(self, uid: str, now: float, *, target_changed: bool) -> WorkItem | None:
        record = self._store.get(uid)
        if record is None or not self._owns(record.namespace) or not self._manages(record):
            self._remove(uid)
            return None
        if record.deleting:
            return None
        tracked = self.objects.get(uid) or self._admit(record)
        if tracked is None or tracked.is_busy:
            self._notified[uid] = target_changed  # It waits for the next pass.
            return None
        tracked.record = record
        tracked.due.reset_after_clock_jump(now, tracked.interval_seconds)
        is_changing = target_changed or _is_followed(tracked, now)
        is_decision_due = record.generation != tracked.resolved_generation or tracked.due.is_now(
            now, self._tick_seconds
        )
        is_eager = tracked.is_starting or tracked.is_in_burst
        tracked.is_in_burst = False
        if not is_decision_due:
            if not (is_changing or is_eager) or not self._early_left:
                if target_changed:
                    self._notified[uid] = True
                self._queue.put(uid, tracked.due.at)
                return None
            self._early_left -= 1
            # The change of a target may have removed what blocked the object.
            is_decision_due = is_eager or (target_changed and tracked.is_unapplied)
        if is_decision_due:
            tracked.due.at = min(tracked.due.at, now)
        self._queue.put(uid, now)
        tracked.has_undecided_change |= is_changing
        return WorkItem(tracked, is_decision_due, tracked.has_undecided_change)

    def _admit(self, record: AgentDeploymentRecord) -> TrackedObject | None:
        """Start to track an object, unless it is new and this pass has admitted enough."""
        if not record.status and self._new_left <= 0:
            return None
        tracked = self.objects[record.uid] = TrackedObject(record)
        if not record.status:
            self._new_left -= 1
            self._admitted.append(tracked)
        self._namespaces[record.namespace] += 1
        self._phases = None
        return tracked

    def _remove(self, uid: str) -> None:
        self._queue.discard(uid)
        self._sampled_at.pop(uid, None)
        self.watched.discard(uid)
        tracked = self.objects.pop(uid, None)
        if tracked is None:
            return
        namespace = tracked.record.namespace
        self._namespaces[namespace] -= 1
        if not self._namespaces[namespace]:
            del self._namespaces[namespace]
        self._phases = None
        self._on_removed(tracked)


def _is_followed(tracked: TrackedObject, now: float) -> bool:
    return tracked.changing_since is not None and now - tracked.changing_since < FOLLOW_SECONDS


def _is_changing(tracked: TrackedObject, inputs: Inputs, outcome: Outcome) -> bool:
    """Return whether pods are starting or terminating, or a write has a further step."""
    workload, progress = inputs.live.workload, tracked.progress
    if outcome.problem is not None:
        return False
    if workload is None or workload.changing or outcome.replicas != workload.replicas:
        return True
    if progress.sleep.standby_told_at is not None and inputs.followed_backends:
        return True
    return bool(
        progress.scale.marked or progress.settings.freed_at or (outcome.delivered.waiting and progress.settings.touches)
    )


def _is_starting(tracked: TrackedObject, inputs: Inputs, outcome: Outcome) -> bool:
    """Return whether the first pods are running but have not reported everything, so any pass may turn it Ready."""
    workload = inputs.live.workload
    if inputs.now - inputs.record.created_at > STARTING_SECONDS or workload is None or not workload.ready:
        return False
    from_queue = inputs.decision is not None and inputs.decision.from_queue
    required = tracked.request.required if tracked.request is not None and not from_queue else ()
    return outcome.delivered.waiting or any(inputs.observation.value(name) is None for name in required)
