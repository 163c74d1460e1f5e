"""Starts `python -m agentscaler`, or a `-c` program, as a fork of a process that has already imported Agentscaler.

The tests start about 300 gates and operators, which would spend most of their CPU time on imports. A test of startup,
of imports or of absolute memory use needs a plain `Process`.
"""

from __future__ import annotations

import ctypes
import multiprocessing
import multiprocessing.connection
import os
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import cast

import agentscaler
from harness.process import Process
from tests.support import ROOT

PR_SET_PDEATHSIG = 1

_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload(["tests.support.preloaded"])
_lock = threading.RLock()
"""A child's exit code can be read only once, and starting a child reads those of all others."""


class ForkedProcess(Process):
    """A `Process` that is forked if its command is `python -m agentscaler` or `python -c`."""

    def _spawn(self) -> subprocess.Popen[bytes]:
        match self.argv:
            case [sys.executable, "-m", "agentscaler", *arguments]:
                program = "from agentscaler.__main__ import main; main()"
            case [sys.executable, "-c", program, *arguments]:
                pass
            case _:
                return super()._spawn()
        self.log.parent.mkdir(parents=True, exist_ok=True)
        child = _Child(program, arguments, self.log, {**os.environ, **self.env}, self.cwd or Path.cwd())
        return cast("subprocess.Popen[bytes]", child)


class _Child:
    """The part of `subprocess.Popen` that `Process` uses."""

    def __init__(self, *arguments: object) -> None:
        self._process = _context.Process(target=_run, args=arguments, daemon=True)
        with _lock:
            self._process.start()
        self.pid = cast("int", self._process.pid)

    def poll(self) -> int | None:
        with _lock:
            return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int | None:
        if self.poll() is None and not multiprocessing.connection.wait([self._process.sentinel], timeout):
            raise subprocess.TimeoutExpired("agentscaler", timeout or 0.0)
        return self.poll()

    def send_signal(self, number: int) -> None:
        with suppress(ProcessLookupError):  # the fork server has reaped it, but not reported that yet
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def end_with_parent() -> None:
    """Make the kernel kill this process when its parent exits, even if this process is paused."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def _run(program: str, arguments: list[str], log: Path, environment: dict[str, str], directory: Path) -> None:
    end_with_parent()
    os.setsid()
    with log.open("ab") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    assert Path(agentscaler.__file__).is_relative_to(ROOT), "This is another checkout's code. Set PYTHONPATH."
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = ["agentscaler", *arguments]
    exec(program, {"__name__": "__main__"})
