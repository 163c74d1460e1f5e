"""Runs the command `agentscaler gate` as a task of the test's event loop, so that it follows a virtual clock.

A test of a crash, of a paused gate, of memory use or of the sockets of a process needs the real clock and a process.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from contextvars import ContextVar
from pathlib import Path
from unittest.mock import DEFAULT, patch

from agentscaler_gate import command

_current: ContextVar[GateTask | None] = ContextVar("gate", default=None)
"""The gate to which a task or a callback belongs. Those that it starts inherit the value."""


class _CanceledOnce(asyncio.Task):
    """A task that ignores further cancellations. The one at the end of a test would interrupt its cleanup."""

    def cancel(self, msg=None) -> bool:
        return not self.cancelling() and super().cancel(msg)


class GateTask:
    """The part of `harness.process.Process` that needs no process."""

    def __init__(
        self, argv: Sequence[str], log: Path, *, env: Mapping[str, str] | None = None, cwd: Path | None = None
    ) -> None:
        self.argv = list(argv)
        self.log = log
        self.env = dict(env or {})
        self.cwd = cwd
        self.returncode: int | None = None
        self._task: asyncio.Task[None] | None = None
        self._signal_handlers: dict[signal.Signals, Callable[[], None]] = {}

    @property
    def alive(self) -> bool:
        return self._task is not None and self.returncode is None

    def start(self) -> None:
        assert self._task is None, "Only a process can be restarted."
        self.log.touch()
        asyncio.get_running_loop().add_signal_handler = _add_signal_handler
        self._task = _CanceledOnce(self._run())

    def signal(self, number: signal.Signals) -> None:
        """Deliver a signal for which the gate has a handler."""
        if self.alive:
            self._signal_handlers[number]()

    def kill(self) -> None:
        """End the gate at the end of a test. Unlike a killed process, it still closes its parts in order."""
        if self._task is not None and self.alive:
            self.returncode = -signal.SIGKILL
            self._task.cancel()

    stop = kill

    def tail(self, lines: int = 20) -> str:
        return "\n".join(self.log.read_text().splitlines()[-lines:])

    async def _run(self) -> None:
        _current.set(self)
        with self._logging():
            try:
                await self._parse_command()
            except Exception:
                logging.getLogger(__name__).exception("The gate has crashed.")
                self.returncode = 1
            else:
                self.returncode = 0

    def _parse_command(self) -> Coroutine[None, None, None]:
        """Return what the command would pass to `asyncio.run`, without changing the settings of this process."""
        with (
            patch.dict(os.environ, self.env),
            patch.multiple(command, gc=DEFAULT, logging=DEFAULT),
            patch("asyncio.run") as run,
        ):
            command.gate(self.argv[self.argv.index("gate") + 1 :])
        return run.call_args.args[0]

    @contextmanager
    def _logging(self) -> Iterator[None]:
        with closing(logging.FileHandler(self.log)) as handler:
            handler.addFilter(lambda _: _current.get() is self and self.alive)
            logging.getLogger().addHandler(handler)
            try:
                yield
            finally:
                logging.getLogger().removeHandler(handler)


def _add_signal_handler(number: signal.Signals, handler: Callable[[], None]) -> None:
    gate = _current.get()
    assert gate is not None
    gate._signal_handlers[number] = handler
