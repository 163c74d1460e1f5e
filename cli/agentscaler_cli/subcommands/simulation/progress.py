"""What `simulate` and `backtest` report on standard error while they run."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn, TimeRemainingColumn

from agentscaler_cli.simulate.engine.execution import Execution, choose

LINE_INTERVAL_SECONDS: Final = 10.0
"""Seconds between two progress lines. A short command prints none, and an hour still gives a readable log."""


def chooses_interpreter(requests: int) -> bool:
    """Return whether Python should interpret the kernel. Tell the user if it must be compiled first.

    Args:
        requests: The requests of all simulations of the command.
    """
    execution = choose(requests)
    if execution is Execution.COMPILE:
        print(
            f"Compiling the simulator's kernel, because this command simulates about {requests:,} requests. "
            "That takes about a minute. Later commands reuse the result.",
            file=sys.stderr,
        )
    return execution is Execution.INTERPRET


class Bar:
    """The progress of a command, in steps."""

    def __init__(self, progress: Progress, total: int) -> None:
        self._progress = progress
        self._task = progress.add_task("starting", total=total)
        self._done = 0

    def describe(self, what: str) -> None:
        """Show what is in progress."""
        self._progress.update(self._task, description=what)

    def advance(self) -> None:
        """Mark one step as done."""
        self._done += 1
        self.advance_partly(0.0)

    def advance_partly(self, share: float) -> None:
        """Mark this share of the current step as done."""
        self._progress.update(self._task, completed=self._done + share)

    def line(self) -> str:
        """Return the progress as one line of a log."""
        (task,) = self._progress.tasks
        return f"{int(task.percentage)} % done after {task.elapsed:.0f} s ({task.description})"


@contextmanager
def bar(total: int) -> Iterator[Bar]:
    """Show the progress of `total` steps until the block ends: as a bar on a terminal, and otherwise as lines."""
    columns = (
        TextColumn("{task.description}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        TextColumn("left"),
        TimeRemainingColumn(),
    )
    screen = Console(stderr=True)
    progress = Progress(*columns, console=screen, transient=True)
    shown = Bar(progress, total)
    with progress if screen.is_terminal else _printing_lines(shown):
        yield shown


@contextmanager
def _printing_lines(shown: Bar) -> Iterator[None]:
    """Print the progress at intervals. A thread does that, because a compilation blocks the caller."""
    ended = threading.Event()

    def print_lines() -> None:
        while not ended.wait(LINE_INTERVAL_SECONDS):
            print(shown.line(), file=sys.stderr)

    printer = threading.Thread(target=print_lines, name="progress")
    printer.start()
    try:
        yield
    finally:
        ended.set()
        printer.join()
