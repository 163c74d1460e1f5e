"""A private Docker engine that is removed completely on exit."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from harness.kind.engine import Engine
from harness.kind.stages import say, stage
from harness.part import Startable
from harness.process import Process, wait_until
from harness.tools import cache_directory
from harness.workspace import janitor

# Each cache directory has its own engine, so that a run with a cold cache does not disturb other runs.
_KEY = (
    f"-{hashlib.sha256(str(cache_directory()).encode()).hexdigest()[:5]}" if "AGENTSCALER_CACHE" in os.environ else ""
)
BRIDGE = f"agents{_KEY}0"  # at most 15 characters
CGROUP = f"agentscaler{_KEY}"
RUN = Path(f"/run/agentscaler{_KEY}")  # socket paths have a length limit
SOCKET = RUN / "docker.sock"
BOUNDED_RUNC = Path(__file__).with_name("bounded_runc.py")
START_SECONDS = 180.0

# Removes what a killed engine leaves behind: its bridge, its empty cgroups and its run directory.
_LEFTOVERS = f"""
for attempt in $(seq 100); do
  ip link delete {BRIDGE} 2>/dev/null
  find /sys/fs/cgroup -depth -type d \\( -path '*/{CGROUP}' -o -path '*/{CGROUP}/*' \\) -exec rmdir {{}} + 2>/dev/null
  rm -rf -- {RUN} 2>/dev/null && [ -z "$(find /sys/fs/cgroup -type d -name {CGROUP} 2>/dev/null)" ] && exit 0
  sleep 0.3
done
"""


class OwnEngine(Engine, Startable):
    """A context manager that runs a private engine, or reuses one that another process has started.

    The engine runs in PID and mount namespaces, so the kernel kills every container and removes every mount when it
    exits. It does not change iptables or IP forwarding, and builds use the host's network. Its images are kept in the
    cache directory.
    """

    owned = True
    network_options = ("--opt", f"com.docker.network.bridge.name={BRIDGE}")

    def __init__(self) -> None:
        super().__init__({"DOCKER_HOST": f"unix://{SOCKET}"})
        self._daemon: Process | None = None
        self._janitor: subprocess.Popen[bytes] | None = None
        self._lock: int | None = None

    def start(self) -> None:
        """Start the engine, unless it is reachable.

        Raises:
            RuntimeError: It cannot be started. The message says what is missing.
        """
        if self.is_reachable():
            say(f"engine: using the private dockerd of another process ({SOCKET})")
            return
        missing = [tool for tool in ("docker", "dockerd", "runc", "unshare", "ip") if shutil.which(tool) is None]
        if missing or os.geteuid() != 0:
            raise RuntimeError(
                "Starting a private Docker engine requires root"
                + (f" and {', '.join(missing)} (Debian: apt-get install docker.io iproute2)." if missing else ".")
            )
        data = cache_directory() / "engine"
        data.mkdir(parents=True, exist_ok=True)
        self._lock = os.open(data.parent / "engine.lock", os.O_CREAT | os.O_RDWR | os.O_CLOEXEC)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("engine: waiting for another process to start or release it")
            wait_until(self._free_or_reachable, START_SECONDS, "the engine of another process")
            if self.is_reachable():
                return
        RUN.mkdir(parents=True, exist_ok=True)
        log = RUN / "dockerd.log"
        with stage("start the Docker engine"):
            self._janitor = janitor(_LEFTOVERS)
            configuration = RUN / "daemon.json"
            configuration.write_text(json.dumps(_configuration(data)))
            self._daemon = Process(
                [
                    *("unshare", "--pid", "--mount", "--mount-proc", "--fork", "--kill-child=SIGKILL"),
                    *("dockerd", "--config-file", configuration),
                ],
                log,
            )
            self._daemon.start()
            wait_until(self._started, START_SECONDS, "dockerd")
        say(f"engine: private dockerd at {SOCKET}, images in {data}")

    def stop(self) -> None:
        """Stop the engine and all its containers, if this process started it."""
        if self._daemon is not None:
            self._terminate(self._daemon)
            self._daemon.kill()
        if self._janitor is not None:
            self._janitor.communicate()
        if self._lock is not None:
            os.close(self._lock)
        self._daemon = self._janitor = self._lock = None

    @staticmethod
    def _terminate(daemon: Process) -> None:
        """Send SIGTERM to dockerd itself, because unshare does not forward it."""
        if not daemon.alive:
            return
        with suppress(OSError):  # it has just exited
            children = Path(f"/proc/{daemon.pid}/task/{daemon.pid}/children").read_text().split()
            for child in children:
                os.kill(int(child), signal.SIGTERM)
        try:
            wait_until(lambda: not daemon.alive, 20, "dockerd to exit")
        except TimeoutError as error:
            say(f"engine: {error}, killing it")

    def _started(self) -> bool:
        if self._daemon is not None:
            self._daemon.check()
        return self.is_reachable()

    def _free_or_reachable(self) -> bool:
        if self.is_reachable():
            return True
        try:
            fcntl.flock(self._lock or 0, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True


def _configuration(data: Path) -> dict[str, object]:
    return {
        "data-root": str(data),
        "exec-root": str(RUN / "exec"),
        "pidfile": str(RUN / "dockerd.pid"),
        "hosts": [f"unix://{SOCKET}"],
        "cgroup-parent": f"/{CGROUP}",
        "default-runtime": "bounded",
        "runtimes": {"bounded": {"path": str(BOUNDED_RUNC)}},
        # Leave the host's network unchanged. The only bridge is the cluster's, and nothing is routed out of it.
        "bridge": "none",
        "iptables": False,
        "ip6tables": False,
        "ip-forward": False,
    }
