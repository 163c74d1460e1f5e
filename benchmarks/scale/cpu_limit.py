"""Limit the CPU time of a process as a container's CPU limit does, but without root."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.scale.gauges import cpu_seconds
from harness.process import Process

SLICE_SECONDS = 0.01
"""The time between two checks. `/proc` counts CPU time in steps of this length."""
PERIOD_SECONDS = 0.1
"""Unused CPU time expires after this long, as in the kernel's scheduler."""


@contextmanager
def limited(process: Process, cores: float) -> Iterator[None]:
    """Stop a process whenever it has used more than its share of the time, until it has paid that back."""
    done = threading.Event()

    def throttle() -> None:
        credit, at, used = 0.0, time.monotonic(), cpu_seconds(process)
        while not done.wait(SLICE_SECONDS) and process.alive:
            now, total = time.monotonic(), cpu_seconds(process)
            credit = min(credit + cores * (now - at) - (total - used), cores * PERIOD_SECONDS)
            at, used = now, total
            if credit < 0:
                process.signal(signal.SIGSTOP)
                done.wait(-credit / cores)
                process.signal(signal.SIGCONT)

    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
