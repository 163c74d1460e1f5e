"""Child processes that never outlive their parent, free ports, and polling."""

from __future__ import annotations

import logging
import os
import random
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING, Literal, TypeVar

import requests

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

T = TypeVar("T")

POLL_SECONDS = 0.05
BACKOFF_FACTOR, MAX_POLL_SECONDS = 1.2, 0.25
"""The backoff factor between polls, and the maximum interval."""
WAIT_TIMEOUT_SECONDS = 90.0
"""Timeout for things that take seconds on an idle machine. Only a failing test waits this long."""
START_SECONDS = 60.0
"""Timeout for a process to start serving on a busy machine."""
REQUEST_SECONDS = 30.0
"""Timeout for one request to a harness component, which may be busy or swapped out."""
_PROBE_SECONDS = 5.0
# Below the kernel's ephemeral range, so that no outgoing connection takes the port of a stopped server.
PORTS = range(12_000, 32_000)

# Runs in the child before the program. It requests SIGKILL on the parent's death, and exits if the parent has died
# already. A shim is used because preexec_fn is not safe in a process with threads. Linux can schedule each session as
# a group, which does not inherit the nice value.
_SHIM = """
import ctypes, os, signal, sys
ctypes.CDLL(None).prctl(1, signal.SIGKILL)
if os.getppid() != int(sys.argv[1]):
    os._exit(1)
if os.nice(0) > 0:
    try:
        os.write(os.open("/proc/self/autogroup", os.O_WRONLY), b"%d" % os.nice(0))
    except OSError:
        pass
signal.pthread_sigmask(signal.SIG_SETMASK, ())
os.execvp(sys.argv[2], sys.argv[2:])
"""

# The kernel sends the death signal when the forking *thread* exits, so one permanent thread forks all children.
_spawner = ThreadPoolExecutor(max_workers=1, thread_name_prefix="spawner")
# A private generator, because a property test that seeds the global one would give two processes the same ports.
_random = random.SystemRandom()


class Process:
    """A program that runs in its own session and writes its output to a log file.

    It can be stopped or killed, and restarted with the same arguments. The kernel kills it when the Python process that
    started it exits, even by SIGKILL.

    Args:
        argv: Program and arguments. The program is looked up on PATH.
        log: File to which standard output and standard error are appended.
        env: Variables to add to the current environment.
        cwd: Working directory.
    """

    def __init__(
        self,
        argv: Sequence[str | Path],
        log: Path,
        *,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> None:
        self.argv = [str(argument) for argument in argv]
        self.log = log
        self.env = dict(env or {})
        self.cwd = cwd
        self._popen: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The PID of the last start. Raises RuntimeError if the process was never started."""
        if self._popen is None:
            raise RuntimeError(f"{self.argv[0]} was not started")
        return self._popen.pid

    @property
    def alive(self) -> bool:
        """Whether the process is running."""
        return self._popen is not None and self._popen.poll() is None

    @property
    def returncode(self) -> int | None:
        """The last exit code, negative for a signal. None while the process runs or before its first start."""
        return None if self._popen is None else self._popen.poll()

    def start(self) -> None:
        """Start the program, unless it is running."""
        if not self.alive:
            self._popen = _spawner.submit(self._spawn).result()

    def _spawn(self) -> subprocess.Popen[bytes]:
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as log:
            return subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _SHIM, str(os.getpid()), *self.argv],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=self.cwd,
                env={**os.environ, **self.env},
                start_new_session=True,  # only the parent gets Ctrl-C, and stops its children in order
            )

    def stop(self, timeout: float = 10.0) -> None:
        """Send SIGTERM, then SIGKILL after ``timeout`` seconds, and wait for the exit."""
        if self._popen is None:
            return
        if self.alive:
            self._popen.terminate()
        try:
            self._popen.wait(timeout)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        """Send SIGKILL and wait for the exit."""
        if self._popen is not None:
            if self.alive:
                self._popen.kill()
            self._popen.wait()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal, such as SIGSTOP, if the process is running."""
        if self._popen is not None and self.alive:
            self._popen.send_signal(number)

    def check(self) -> None:
        """Raise RuntimeError with the end of the log if the process is not running."""
        if not self.alive:
            raise RuntimeError(f"{self.argv[0]} exited with code {self.returncode}:\n{self.tail()}")

    def wait_for(self, condition: Callable[[], object], timeout_seconds: float, what: str) -> None:
        """Wait until a condition is true. A request without a response counts as false.

        Args:
            condition: Queries the process, directly or indirectly.
            timeout_seconds: How long to wait.
            what: Description of the condition, for the error message.

        Raises:
            RuntimeError: The process exited. The message contains the end of its log.
            TimeoutError: The timeout expired. A note contains the end of the log.
        """

        unanswered = ""

        def holds() -> bool:
            nonlocal unanswered
            self.check()
            try:
                return bool(condition())
            except requests.RequestException as error:
                unanswered = f"The last request that failed: {error}\n"
                return False

        try:
            wait_until(holds, timeout_seconds, what)
        except TimeoutError as error:
            error.add_note(unanswered + self.tail())
            raise

    def start_serving(self, url: str, what: str, timeout_seconds: float = START_SECONDS) -> None:
        """Start the program and wait until a GET of the URL succeeds. Raises the same errors as `wait_for`."""
        self.start()
        self.wait_for(lambda: serves(url), timeout_seconds, what)

    def tail(self, lines: int = 20) -> str:
        """Return the last lines of the log."""
        try:
            return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])
        except FileNotFoundError:
            return ""


def free_port() -> int:
    """Return an unused TCP port on 127.0.0.1, and reserve it among all callers until this process exits."""
    for _ in range(1000):
        port = _random.choice(PORTS)
        # The kernel grants an abstract socket name only once, and releases it when the process exits.
        claim = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            try:
                claim.bind(f"\0agentscaler-port-{port}")
                probe.bind(("127.0.0.1", port))
            except OSError:
                claim.close()
                continue
        claim.detach()
        return port
    raise RuntimeError("no free port on 127.0.0.1")


def serves(url: str) -> bool:
    """Return whether a GET of the URL succeeds.

    Raises:
        requests.RequestException: There was no response.
    """
    with requests.Session() as http:
        http.trust_env = False  # no proxy for 127.0.0.1
        return http.get(url, timeout=_PROBE_SECONDS).ok


@contextmanager
def tolerated(*kinds: type[Exception]) -> Iterator[None]:
    """Continue after these errors, in a loop that tries again. Log each one once, because it may explain a timeout."""
    try:
        yield
    except kinds as error:
        _log_once(f"{type(error).__name__}: {error}")


@cache
def _log_once(error: str) -> None:
    logging.getLogger(__name__).warning("Trying again after %s", error)


def wait_until(
    condition: Callable[[], T | Literal[False] | None],
    timeout_seconds: float,
    what: str,
    *,
    every_seconds: float = POLL_SECONDS,
) -> T:
    """Poll until a condition is true, and return its value.

    Args:
        condition: Returns a false value until the wait is over.
        timeout_seconds: How long to poll. The condition is called at least once.
        what: Description of the condition, for the error message.
        every_seconds: The first poll interval. Later intervals grow.

    Raises:
        TimeoutError: The timeout expired.
    """
    deadline, pause = time.monotonic() + timeout_seconds, every_seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() >= deadline:
            raise TimeoutError(f"Timed out after {timeout_seconds:g} s waiting for {what}")
        time.sleep(pause)
        pause = max(every_seconds, min(BACKOFF_FACTOR * pause, MAX_POLL_SECONDS))
