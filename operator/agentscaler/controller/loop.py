"""The path of an AgentDeployment from watch event to status write. Start reading here.

Watch events arrive through two subscriptions: `Store` reports changed AgentDeployments, and `Targets` reports changes
to their workloads, pods and ConfigMaps. An event or the object's own interval makes it due (`scheduler`).

Every few seconds, a reconcile pass (`Loop.tick`) takes all due objects through five stages. It resolves and observes
them together, and then runs `Loop._reconcile` for each. Each stage is one module or package. Stages neither import
nor call each other, and all of them after the first use the resolved spec.

1. `resolve` fills in the defaults of the spec.
2. `observe` reads the cluster and Prometheus, for all due objects at once.
3. `decide` calls the pure core, and later tells it what was applied.
4. `apply` writes the settings, the Deployment and the replica count.
5. `report` writes status and events, and keeps decision records and metrics.

A pass does not wait for the queries that an object has for itself, such as those of its overrides. The object
continues when they end (`Loop._follow_up`), and skips the passes until then. The same holds for its history after a
restart (`Loop._restore`). A pass waits only briefly for reads of the cluster. An object whose reads take longer is left
as it is, and stays due. So does an object whose queries an overloaded pass has had no time for.

A request that a standby holds cannot wait for the next pass. While an object has a standby, each of its events
reconciles it at once, with the signals of its last pass (`Loop._hurry`). Each namespace has a rate limit for that.

A failure on one object does not affect the others.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final
from weakref import WeakSet

from agentscaler.controller import resolve
from agentscaler.controller.apply.actuator import Actuator
from agentscaler.controller.apply.leftover_marks import LeftoverMarks
from agentscaler.controller.decide import decisions
from agentscaler.controller.observe.observer import LateRead, Observer, Reading
from agentscaler.controller.report.reporter import Reporter
from agentscaler.controller.scheduler import Scheduler
from agentscaler.controller.sleep.abandoned_sleepers import AbandonedSleepers
from agentscaler.controller.sleep.urgent_limit import UrgentLimit
from agentscaler.controller.ticker import run_ticks
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import Store
from agentscaler.signals.collector import Collector
from agentscaler.signals.history import History
from agentscaler.stored.decision_records import Records
from agentscaler.tasks.slots import Slots
from agentscaler.telemetry.metrics import Telemetry

MAX_CONCURRENT_RECONCILES: Final = 64
"""The number of objects that are reconciled concurrently."""
MAX_RECONCILES_OF_NAMESPACE: Final = 48
"""The same for one namespace. Its slow files or admission webhooks then leave room for the others."""
PATIENCE_SECONDS: Final = 2.0
"""It exceeds the reads of a busy API server, so that a new object rarely loses a pass."""

log = logging.getLogger(__name__)


class Loop:
    """Reconciles the AgentDeployments of the namespaces that this process owns.

    Args:
        store: The AgentDeployments.
        targets: Reads the live state.
        collector: Reads the signals.
        api: The API server, for writes.
        records: Stores full decision records.
        telemetry: The operator's own metrics.
        gate_image: The image of the gate sidecar.
        tick_seconds: Time between two passes.
        patience_seconds: How long a pass waits for reads of the cluster.
        owns: Returns whether this process is responsible for a namespace. See `ownership_changed`.
    """

    def __init__(
        self,
        *,
        store: Store,
        targets: Targets,
        collector: Collector,
        api: KubeApi,
        records: Records,
        telemetry: Telemetry,
        gate_image: str = "",
        tick_seconds: float = 5.0,
        patience_seconds: float = PATIENCE_SECONDS,
        owns: Callable[[str], bool] = lambda _: True,
    ) -> None:
        self._scheduler = Scheduler(store, owns, self._forget, tick_seconds)
        self._observer = Observer(api, targets, collector, telemetry, partial(self._hurry, is_report=True))
        self._actuator = Actuator(api, gate_image, self._observer.sleep.dismiss_standby)
        self._reporter = Reporter(api, store, records, telemetry)
        self._telemetry = telemetry
        self._tick_seconds = tick_seconds
        self._patience_seconds = patience_seconds
        self._slots = Slots(MAX_CONCURRENT_RECONCILES, MAX_RECONCILES_OF_NAMESPACE)
        self._wake = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._follow_ups: WeakSet[asyncio.Task[None]] = WeakSet()
        self._hurried: set[tuple[str, bool]] = set()
        """The uids of the objects that wait to be reconciled outside of a pass, and whether that is for a report."""
        self._hurry_limit = UrgentLimit()
        self._sweepers = (
            LeftoverMarks(api, store, targets.namespaces, owns),
            AbandonedSleepers(api, store, targets.namespaces, owns),
        )
        self._subscriptions = [
            *(store.subscribe(each.object_changed) for each in self._sweepers),
            store.subscribe(self._scheduler.object_changed),
            targets.subscribe(self._target_changed),
        ]

    async def run(self, stop: asyncio.Event) -> None:
        """Run passes until `stop` is set, then finish the writes in progress. Cancellation abandons those writes."""
        try:
            await run_ticks(
                self.tick, lambda: self._tick_seconds + self._scheduler.tick_shift(), self._telemetry, stop, self._wake
            )
            for task in self._follow_ups:
                task.cancel()  # A slow query must not use up the grace period.
            await self.finish()
        finally:
            for unsubscribe in self._subscriptions:
                unsubscribe()
            for task in self._tasks:
                task.cancel()
            await self._observer.close()
            await self.finish()

    async def tick(self, now: float) -> None:
        """Run one pass over the objects that are due at `now`, in Unix seconds."""
        items = self._scheduler.pop_due(now)
        for item in items:
            with self._isolated(item):
                resolve.resolve_spec(item.tracked)

        readings, late = await self._observer.read(items, now, self._patience_seconds)
        for read in late:
            for item in read.items:
                item.tracked.is_late = True
            self._follow_ups.add(self._start(self._follow_up(read, now)))
        if tasks := self._dispatch([item for item in items if not item.tracked.is_late], readings, now):
            # Writes may wait for the rate limiter. An object that is still being written skips the next pass.
            await asyncio.wait(tasks, timeout=self._tick_seconds)
        self._reporter.publish_totals()
        for each in self._sweepers:
            if each.is_due(now):
                self._start(each.sweep(now))
        if self._reporter.leftover_gates.is_due:
            self._start(self._reporter.leftover_gates.warn(now))

    async def _follow_up(self, late: LateRead, now: float) -> None:
        """Continue the pass at `now` for some late objects."""
        try:
            readings = await self._observer.read_late(late, now)
        except Exception:  # As after a failed pass, the objects stay due.
            log.exception("tick failed")
            self._telemetry.failed()
            return
        finally:
            for item in late.items:
                item.tracked.is_late = False
        self._dispatch(late.items, readings, now)

    def _dispatch(
        self, items: Sequence[WorkItem], readings: Mapping[str, Reading], now: float
    ) -> list[asyncio.Task[None]]:
        """Continue with the objects that have a reading, and return the tasks that do so."""
        complete, restored = [], []
        for item in items:
            if (reading := readings.get(item.uid)) is None:
                if not item.is_decision_due:
                    self._scheduler.target_changed(item.uid)  # Otherwise it would wait for its next decision.
            elif self._observer.needs_history(item.tracked, reading):
                item.tracked.is_late = True
                restored.append(item)
            else:
                complete.append(item)
        tasks = self._start_reconciling(complete, readings, {}, now)
        if restored:
            tasks.append(self._start(self._restore(restored, readings, now)))
            self._follow_ups.add(tasks[-1])
        return tasks

    async def _restore(self, items: Sequence[WorkItem], readings: Mapping[str, Reading], now: float) -> None:
        """Continue the pass at `now` for each object as soon as its history has been read."""
        waiting = {item.uid: item for item in items}
        tasks: list[asyncio.Task[None]] = []

        def resume(uids: Collection[str], history: History) -> None:
            complete = [waiting.pop(uid) for uid in uids]
            for item in complete:
                item.tracked.is_late = False
            tasks.extend(self._start_reconciling(complete, readings, history, now))

        try:
            history = await self._observer.history(items, now, resume)
            resume(list(waiting), history)
        except Exception:  # As after a failed pass, the objects stay due.
            log.exception("tick failed")
            self._telemetry.failed()
        finally:
            for item in waiting.values():
                item.tracked.is_late = False
        if tasks:
            await asyncio.wait(tasks)

    def _start_reconciling(
        self, items: Sequence[WorkItem], readings: Mapping[str, Reading], history: History, now: float
    ) -> list[asyncio.Task[None]]:
        """Start to reconcile the objects whose readings are still valid."""
        tasks = []
        for item in items:
            tracked, reading = item.tracked, readings[item.uid]
            if self._scheduler.objects.get(item.uid) is not tracked:
                self._observer.forget(item.uid)  # Its namespace was released during the reads.
                continue
            if tracked.is_being_written or tracked.hurried_at > now:
                self._observer.keep_signals(tracked, reading)
                continue  # It was reconciled during the reads, so they are outdated.
            if self._scheduler.is_outdated(tracked):
                continue
            tracked.task = self._start(self._in_turn(item, reading, history, now))
            tracked.task.add_done_callback(lambda _: self._telemetry.progressed())
            tasks.append(tracked.task)
        return tasks

    async def _reconcile(self, item: WorkItem, reading: Reading, now: float) -> None:
        """Take one object from what was read to its status. Each step uses only the results of earlier steps."""
        tracked, progress = item.tracked, item.tracked.progress
        observer, actuator, reporter = self._observer, self._actuator, self._reporter

        inputs = observer.inputs(item, reading, now)
        if inputs is None:
            self._scheduler.retry(item, now)  # The cache does not show the operator's last write yet.
            return
        inputs = await observer.sleep.inspect(inputs, reading.observation, progress.sleep)
        inputs = await observer.inspect_memory(item, inputs)
        inputs = decisions.propose(item, inputs)
        self._scheduler.decided(item, inputs)
        outcome = await actuator.configure(inputs, progress)

        # Removing a pod cannot be undone. So a scale-in is checked against the single pods, and recorded first.
        inputs = await observer.inspect_pods(tracked, inputs, outcome)
        inputs = decisions.confirm(inputs, outcome)
        outcome = await actuator.prepare_scaling(inputs, outcome, progress)
        if outcome.scales_in:
            problem = await reporter.announce_scale_in(tracked, inputs, decisions.announce(inputs, outcome))
            outcome = outcome if problem is None else actuator.cancel_scaling(outcome, problem)

        # Queries and writes can have taken many seconds, and the write's precondition covers only the workload.
        if outcome.scale_to is not None and (observer.has_new_rival(inputs) or self._scheduler.is_outdated(tracked)):
            outcome = actuator.postpone_scaling(outcome)
        outcome = await actuator.scale(inputs, outcome, progress)
        outcome = await actuator.stand_by(inputs, outcome, progress)
        outcome = await actuator.refresh(inputs, outcome, progress)
        outcome = await actuator.protect(inputs, outcome, progress)

        outcome = decisions.commit(inputs, outcome)
        outcome = await reporter.report(tracked, inputs, outcome)
        decisions.keep_state(tracked, inputs, outcome)
        observer.note_writes(item, outcome)
        self._scheduler.reschedule(item, inputs, outcome)

    def ownership_changed(self) -> None:
        """Apply a change of `owns`: drop released objects, abandon their writes, and start a pass for acquired ones."""
        self._scheduler.rescan()
        self._wake.set()
        for each in self._sweepers:
            each.request()

    async def released(self) -> None:
        """Wait until the writes that `ownership_changed` abandoned have ended."""
        await asyncio.gather(*(task for task in self._tasks if task.cancelling()), return_exceptions=True)

    async def finish(self) -> None:
        """Wait for the late objects and for the writes in progress."""
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.gather(*self._tasks, return_exceptions=True)  # the writes that late objects have started

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _target_changed(self, uid: str) -> None:
        self._scheduler.target_changed(uid)
        self._hurry(uid)

    def _hurry(self, uid: str, *, is_report: bool = False) -> None:
        tracked = self._scheduler.objects.get(uid)
        if (
            tracked is not None
            and tracked.progress.sleep.observation is not None
            and (uid, is_report) not in self._hurried
        ):
            self._hurried.add((uid, is_report))
            self._follow_ups.add(self._start(self._reconcile_now(tracked, is_report=is_report)))

    async def _reconcile_now(self, tracked: TrackedObject, *, is_report: bool) -> None:
        await self._hurry_limit.take(tracked.record.namespace, is_report=is_report)
        while tracked.task is not None and tracked.is_being_written:
            await asyncio.wait([tracked.task])
        self._hurried.discard((tracked.record.uid, is_report))
        now = time.time()
        if (item := self._scheduler.take(tracked, now)) is None:
            return
        with self._isolated(item):
            resolve.resolve_spec(tracked)
            if (reading := self._observer.reread(tracked, now)) is not None:
                tracked.task = self._start(self._in_turn(item, reading, {}, now))

    async def _in_turn(self, item: WorkItem, reading: Reading, history: History, now: float) -> None:
        async with self._slots.of(item.tracked.record.namespace):
            # An object at rest never waits for I/O. Without this, thousands of them would delay probes and the Lease.
            await asyncio.sleep(0)
            if item.tracked.state is None:  # Replaying a history costs several decisions, so it takes a turn too.
                with self._isolated(item):
                    decisions.restore_state(item.tracked, reading.live, history.get(item.uid, ()))
            if not item.has_failed:
                with self._isolated(item):
                    await self._reconcile(item, reading, now)
            if item.has_failed:
                with self._isolated(item):  # The inputs are now blocked, so this only reports the error in status.
                    await self._reconcile(item, reading, now)

    @contextmanager
    def _isolated(self, item: WorkItem) -> Iterator[None]:
        """Log an exception and mark the item as failed, so that the pass continues."""
        try:
            yield
        except Exception:
            record = item.tracked.record
            log.exception("object failed", extra={"namespace": record.namespace, "object": record.name})
            self._telemetry.failed()
            item.has_failed = True

    def _forget(self, tracked: TrackedObject) -> None:
        if tracked.task is not None:
            tracked.task.cancel()
        self._observer.forget(tracked.record.uid)
        self._reporter.forget(tracked.record)
