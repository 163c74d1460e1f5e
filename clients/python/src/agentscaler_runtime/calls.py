"""The concurrency limit and the queue for calls to model providers."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from agentscaler_runtime.circuit import Circuit
from agentscaler_runtime.errors import CircuitOpenError

_CHECK_SECONDS = 0.25


@dataclass(eq=False)
class _Waiter:
    circuit: Circuit
    turn: asyncio.Future[int | None]
    bypasses: bool = False


class Calls:
    """Admits the provider calls of a process when their circuit allows it and fewer than `limit` are in progress.

    Calls start in order of arrival, but a call whose circuit is open does not block calls on other circuits.

    This class is not thread-safe. Use it from one event loop.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._running = 0
        self._waiters: dict[_Waiter, None] = {}  # an ordered set
        self._alarm: asyncio.TimerHandle | None = None

    async def begin(self, circuit: Circuit, hold_seconds: float, *, may_bypass: Callable[[], bool]) -> int | None:
        """Wait until a call may start. The caller must call `end` afterwards.

        Args:
            circuit: The call's circuit.
            hold_seconds: Maximum wait for an open circuit. The wait for the concurrency limit has no timeout.
            may_bypass: Returns whether the call may now start even if its circuit rejects it.

        Returns:
            The epoch to pass to the circuit when the call ends, or None if the call bypasses the circuit.

        Raises:
            CircuitOpenError: The circuit stayed open for longer than `hold_seconds`.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + hold_seconds
        waiter = _Waiter(circuit, loop.create_future())
        self._waiters[waiter] = None
        try:
            self.pump()
            while not waiter.turn.done():
                left_seconds = deadline - loop.time()
                if not waiter.bypasses and may_bypass():
                    waiter.bypasses = True
                    self.pump()
                elif not waiter.bypasses and left_seconds <= 0:
                    circuit.check()
                if not waiter.turn.done():
                    timeout = left_seconds if 0 < left_seconds < _CHECK_SECONDS else _CHECK_SECONDS
                    await asyncio.wait([waiter.turn], timeout=timeout)
            return waiter.turn.result()
        except BaseException:
            if waiter.turn.done():  # the call was admitted at the same moment
                if (epoch := waiter.turn.result()) is not None:
                    circuit.give_back(epoch)
                self.end()
            raise
        finally:
            self._waiters.pop(waiter, None)

    def occupy(self) -> None:
        """Take a slot at once, even above the limit. The caller must call `end` afterwards."""
        self._running += 1

    def end(self) -> None:
        """Release the slot of a finished call."""
        self._running -= 1
        self.pump()

    def resize(self, limit: int) -> None:
        """Change the concurrency limit. Calls in progress are not interrupted."""
        self._limit = limit
        self.pump()

    def pump(self) -> None:
        """Start as many waiting calls as their circuits and the limit allow."""
        if self._alarm is not None:
            self._alarm.cancel()
        retry_seconds = []
        for waiter in list(self._waiters):
            if self._running >= self._limit:
                return
            epoch = None
            try:
                epoch = waiter.circuit.take()
            except CircuitOpenError as refusal:
                if not waiter.bypasses:
                    retry_seconds.append(refusal.retry_after_seconds)
                    continue
            del self._waiters[waiter]
            self._running += 1
            waiter.turn.set_result(epoch)
        if retry_seconds:
            self._alarm = asyncio.get_running_loop().call_later(min(retry_seconds), self.pump)
