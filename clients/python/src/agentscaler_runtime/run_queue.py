"""The order in which waiting runs get a worker. No I/O."""

# ruff: noqa: ARG002 (the arguments are for subclasses)

import asyncio
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass
from itertools import takewhile
from typing import Final, NamedTuple

from agentscaler_runtime.quick_lane import Timed


class Admission(NamedTuple):
    """How a run enters the queue of a proxy that shares its queue with other pods.

    Attributes:
        waited_seconds: How long the run has already waited, here or in another pod.
        movable: Whether `WorkerLimiter.hand_over` may take the run out of the queue.
        reserved: Whether the run brings a worker from `WorkerLimiter.reserve`.
        returning: Whether the run comes back from a failed handover. It regains its place, even in a full queue.
        on_hand_over: Called with the destination at the moment of a handover. A task that is canceled just then never
            sees `HandedOverError`.
        route: What `WorkerLimiter.must_wait` knows the run by.
        client: The client that has sent the run, for a fair queue. Empty if that is unknown.
        context: What the proxy knows about the run. The queue does not read it.
        timed: Set if the request may pass the runs, provided that it is quick.
        is_counted: Whether its arrival has been counted already, here or in another pod.
    """

    waited_seconds: float = 0.0
    movable: bool = False
    reserved: bool = False
    returning: bool = False
    on_hand_over: Callable[[object], None] | None = None
    route: str = ""
    client: str = ""
    context: object = None
    timed: Timed | None = None
    is_counted: bool = False

    def of_run(self, route: str, client: str, context: object, timed: Timed | None = None) -> "Admission":
        """Return this admission with what the proxy knows about one run."""
        return self._replace(route=route, client=client, context=context, timed=timed)


ORDINARY: Final = Admission()


@dataclass(frozen=True, eq=False, slots=True)
class Waiter:
    """A run in the queue. `turn` is resolved when it leaves."""

    arrived_at: float
    turn: asyncio.Future[None]
    admission: Admission = ORDINARY

    @property
    def waiting_since(self) -> float:
        """When it began to wait, here or in another pod."""
        return self.arrived_at - (0.0 if self.admission.returning else self.admission.waited_seconds)

    @property
    def is_run(self) -> bool:
        """Whether it is still waiting for a worker, and not for a place in the quick lane."""
        timed = self.admission.timed
        return not self.turn.done() and (timed is None or not timed.expects_place)


class RunQueue:
    """The waiting runs, in order of arrival. A subclass can tell clients apart."""

    def __init__(self) -> None:
        self._waiters: dict[Waiter, None] = {}  # an ordered set

    def __len__(self) -> int:
        return len(self._waiters)

    def __iter__(self) -> Iterator[Waiter]:
        return iter(self._waiters)

    def add(self, waiter: Waiter) -> None:
        """Add a run. One that returns from a failed handover regains its place."""
        self._waiters[waiter] = None
        if waiter.admission.returning:
            self._waiters = dict.fromkeys(sorted(self._waiters, key=lambda each: each.arrived_at))

    def remove(self, waiter: Waiter) -> None:
        """Remove a run, if it is still here."""
        self._waiters.pop(waiter, None)

    def next(self, must_wait: Callable[[str], bool], *, is_last: bool) -> Waiter | None:
        """Return the run that gets a free worker.

        Args:
            must_wait: Returns whether the runs of a route must wait.
            is_last: Whether no other worker is free.
        """
        return first_startable(self._waiters, must_wait) if self._waiters else None

    def next_movable(self, client: str | None = None, *, without: Container[str] = ()) -> Waiter | None:
        """Return the run that gets a worker of another pod, which may be for one client, or not for some."""
        return first_movable(self._waiters)

    def precedes(self, first: Waiter, second: Waiter) -> bool:
        """Return whether one run is due before another. It need not wait any more."""
        return first.arrived_at <= second.arrived_at

    def arrived_until(self, moment: float) -> list[Waiter]:
        """Return the runs that arrived at or before a moment."""
        return list(takewhile(lambda each: each.arrived_at <= moment, self._waiters))

    @property
    def keeps_spare(self) -> bool:
        """Whether some runs cannot get the last worker."""
        return False

    def has_batch(self, client: str) -> bool:
        """Return whether so many runs of a client wait here that other clients may pass them."""
        return False

    def note_batch(self, client: str) -> None:
        """Record that a client has a batch in another pod."""

    def asks(self, client: str, *, is_last: bool) -> bool:
        """Note that a client asks for a worker, and return whether it may take one that no waiting run can use."""
        return True

    def displaced_by(self, client: str) -> Waiter | None:
        """Return the run that must leave the full queue for a new run, or None if the new run is rejected."""
        return None

    def count(self, client: str, change: int) -> None:
        """Record that a run of a client has started (1) or ended (-1)."""


def first_startable(waiters: Iterable[Waiter], must_wait: Callable[[str], bool]) -> Waiter | None:
    """Return the first run whose route does not have to wait."""
    waiting: set[str] = set()
    for each in waiters:
        if each.admission.route not in waiting and not must_wait(each.admission.route):
            return each
        waiting.add(each.admission.route)
    return None


def first_movable(waiters: Iterable[Waiter]) -> Waiter | None:
    """Return the first run that may be handed over."""
    return next((each for each in waiters if each.admission.movable and each.is_run), None)
