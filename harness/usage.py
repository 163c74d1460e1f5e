"""Runs a command under a cap on memory and CPU time, and reports what it has used. Linux only."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_LAUNCHER: Final = """
import os, resource, sys
memory, seconds, *argv = sys.argv[1:]
if not (pid := os.fork()):
    resource.setrlimit(resource.RLIMIT_DATA, (int(memory),) * 2)
    resource.setrlimit(resource.RLIMIT_CPU, (int(seconds),) * 2)
    os.execv(argv[0], argv)
_, status, used = os.wait4(pid, 0)
print("", file=sys.stderr)
print(os.waitstatus_to_exitcode(status), used.ru_utime + used.ru_stime, used.ru_maxrss, file=sys.stderr, end="")
"""
"""A small parent, because a child's peak memory starts at that of the process that forks it."""


@dataclass(frozen=True, slots=True)
class Usage:
    """The outcome and the cost of one command."""

    exit_code: int
    """Negative if a signal has ended the command, as it does at the cap on time."""
    cpu_seconds: float
    peak_mebibytes: float
    stderr: str


def run_capped(
    argv: Sequence[str | Path],
    *,
    mebibytes: int,
    cpu_seconds: int,
    stdin: Path | None = None,
    variables: Mapping[str, str] | None = None,
) -> Usage:
    """Run a program, given by its path, and discard its standard output."""
    launcher = [sys.executable, "-S", "-c", _LAUNCHER, str(mebibytes * 2**20), str(cpu_seconds)]
    # Each of numpy's threads reserves memory, so the cap would depend on the number of cores.
    environment = {**os.environ, "OPENBLAS_NUM_THREADS": "1", **(variables or {})}
    with (stdin or Path(os.devnull)).open("rb") as source:
        done = subprocess.run(
            [*launcher, *argv],
            stdin=source,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            env=environment,
            check=True,
        )
    stderr, _, figures = done.stderr.decode(errors="replace").rpartition("\n")
    code, seconds, kibibytes = figures.split()
    return Usage(int(code), float(seconds), int(kibibytes) / 1024, stderr)
