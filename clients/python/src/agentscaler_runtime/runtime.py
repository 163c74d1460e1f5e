"""The runtime, which an agent keeps for as long as it serves."""

import asyncio
import logging
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Self

from prometheus_client import CollectorRegistry

from agentscaler_runtime.breaker import CircuitBreaker, Reservation, reservation_of_run
from agentscaler_runtime.cache import Cache
from agentscaler_runtime.calls import Calls
from agentscaler_runtime.circuit import WINDOW_CALLS, Circuit
from agentscaler_runtime.errors import CircuitOpenError, RejectedError, RejectReason
from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.memory import MemoryBudget, MemoryGate, cgroup_budget, give_back, resident_bytes
from agentscaler_runtime.metrics import Metrics, shared_directory
from agentscaler_runtime.open_calls import is_in_run
from agentscaler_runtime.pod import Pod, joined
from agentscaler_runtime.provider import Provider
from agentscaler_runtime.quick_lane import Timed
from agentscaler_runtime.routes import Routes
from agentscaler_runtime.run_queue import ORDINARY, Admission
from agentscaler_runtime.settings import MAX_CONCURRENT, CacheSettings, Settings
from agentscaler_runtime.upstream import UpstreamErrorKind, classify_error
from agentscaler_runtime.watcher import SettingsFile

SETTINGS_DIRECTORY_VARIABLE = "AGENTSCALER_SETTINGS_DIR"
SETTINGS_DIRECTORY = "/etc/agentscaler"
_POLL_SECONDS = 0.25
_TURN_SECONDS = 0.02  # maximum delay before a waiting run takes a worker that another process released
_GIVE_BACK_SECONDS = 5.0
_RETRY_DRAINING_SECONDS = 1.0
_RETRY_MEMORY_SECONDS = 5.0

logger = logging.getLogger("agentscaler_runtime")


class Run:
    """One admitted run.

    Attributes:
        queue_wait_seconds: How long the run waited for a worker. It is exactly 0 if a worker was free.
        idle_seconds: How long the run kept its worker after its work had ended. The recorded duration excludes it.
    """

    def __init__(self, queue_wait_seconds: float, timed: Timed | None = None) -> None:
        self._timed = timed
        self.queue_wait_seconds = queue_wait_seconds
        self.idle_seconds = 0.0
        self._failed = False
        self._abandoned = False

    @property
    def is_quick(self) -> bool:
        """Whether it is a quick request that has passed the runs, and has not become one."""
        return self._timed is not None and not self._timed.was_run

    def fail(self) -> None:
        """Count the run as an error without raising, for example because it returned an error response."""
        self._failed = True

    @property
    def failed(self) -> bool:
        """Whether the run was marked as failed."""
        return self._failed

    def abandon(self) -> None:
        """Record that the client left before the result. The run keeps its status, but does not count as fast."""
        self._abandoned = True

    @property
    def abandoned(self) -> bool:
        """Whether the run was marked as abandoned."""
        return self._abandoned


class ObservedRun:
    """A run that counts as load, but uses no worker. End it with one call of `finish` or `discard`."""

    __slots__ = ("_admitted", "_metrics", "_open_runs")

    def __init__(self, metrics: Metrics, open_runs: set["ObservedRun"], running_elsewhere: int) -> None:
        self._metrics = metrics
        self._open_runs = open_runs
        self._admitted = metrics.cohorts.start(running_elsewhere)
        open_runs.add(self)

    def finish(self, seconds: float, *, failed: bool = False) -> None:
        """Record the run. The caller states its duration, because an observer notices the start and the end late."""
        self._open_runs.remove(self)
        self._metrics.count_run("error" if failed else "success", seconds)
        self._metrics.cohorts.finish(self._admitted._replace(at=time.monotonic() - seconds), succeeded=not failed)

    def discard(self) -> None:
        """End the load without recording a run, because no work has shown."""
        self._open_runs.remove(self)
        self._metrics.cohorts.finish(self._admitted, succeeded=False)


class Runtime:
    """The concurrency limit, cache, circuit breaker and memory admission check of one agent process.

    Use it as an async context manager. Inside the context, it reloads its settings from `tuning.json`. It is not
    thread-safe, so use it from one event loop.

    Processes that share the directory in PROMETHEUS_MULTIPROC_DIR act as one agent. They share the workers, the cache
    size and the memory limit, and each of them exports the metrics of all.

    Args:
        settings_directory: Directory of `tuning.json`. Default: AGENTSCALER_SETTINGS_DIR, or /etc/agentscaler.
        defaults: Settings for the keys that the file does not set.
        queue_size: Maximum number of runs that wait for a worker.
        memory_limit_bytes: Limit on the agent's resident memory. Default: the container's cgroup limit.
        high_water_percent: No run starts while memory use is above this percentage of the limit.
        memory_wait_seconds: How long a run may wait for memory before it is rejected.
        classify: Classifies failed upstream calls. See `classify_error`.
        breaker_window_calls: Maximum number of calls in the sliding window of each breaker.
        drain_on_sigterm: Whether SIGTERM starts a drain. This requires the main thread, and replaces the server's own
            SIGTERM handler.
        drain_delay_seconds: How long runs are still admitted after a drain starts, because load balancers need time to
            notice that the pod is unready.
        serve_while_draining: Whether runs are admitted after that delay too, until the last one has finished. This
            suits a proxy, which can close each connection after its response.
        runs_elsewhere: Whether another process executes the runs, as with a proxy. Memory is then not checked, and
            process metrics are not exported, because they would be mistaken for the agent's.
        may_start: Called before each start. Runs wait while it returns False.
        rejects_for_providers: Whether runs are rejected while `check_providers` fails. If not, use `may_start`.
        registry: The registry for the metrics. By default, a new one is created.

    Attributes:
        metrics: The metrics of the agent contract.
        cache: The cache.
        breaker: The circuit breaker for upstream calls that do not use `provider`.
    """

    def __init__(
        self,
        *,
        settings_directory: Path | str | None = None,
        defaults: Settings | None = None,
        queue_size: int = 100,
        memory_limit_bytes: int | None = None,
        high_water_percent: int = 90,
        memory_wait_seconds: float = 30.0,
        classify: Callable[[Exception], UpstreamErrorKind | None] = classify_error,
        breaker_window_calls: int = WINDOW_CALLS,
        drain_on_sigterm: bool = False,
        drain_delay_seconds: float = 0.0,
        serve_while_draining: bool = False,
        runs_elsewhere: bool = False,
        may_start: Callable[[], bool] = lambda: True,
        rejects_for_providers: bool = True,
        registry: CollectorRegistry | None = None,
    ) -> None:
        if memory_limit_bytes is not None and memory_limit_bytes < 1:
            raise ValueError("memory_limit_bytes must be at least 1, or None for the container's limit")
        if queue_size < 0 or memory_wait_seconds < 0:
            raise ValueError("queue_size and memory_wait_seconds must be at least 0")
        self._settings = defaults or Settings()
        self._generation = 0
        self._memory_wait_seconds = memory_wait_seconds
        self._drain_on_sigterm = drain_on_sigterm
        self._gave_back_at = -_GIVE_BACK_SECONDS
        self._drain_delay_seconds = drain_delay_seconds
        self._serve_while_draining = serve_while_draining
        self._runs_elsewhere = runs_elsewhere
        self._draining = asyncio.Event()
        self._drain_began_at = 0.0
        self._shut = asyncio.Event()
        self._shutting: asyncio.TimerHandle | None = None
        self._follower: asyncio.Task[None] | None = None
        self._pod: Pod | None = None
        self._entered = False
        self.metrics = Metrics(registry, of_process=not runs_elsewhere)
        self.metrics.follow(self.metrics.applied_generation, lambda: self._generation)
        self.metrics.cohorts.retune(self._settings.measurement.horizon_seconds)
        self.metrics.open_calls.is_proxy = runs_elsewhere
        self.cache = Cache(self._settings.cache, self.metrics)
        self.breaker = CircuitBreaker(
            self._settings.circuit_breaker, self.metrics, classify=classify, window_calls=breaker_window_calls
        )
        self._classify = classify
        self._rejects_for_providers = rejects_for_providers
        self._providers: dict[str, Provider] = {}
        self._routes = Routes(lambda: Circuit(self._settings.circuit_breaker, window_calls=breaker_window_calls))
        self._calls = Calls(self._settings.providers.max_concurrent_calls)
        self.metrics.follow(self.metrics.breaker_state, lambda: max(self.breaker.state, self._routes.worst_state()))
        if runs_elsewhere:
            budget = None
        elif memory_limit_bytes is not None:
            budget = MemoryBudget(memory_limit_bytes, self._resident_bytes)
        else:
            budget = cgroup_budget()
        self._gate = MemoryGate(budget, high_water_percent)
        self._limiter = WorkerLimiter(
            self._settings.workers.max_concurrent,
            queue_size,
            self.metrics,
            may_start=lambda *running: may_start() and self._gate.may_start(*running),
        )
        self._limiter.lane.extra_runs = self._settings.workers.max_extra_runs
        self._observed_runs: set[ObservedRun] = set()
        self.metrics.follow(self.metrics.inflight, lambda: self.running + self.observed_runs)
        directory = settings_directory or os.environ.get(SETTINGS_DIRECTORY_VARIABLE) or SETTINGS_DIRECTORY
        self._file = SettingsFile(Path(directory), self._settings, self.metrics)

    @property
    def settings(self) -> Settings:
        """The applied settings."""
        return self._settings

    @property
    def applied_generation(self) -> int:
        """The generation of the applied settings, or 0 if no file has been applied."""
        return self._generation

    @property
    def memory_limit_bytes(self) -> int | None:
        """The limit of the memory admission check, or None if no limit is known and the check is disabled."""
        return self._gate.limit_bytes

    @property
    def running(self) -> int:
        """The number of runs in flight that use a worker."""
        return self._limiter.running

    @property
    def observed_runs(self) -> int:
        """The number of runs in flight that `observe_run` has started."""
        return len(self._observed_runs)

    @property
    def limiter(self) -> WorkerLimiter:
        """The workers and their queue, for a proxy that shares the queue with other pods."""
        return self._limiter

    @property
    def serves(self) -> bool:
        """Whether the runtime has been entered and not exited, and its event loop is still running."""
        return self._follower is not None and not self._follower.done()

    @property
    def ready(self) -> bool:
        """Whether the readiness probe should succeed."""
        return self.serves and not self._draining.is_set()

    @property
    def draining_since(self) -> float | None:
        """When the current drain began on the monotonic clock, or None if there is none."""
        return self._drain_began_at if self._draining.is_set() else None

    async def __aenter__(self) -> Self:
        if self.serves:
            raise RuntimeError("This Runtime has already been entered. Create a new one.")
        if self._entered:
            self.resume()  # tests often start the same application repeatedly
        shared = shared_directory()
        if shared is not None:
            self._pod = self._limiter.pod = joined(shared, os.getpid())
            self._share_cache()
        elif not self._file.claim():
            logger.warning(
                "Another process reads the same settings directory, so each process applies the worker limit of the "
                "whole pod. To share the limit, set PROMETHEUS_MULTIPROC_DIR to one empty directory in all of them."
            )
        self._apply_new_settings()
        if self._drain_on_sigterm:
            if signal.getsignal(signal.SIGTERM) not in (signal.SIG_DFL, signal.SIG_IGN):
                logger.warning(
                    "drain_on_sigterm replaces the existing SIGTERM handler. "
                    "In a server that handles SIGTERM itself, leave drain_on_sigterm off."
                )
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self.drain)
        self._follower = asyncio.create_task(self._follow(), name="agentscaler-runtime")
        self._entered = True
        self.metrics.serve(True)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.drain()
        if self._drain_on_sigterm:
            asyncio.get_running_loop().remove_signal_handler(signal.SIGTERM)
        if self._follower is not None and self.serves:
            self._follower.cancel()
            await asyncio.wait([self._follower])
        self._file.release()
        self.metrics.serve(False)

    @asynccontextmanager
    async def run(self, admission: Admission = ORDINARY) -> AsyncIterator[Run]:
        """Wait for a worker and measure one run. If an exception leaves the block, the run counts as an error.

        Raises:
            RejectedError: The run was rejected and did not start.
            HandedOverError: `admission` made the run movable, and it was handed over.
            RuntimeError: The runtime has not been entered.
        """
        if not self._entered:
            raise RuntimeError("The runtime has not been started. Enter it first with `async with runtime:`.")
        arrived_at = time.monotonic() - admission.waited_seconds
        try:
            wait_seconds, reservation = await self._admit(admission)
        except RejectedError as refusal:
            self.metrics.rejected.labels(refusal.reason.value).inc()
            raise
        outer = reservation_of_run.get()
        reservation_of_run.set(reservation)
        run = Run(wait_seconds, admission.timed)
        admitted = self.metrics.cohorts.start(self._running_elsewhere, wait_seconds)
        status, timed, outer_run = "error", admission.timed, is_in_run.get()
        is_in_run.set(True)
        self._limiter.lane.untimed_runs += timed is None
        if admission is ORDINARY:
            self._limiter.lane.own_runs.append(arrived_at + wait_seconds)
        try:
            yield run
            status = "error" if run.failed else "success"
        finally:
            is_in_run.set(outer_run)
            reservation_of_run.set(outer)
            self.breaker.cancel_reservation(reservation)
            self._limiter.lane.untimed_runs -= timed is None
            if admission is ORDINARY:
                self._limiter.lane.own_runs.remove(arrived_at + wait_seconds)
            if not run.is_quick:
                self.metrics.count_run(status, time.monotonic() - arrived_at - run.idle_seconds, wait_seconds)
            else:
                self.metrics.quick_requests.labels(status).inc()
            admitted = admitted._replace(at=admitted.at + run.idle_seconds)
            # Quick requests stay in the cohorts. If only those of an empty pod did, every fuller pod would seem slow.
            self.metrics.cohorts.finish(admitted, succeeded=status == "success" and not run.abandoned)
            self._limiter.finish(admission)

    def reserve_worker(self, client: str = "") -> bool:
        """Take a worker for a run that another pod will send, if that run could start now.

        The caller must release it through `limiter`, or start a run with `Admission(reserved=True)`.
        """
        try:
            self._check_breakers()
        except CircuitOpenError:
            return False
        return self.ready and self._limiter.reserve(client=client)

    @contextmanager
    def unqueued_run(self, client: str = "") -> Iterator[None]:
        """Measure a run that has already reached the agent, such as a message on an open WebSocket.

        It takes a worker at once, even above the limit, so that new runs wait for it.
        """
        started_at = time.monotonic()
        self._limiter.take(client)
        self._limiter.lane.untimed_runs += 1
        admitted = self.metrics.cohorts.start(self._running_elsewhere)
        status = "error"
        try:
            yield
            status = "success"
        finally:
            self.metrics.count_run(status, time.monotonic() - started_at)
            self.metrics.cohorts.finish(admitted, succeeded=status == "success")
            self._limiter.lane.untimed_runs -= 1
            self._limiter.release(client)

    def observe_run(self) -> ObservedRun:
        """Start to measure a run that a proxy does not limit. It delays neither other runs nor `wait_drained`."""
        self.metrics.arrivals.inc()
        self.metrics.queue_wait.observe(0.0)
        return ObservedRun(self.metrics, self._observed_runs, self._running_elsewhere)

    @contextmanager
    def worker_for(self, run: ObservedRun, client: str = "") -> Iterator[None]:
        """Let an observed run use a worker during the context. It takes one at once, even above the limit."""
        self._observed_runs.remove(run)  # the worker counts as its load meanwhile
        self._limiter.take(client, starts_run=False)
        self._limiter.lane.untimed_runs += 1
        try:
            yield
        finally:
            self._limiter.lane.untimed_runs -= 1
            self._limiter.release(client)
            self._observed_runs.add(run)

    def should_close_connection(self, run: Run) -> bool:
        """Return whether the response to this run should carry `Connection: close`.

        A Kubernetes Service picks a pod once per connection, so a keep-alive client never reaches new pods. Closing
        the connections of a pod that has a queue makes its clients reconnect until they find a pod without one.

        Call this just before the response headers are sent. The run's own wait counts too, because a stream sends its
        headers right after it leaves the queue, when the queue may be empty for a moment.
        """
        return not run.is_quick and (run.queue_wait_seconds > 0 or self._limiter.waiting > 0)

    def provider(self, name: str) -> Provider:
        """Return the model provider with this name, creating it on first use.

        Its calls wait while their breaker is open. New runs are rejected while all breakers that runs use are open.
        """
        if name not in self._providers:
            self._providers[name] = Provider(
                name, self._routes, self._calls, self.metrics, classify=self._classify, runs=lambda: self.running
            )
        return self._providers[name]

    def check_providers(self) -> None:
        """Check that a new run could use at least one of the models and credentials that runs have used recently.

        Raises:
            CircuitOpenError: The breakers of all of them would hold its calls.
        """
        self._routes.check()

    def drain(self) -> None:
        """Start a drain. Become unready now, and reject new and queued runs after the drain delay."""
        if self._draining.is_set():
            return
        self._draining.set()
        self._drain_began_at = time.monotonic()
        logger.info("Draining. Runs in flight: %s.", self._limiter.running)
        if self._drain_delay_seconds > 0:
            self._shutting = asyncio.get_running_loop().call_later(self._drain_delay_seconds, self._stop_accepting)
        else:
            self._stop_accepting()

    def resume(self) -> None:
        """Cancel a drain, become ready and admit runs again. Runs that were rejected stay rejected."""
        if self._shutting is not None:
            self._shutting.cancel()
        if self._draining.is_set():
            self._draining.clear()
            self._shut.clear()
            logger.info("The drain was canceled.")

    def _stop_accepting(self) -> None:
        self._shut.set()
        if not self._serve_while_draining:
            self._refuse_waiting(RejectReason.DRAINING, _RETRY_DRAINING_SECONDS, since=0.0)

    async def wait_drained(self, *, linger_seconds: float = 0.0) -> None:
        """Wait until a drain has started, has not been canceled, and the last run has finished.

        Args:
            linger_seconds: Minimum time to keep serving after admission stops, so that late clients get a rejection
                instead of a connection error.
        """
        while True:
            await self._shut.wait()
            await asyncio.sleep(linger_seconds)
            await self._limiter.wait_idle()
            if self._shut.is_set():
                return

    def render_metrics(self) -> bytes:
        """Return the response body for a scrape. Its content type is `CONTENT_TYPE`."""
        return self.metrics.render()

    @property
    def _running_elsewhere(self) -> int:
        return 0 if self._pod is None else self._pod.running_elsewhere

    async def _admit(self, admission: Admission) -> tuple[float, Reservation | None]:
        if (timed := admission.timed) is not None and self._limiter.lane.is_control(timed.kind):
            return await self._limiter.acquire(admission), None  # in a drain or an outage, runs can be waiting for it
        try:
            if not admission.reserved:  # a rejection here would not release the reserved worker
                self._refuse_if_draining()
                # Check the breakers first, so that a run does not queue only to be rejected.
                self._check_breakers()
            wait_seconds = await self._limiter.acquire(admission)
            try:
                if self._rejects_for_providers:
                    self.check_providers()
                return wait_seconds, self.breaker.reserve()  # the breaker may have opened during the wait
            except CircuitOpenError:
                self._limiter.finish(admission)
                raise
        except CircuitOpenError as error:
            raise RejectedError(RejectReason.BREAKER, error.retry_after_seconds) from error

    def _check_breakers(self) -> None:
        self.breaker.check()
        if self._rejects_for_providers:
            self.check_providers()

    def _refuse_if_draining(self) -> None:
        if self._shut.is_set() and not self._serve_while_draining:
            raise RejectedError(RejectReason.DRAINING, _RETRY_DRAINING_SECONDS)

    async def _follow(self) -> None:
        while True:
            await self._pause()
            try:
                self._tick()
            except Exception:  # a bug or a disk error must not freeze the settings permanently
                logger.exception("Could not check or apply the settings. The runtime will retry.")

    async def _pause(self) -> None:
        if self._pod is None:
            await asyncio.sleep(_POLL_SECONDS)
            return
        for _ in range(round(_POLL_SECONDS / _TURN_SECONDS)):
            await asyncio.sleep(_TURN_SECONDS)
            self._limiter.pump()

    def _tick(self) -> None:
        self._apply_new_settings()
        self._share_cache()
        self.cache.sweep()
        self._routes.expire()
        self._calls.resize(self._calls_of(self._settings))
        running = self._limiter.running + self._running_elsewhere
        self._gate.measure(running)
        self._limiter.tick()
        is_passing = self._limiter.lane.is_passing
        own_runs = self.running + self.observed_runs
        self.metrics.open_calls.sample(own_runs, self._running_elsewhere, has_quick_request=is_passing)
        self.metrics.refresh()
        self.metrics.share_cohorts()
        shut_since = self._gate.shut_since
        if shut_since is None or not self._limiter.waiting:
            return
        shut_seconds = time.monotonic() - shut_since
        # Runs in flight free memory when they finish, but that may be too late for the waiting runs.
        if running == 0 or shut_seconds > self._memory_wait_seconds / 2:
            self._relieve_memory()
        if shut_seconds > self._memory_wait_seconds:
            self._refuse_waiting(RejectReason.MEMORY, _RETRY_MEMORY_SECONDS, since=self._memory_wait_seconds)

    def _relieve_memory(self) -> None:
        now = time.monotonic()
        if now - self._gave_back_at >= _GIVE_BACK_SECONDS:
            self._gave_back_at = now
            give_back()
        else:  # shrink in steps, because the next measurement may show that it was enough
            self.cache.shrink(self.cache.size_bytes // 2)

    def _refuse_waiting(self, reason: RejectReason, retry_after_seconds: float, *, since: float) -> None:
        self._limiter.refuse_waiting(reason, retry_after_seconds, arrived_until=time.monotonic() - since)

    def _resident_bytes(self) -> int | None:
        if self._pod is None:
            return resident_bytes()
        return sum(resident_bytes(pid) or 0 for pid in self._pod.pids)

    def _cache_of(self, settings: Settings) -> CacheSettings:
        if self._pod is None:
            return settings.cache
        return replace(settings.cache, max_bytes=self._pod.share_of_cache(settings.cache.max_bytes))

    def _workers_of(self, settings: Settings) -> int:
        """Return the concurrency limit. Only a proxy's limit is lifted, because an agent's own may protect it."""
        is_lifted = self._runs_elsewhere and settings.workers.unlimited
        return MAX_CONCURRENT if is_lifted else settings.workers.max_concurrent

    def _calls_of(self, settings: Settings) -> int:
        processes = 1 if self._pod is None else len(self._pod.pids)
        return max(1, settings.providers.max_concurrent_calls // processes)

    def _share_cache(self) -> None:
        """Recompute this process's share of the cache size, which changes as processes start and exit."""
        if self._pod is not None:
            self.cache.retune(self._cache_of(self._settings))

    def _apply_new_settings(self) -> None:
        tuning = self._file.poll()
        if tuning is None:
            return
        settings = tuning.settings
        try:
            self.cache.retune(self._cache_of(settings))
            self.breaker.retune(settings.circuit_breaker)
            self._routes.retune(settings.circuit_breaker)
            self._calls.resize(self._calls_of(settings))
            self.metrics.cohorts.retune(settings.measurement.horizon_seconds)
            self._limiter.lane.extra_runs = settings.workers.max_extra_runs
            self._limiter.resize(self._workers_of(settings))
        except BaseException:
            self._file.forget()  # so that the next poll returns the same settings again
            raise
        self._settings = settings
        self._generation = tuning.generation  # set last, because it reports that everything was applied
        logger.info("Applied settings generation %s.", tuning.generation)
