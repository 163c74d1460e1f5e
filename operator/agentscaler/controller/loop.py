"""The path of an AgentDeployment from watch event to status write. Start reading here.

Watch events arrive through two subscriptions: `Store` reports changed AgentDeployments, and `Targets` reports changes
to their workloads, pods and ConfigMaps. An event or the object's own interval makes it due (`scheduler`).

Every few seconds, a reconcile pass (`Loop.tick`) takes all due objects through five stages. It resolves and observes
them together, and then gives each its own task (`Loop._pass`). Each stage is one module or package. Stages neither
import nor call each other, and all of them after the first use the resolved spec.

1. `resolve` fills in the defaults of the spec.
2. `observe` reads the cluster and Prometheus, for all due objects at once.
3. `decide` calls the pure core, and later tells it what was applied.
4. `apply` writes the settings, the Deployment and the replica count.
5. `report` writes status and events, and keeps decision records and metrics.

The task of an object waits for the queries that it has for itself, such as those of its overrides, and for its history
after a restart. The object skips passes until its task ends. A pass waits only briefly for reads of the cluster. An
object whose reads take longer is left as it is, and stays due. So does an object whose queries an overloaded pass has
had no time for.

A burst cannot wait for the object's interval. Each pass therefore begins with one cheap query for the arrivals of all
objects that count them, and also takes those whose arrivals have risen (`Loop._look_for_bursts`).

A request that a standby parks (`sleep`) cannot wait for the next pass. While an object has a standby, each of its
events reconciles it at once, with the signals of its last pass (`Loop._urgent`). Each namespace has a rate limit for
that.

An unused object rests (`rests`): while its inputs stay the same, a pass repeats its last decision and skips the stages
3 to 5. Most passes also skip stage 2 for a service that is asleep.

If several installations of the operator watch a namespace, only one of them reconciles each object (`claims`).

A failure on one object does not affect the others.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from agentscaler.controller import resolve, rests
from agentscaler.controller.apply.actuator import Actuator
from agentscaler.controller.apply.leftover_marks import LeftoverMarks
from agentscaler.controller.claims import Claims
from agentscaler.controller.decide import decisions
from agentscaler.controller.observe.batch import Batch, Reading
from agentscaler.controller.observe.observer import Observer
from agentscaler.controller.report.reporter import Reporter
from agentscaler.controller.scheduler import Scheduler
from agentscaler.controller.sleep.abandoned_sleepers import AbandonedSleepers
from agentscaler.controller.sleep.urgent_limit import UrgentLimit
from agentscaler.controller.ticker import run_ticks
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.core.model.observation import Observation
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import Store
from agentscaler.signals.collector import Collector
from agentscaler.signals.history import History
from agentscaler.signals.survey import Survey, SurveyError
from agentscaler.stored.decision_records import Records
from agentscaler.tasks.slots import Slots
from agentscaler.telemetry.metrics import Telemetry

MAX_CONCURRENT_RECONCILES: Final = 64
"""The number of objects that are reconciled concurrently."""
MAX_RECONCILES_OF_NAMESPACE: Final = 48
"""The same for one namespace. Its slow files or admission webhooks then leave room for the others."""
PATIENCE_SECONDS: Final = 2.0
"""It exceeds the reads of a busy API server, so that a new object rarely loses a pass."""
LOOK_SECONDS: Final = 0.5
"""How long a pass waits for the arrivals. Their query usually takes a few milliseconds."""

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
        operator_name: The name of this installation, with which it claims objects.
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
        operator_name: str = "agentscaler",
    ) -> None:
        self._claims = Claims(api, store, operator_name, owns)
        self._scheduler = Scheduler(store, owns, self._forget, tick_seconds, self._claims.manages)
        self._observer = Observer(api, targets, collector, telemetry, partial(self._start_urgent, is_report=True))
        self._actuator = Actuator(
            api, gate_image, self._observer.sleep.dismiss_standby, self._observer.gate_client.offer_grace
        )
        self._reporter = Reporter(api, store, records, telemetry, operator_name)
        self._collector = collector
        self._telemetry = telemetry
        self._gate_image = gate_image
        self._tick_seconds = tick_seconds
        self._patience_seconds = patience_seconds
        self._slots = Slots(MAX_CONCURRENT_RECONCILES, MAX_RECONCILES_OF_NAMESPACE)
        self._wake = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._reads: set[asyncio.Task[None]] = set()
        self._look: asyncio.Task[None] | None = None
        self._waiting_urgent: dict[tuple[str, bool], asyncio.Task[None]] = {}
        """By uid, and by whether a report has caused it."""
        self._urgent_limit = UrgentLimit()
        self._sweepers = (
            LeftoverMarks(api, store, targets.namespaces, owns),
            AbandonedSleepers(api, store, targets.namespaces, owns),
        )
        self._subscriptions = [
            *(store.subscribe(each.object_changed) for each in self._sweepers),
            store.subscribe(self._claims.object_changed),
            store.subscribe(self._scheduler.object_changed),
            targets.subscribe(self._target_changed),
        ]

    async def run(self, stop: asyncio.Event) -> None:
        """Run passes until `stop` is set, then finish the writes in progress. Cancellation abandons those writes."""
        try:
            await run_ticks(
                self.tick, lambda: self._tick_seconds + self._scheduler.tick_shift(), self._telemetry, stop, self._wake
            )
            for task in (*self._reads, *self._waiting_urgent.values()):
                task.cancel()  # A slow query must not use up the grace period.
            await self.finish()
        finally:
            for unsubscribe in self._subscriptions:
                unsubscribe()
            for task in self._tasks:
                task.cancel()
            await self._observer.close()
            await self.finish()

    async def survey(self, namespace: str, name: str, now: float) -> Survey:
        """Return what the pods of an object and the brokers of its namespace export at `now`, in Unix seconds.

        Raises:
            SurveyError: The loop has not read the object yet, or a query failed.
        """
        for tracked in self._scheduler.objects.values():
            if (tracked.record.namespace, tracked.record.name) == (namespace, name) and tracked.request is not None:
                return await self._collector.survey(tracked.request, now)
        raise SurveyError("the operator has not read this object yet")

    async def tick(self, now: float) -> None:
        """Run one pass over the objects that are due at `now`, in Unix seconds."""
        await self._look_for_bursts(now)
        items = []
        for item in self._scheduler.pop_due(now):
            with self._isolated(item):
                if rests.repeat_unread(item, now):
                    self._repeated(item, Observation(now), now)
                    continue
                resolve.resolve_spec(item.tracked)
            items.append(item)

        batches = await self._observer.read(items, now, self._patience_seconds)
        tasks = [self._start_batch(each) for each in batches]
        if tasks and tasks[0]:  # The other batches wait for their own queries, which must not delay the pass.
            # Writes may wait for the rate limiter. An object that is still being written skips the next pass.
            await asyncio.wait(tasks[0], timeout=self._tick_seconds)
        self._reporter.publish_totals()
        for each in self._sweepers:
            if each.is_due(now):
                self._start(each.sweep(now))
        if self._claims.is_due:
            self._start(self._claims.settle(now))
        if self._reporter.leftover_gates.is_due:
            self._start(self._reporter.leftover_gates.warn(now))

    async def _look_for_bursts(self, now: float) -> None:
        """Read the arrivals, so that this pass decides the objects in a burst. A slow result counts for the next."""
        scheduler = self._scheduler
        if scheduler.watched and (self._look is None or self._look.done()):
            self._look = self._start(self._collector.arrivals(scheduler.watched, now, scheduler.arrivals_seen))
            await asyncio.wait([self._look], timeout=LOOK_SECONDS)

    async def _pass(self, item: WorkItem, batch: Batch) -> None:
        """The task of one due object."""
        tracked = item.tracked
        reading = await batch.reading(item.uid)
        if reading is None:
            if not item.is_decision_due:
                self._scheduler.target_changed(item.uid)  # Otherwise it would wait for its next decision.
            return
        history = await batch.history(item.uid)
        if self._scheduler.objects.get(item.uid) is not tracked:
            self._observer.forget(item.uid)  # Its namespace was released during the reads.
        elif item.is_overtaken:
            self._observer.keep_signals(tracked, reading)
        elif not self._scheduler.is_outdated(tracked):
            await self._in_turn(item, reading, history, batch.now)
            self._telemetry.progressed()

    async def _urgent(self, tracked: TrackedObject, *, is_report: bool) -> None:
        """The task of an object with a standby, after an event or a report."""
        await self._urgent_limit.take(tracked.record.namespace, is_report=is_report)
        while tracked.task is not None and tracked.is_being_written:
            await asyncio.wait([tracked.task])
        del self._waiting_urgent[tracked.record.uid, is_report]
        now = time.time()
        if tracked.progress.sleep.observation is None or (item := self._scheduler.take(tracked)) is None:
            return
        with self._isolated(item):
            resolve.resolve_spec(tracked)
            if (reading := self._observer.reread(tracked, now)) is not None:
                await self._in_turn(item, reading, {}, now)

    async def _in_turn(self, item: WorkItem, reading: Reading, history: History, now: float) -> None:
        """Make the current task the object's only writer, and reconcile it. This is the one way into `_reconcile`."""
        item.tracked.task = asyncio.current_task()
        async with self._slots.of(item.tracked.record.namespace):
            # An unchanged object never waits for I/O. Without this, thousands of them would delay probes and the Lease.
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
        inputs = await observer.inspect_terminating(item, inputs)
        if rests.repeat(item, inputs):
            self._repeated(item, inputs.observation, now)
            return
        inputs = rests.end(tracked, inputs)
        inputs = await observer.inspect_release(item, inputs)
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
        outcome = await actuator.back_up(inputs, outcome, progress)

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
        rests.begin(item, inputs, outcome, self._gate_image)

    def _repeated(self, item: WorkItem, observation: Observation, now: float) -> None:
        self._reporter.report_repeat(item.tracked, now)
        self._scheduler.repeated(item, observation, now)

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

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _target_changed(self, uid: str) -> None:
        self._scheduler.target_changed(uid)
        self._start_urgent(uid)

    def _start_urgent(self, uid: str, *, is_report: bool = False) -> None:
        tracked, key = self._scheduler.objects.get(uid), (uid, is_report)
        if tracked is not None and tracked.progress.sleep.observation is not None and key not in self._waiting_urgent:
            rests.request_read(tracked)
            self._waiting_urgent[key] = self._start(self._urgent(tracked, is_report=is_report))

    def _start_batch(self, batch: Batch) -> list[asyncio.Task[None]]:
        """Start the remaining reads of a batch, and return the tasks of its objects."""
        read = self._start(batch.read())
        read.add_done_callback(partial(self._close_batch, batch))
        self._reads.add(read)
        tasks = []
        for item in batch.items:
            item.tracked.pass_task = self._start(self._pass(item, batch))
            tasks.append(item.tracked.pass_task)
        return tasks

    def _close_batch(self, batch: Batch, read: asyncio.Task[None]) -> None:
        self._reads.discard(read)
        batch.close()
        if not read.cancelled() and (error := read.exception()):
            log.error("tick failed", exc_info=error)
            self._telemetry.failed()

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
