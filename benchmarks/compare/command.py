"""Runs the command line as a process, and measures it."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import Final, NamedTuple

_MEASURED_COMMAND: Final = """
import atexit, pathlib, sys
status = pathlib.Path("/proc/self/status")
atexit.register(lambda: print(status.read_text().split("VmHWM:")[1].split()[0], file=sys.stderr))
from agentscaler_cli.commands import app
app()
"""
"""Runs the command line, and prints its peak memory in KiB. `ru_maxrss` would include that of this process."""


class Run(NamedTuple):
    """The output and the cost of a command."""

    output: str
    seconds: float
    cpu_seconds: float
    """Without those of the servers."""
    peak_mebibytes: float

    def __str__(self) -> str:
        return f"{self.seconds:.1f} s ({self.cpu_seconds:.1f} CPU-seconds), {self.peak_mebibytes:.0f} MiB"


def run(*arguments: str) -> Run:
    """Run a command.

    Raises:
        RuntimeError: It has ended with an error. Exit code 1 is a verdict.
    """
    argv = [sys.executable, "-c", _MEASURED_COMMAND, *arguments]
    before = os.times()
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    after = os.times()
    if not done.stdout or done.returncode > 1:
        raise RuntimeError(done.stderr)
    cpu_seconds = after.children_user + after.children_system - before.children_user - before.children_system
    return Run(done.stdout, after.elapsed - before.elapsed, cpu_seconds, int(done.stderr.split()[-1]) / 1024)
