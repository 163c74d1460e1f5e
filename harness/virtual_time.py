"""An event loop whose clock skips idle time, so that a result does not depend on the machine's speed."""

from __future__ import annotations

import asyncio
import selectors
import time


class _Skipper(selectors.EpollSelector):
    """Advances the clock to the next timer if no socket is ready."""

    def __init__(self, now: float, *, has_sockets: bool) -> None:
        super().__init__()
        self.now, self._has_sockets = now, has_sockets

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        assert self._has_sockets or timeout is not None, "every task waits for ever"
        ready = super().select(None if timeout is None else 0) if self._has_sockets else []
        if not ready and timeout:
            self.now += timeout
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """A loop that starts at the time `now`. If it has sockets, both ends of each must belong to it."""

    def __init__(self, now: float = 0.0, *, has_sockets: bool) -> None:
        self._skipper = _Skipper(now, has_sockets=has_sockets)
        super().__init__(self._skipper)

    def time(self) -> float:
        return self._skipper.now


def virtual_runner() -> asyncio.Runner:
    """Replace the clock of this process. Call this before importing the gate."""
    loop = VirtualLoop(1_000.0, has_sockets=True)
    time.monotonic = loop.time
    return asyncio.Runner(loop_factory=lambda: loop)
