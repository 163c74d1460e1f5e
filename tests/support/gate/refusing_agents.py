"""An event model of agents that refuse runs, and of their clients."""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from random import Random

from agentscaler_gate.inbound.refusals import Refusals

Policy = Callable[["World"], bool]
"""Returns whether the agent accepts a run now."""


@dataclass(frozen=True, slots=True)
class Report:
    """A change of the reported limit, and the refusals until then."""

    at: float
    runs: int | None
    refusals: int


class World:
    """One gate and its agent. Requests and responses take a few milliseconds, so they can overtake each other."""

    def __init__(self, seed: int, accepts: Policy, seconds: float, sigma: float = 0.5) -> None:
        self.random, self.accepts, self.seconds, self.sigma = Random(seed), accepts, seconds, sigma
        self.now, self.running, self.refused = 0.0, 0, 0
        self.refusal_seconds = self.cleanup_seconds = 0.0
        self.refusals = Refusals(lambda: self.now)
        self.reports: list[Report] = []
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.now + seconds, next(self._order), action))

    def run(self, seconds: float, *, until_known: bool = False) -> None:
        end = self.now + seconds
        while self._events and self._events[0][0] <= end:
            self.now, _, action = heapq.heappop(self._events)
            action()
            if until_known and self.reports:
                return
        self.now = end

    def send(self, done: Callable[[bool], None] = lambda _: None, seconds: float = 0.0, *, free: bool = False) -> None:
        """Send a run. A `free` one is always served, and does not count toward the agent's limit."""
        ticket = self.refusals.start()
        seconds = (seconds or self.seconds) * self.random.lognormvariate(-(self.sigma**2) / 2, self.sigma)

        def respond(*, refused: bool) -> None:
            self.refusals.finish(ticket, refused)
            self.refused += refused
            if (runs := self.refusals.accepted_concurrency) != (self.reports[-1].runs if self.reports else None):
                self.reports.append(Report(self.now, runs, self.refused))
            done(refused)

        def release() -> None:
            self.running -= 1

        def arrive() -> None:
            if not free and not self.accepts(self):
                self.after(self.refusal_seconds + self._delay(), lambda: respond(refused=True))
                return
            if not free:
                self.running += 1
                self.after(seconds + self.cleanup_seconds, release)
            self.after(seconds + self._delay(), lambda: respond(refused=False))

        self.after(self._delay(), arrive)

    def poisson(self, load: float, seconds: float = 0.0, *, free: bool = False) -> None:
        """Offer this mean number of concurrent runs, without retries."""

        def arrive() -> None:
            self.send(seconds=seconds, free=free)
            self.after(self.random.expovariate(load / (seconds or self.seconds)), arrive)

        self.after(0, arrive)

    def clients(self, number: int, retry_seconds: float) -> None:
        """Add clients that each send one run after another."""

        def again(refused: bool) -> None:
            self.after(self.random.uniform(0.5, 1.5) * retry_seconds * refused, lambda: self.send(again))

        for _ in range(number):
            self.send(again)

    def bursts(self, size: int, every_seconds: float) -> None:
        for _ in range(size):
            self.send()
        self.after(every_seconds, lambda: self.bursts(size, every_seconds))

    def _delay(self) -> float:
        return self.random.uniform(0.0005, 0.005)


def pool(size: int, races: float = 0.0) -> Policy:
    """For the share `races` of the runs, the agent miscounts by one."""
    return lambda w: w.running < size + (w.random.choice((-1, 1)) if w.random.random() < races else 0)


def quota(refused_share: float) -> Policy:
    return lambda w: w.random.random() >= refused_share


def token_bucket(per_second: float, size: float) -> Policy:
    full_at = 0.0

    def accepts(w: World) -> bool:
        nonlocal full_at
        if full_at - w.now > (size - 1) / per_second:
            return False
        full_at = max(full_at, w.now) + 1 / per_second
        return True

    return accepts


def fixed_window(runs: int, seconds: float) -> Policy:
    used: dict[int, int] = {}

    def accepts(w: World) -> bool:
        window = math.floor(w.now / seconds)
        used[window] = used.get(window, 0) + 1
        return used[window] <= runs

    return accepts
