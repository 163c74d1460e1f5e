"""A fluid model of a service: runs arrive at a rate, queue, occupy a worker and end. Pods take time to start."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from tests.support.core.worlds import MEBIBYTE, POLICY, START, TARGET, observe

BASE_BYTES, RUN_BYTES = 150.0 * MEBIBYTE, 20.0 * MEBIBYTE


@dataclass
class Flow:
    """Simulates the load in steps of one second. If `delivers` is false, settings never reach the pods."""

    arrivals: Callable[[float], float]
    """Returns the runs per second at a time, given in seconds from the start."""
    service_seconds: float = 2.0
    policy: Policy = POLICY
    target: Target = TARGET
    start_up_seconds: float = 30.0
    delivers: bool = True
    own_workers: int = 4
    """The worker count of the pods until settings are delivered."""
    state: ControllerState = field(default_factory=ControllerState)
    now: float = START
    work: float = 0.0
    decisions: list[Decision] = field(default_factory=list)
    waits: list[float] = field(default_factory=list)
    """The expected wait of the last queued run at each decision, in seconds."""
    seen: list[Observation] = field(default_factory=list)
    seen_ready: list[int] = field(default_factory=list)
    """The ready pods at each decision."""
    _ended: list[float] = field(default_factory=lambda: [0.0])
    _coming: list[tuple[float, int]] = field(default_factory=list)

    @property
    def workers(self) -> int:
        settings = self.state.settings
        chosen = settings.workers if settings is not None else None
        return chosen if self.delivers and chosen is not None else self.own_workers

    def run(self, seconds: float) -> Decision:
        """Run for this many seconds, and return the last decision."""
        until = self.now + seconds
        while self.now < until:
            for _ in range(self.policy.interval_seconds):
                self._second()
            self._decide()
        return self.decisions[-1]

    def observation(self) -> Observation:
        """Return what Prometheus would show now."""
        pods = self.target.ready_replicas
        slots = self.workers * max(pods, 1)
        busy = min(self.work, slots)
        used = BASE_BYTES + RUN_BYTES * busy / max(pods, 1)
        wait = max(self.work - slots, 0.0) * self.service_seconds / slots
        return observe(
            self.now,
            in_flight=busy,
            in_flight_max=busy / max(pods, 1),
            queue_depth=self.work - busy,
            queue_wait=wait,
            worker_limit=float(self.workers),
            service_time=self.service_seconds,
            memory_max_bytes=used,
            memory_mean_bytes=used,
            cache_bytes=0.0,
            upstream_call_rate=self._rate(60),
            pods_reporting=float(pods),
            targets=float(pods),
            targets_up=float(pods),
            **{f"request_rate_{window}": self._rate(window) for window in (60, 120, 300, 600)},
        )

    def _second(self) -> None:
        self.now += 1.0
        ready = [pods for at, pods in self._coming if at <= self.now]
        self._coming = [each for each in self._coming if each[0] > self.now]
        more = min(self.target.ready_replicas + sum(ready), self.target.replicas)
        self.target = replace(self.target, ready_replicas=more)
        ended = min(self.work, self.workers * self.target.ready_replicas) / self.service_seconds
        ended = min(ended, self.work)
        self.work += self.arrivals(self.now - START) - ended
        self._ended.append(self._ended[-1] + ended)

    def _rate(self, window: int) -> float:
        """Return the completed runs in the window divided by its full length, as Prometheus does."""
        before = self._ended[-1 - window] if len(self._ended) > window else 0.0
        return (self._ended[-1] - before) / window

    def _decide(self) -> None:
        seen = self.observation()
        decision = decide(self.policy, self.target, seen, self.state, self.now)
        self.state = decision.state
        self.decisions.append(decision)
        self.seen.append(seen)
        self.seen_ready.append(self.target.ready_replicas)
        self.waits.append(seen.value(SignalName.QUEUE_WAIT) or 0.0)
        wanted = decision.settings.replicas
        if wanted > self.target.replicas:
            self._coming.append((self.now + self.start_up_seconds, wanted - self.target.replicas))
        ready = min(self.target.ready_replicas, wanted)
        self.target = replace(self.target, replicas=wanted, ready_replicas=ready)
