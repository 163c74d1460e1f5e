"""Child processes that exit with their parent, port allocation, and waits."""

from __future__ import annotations

import signal
import socket
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from harness import tools
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until
from tests.support import ROOT

pytestmark = pytest.mark.xdist_group("servers")


ETCD = tools.preferred("etcd")


def family(pid: int) -> list[psutil.Process]:
    return psutil.Process(pid).children(recursive=True)


def guarded(children: list[psutil.Process]) -> list[Path]:
    """Return the directories that are removed with the parent. Each has a shell that waits for its exit."""
    return [Path(child.cmdline()[-1]) for child in children if child.name() == "sh"]


@pytest.mark.full
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_nothing_is_left_when_the_parent_ends(number: signal.Signals) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "harness", "up"], cwd=ROOT, stdout=subprocess.PIPE, text=True
    ) as parent:
        try:
            assert parent.stdout is not None
            directory = Path(parent.stdout.readline().partition("=")[2].strip()).parent
            children = family(parent.pid)
            names = {child.name() for child in children}
            assert {ETCD, "kube-apiserver", "kube-scheduler", tools.preferred("prometheus")} <= names
            assert any("harness.kubelet" in child.cmdline() for child in children)
            assert directory.exists()
            directories = guarded(children)
            assert directory in directories
            assert len(directories) == 2
            parent.send_signal(number)
            parent.wait(WAIT_TIMEOUT_SECONDS)
        finally:
            parent.kill()
    wait_until(
        lambda: not any(child.is_running() for child in children), WAIT_TIMEOUT_SECONDS, "the end of all children"
    )
    assert not any(path.exists() for path in directories)


def test_nothing_is_left_after_sigterm_during_startup() -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "harness", "up"], cwd=ROOT, stdout=subprocess.PIPE, text=True
    ) as parent:
        try:
            wait_until(
                lambda: ETCD in {child.name() for child in family(parent.pid)}, WAIT_TIMEOUT_SECONDS, "its first part"
            )
            children = family(parent.pid)
            directories = guarded(children)
            assert len(directories) == 1
            parent.send_signal(signal.SIGTERM)
            output, _ = parent.communicate(timeout=WAIT_TIMEOUT_SECONDS)
        finally:
            parent.kill()
    assert output == ""
    wait_until(
        lambda: not any(child.is_running() for child in children), WAIT_TIMEOUT_SECONDS, "the end of all children"
    )
    assert not directories[0].exists()


def test_a_child_dies_with_its_parent_whatever_thread_started_it(tmp_path: Path) -> None:
    script = """
import sys, threading, time
from pathlib import Path
from harness import tools
from harness.process import Process
child = Process(["sleep", "60"], Path(sys.argv[1]))
thread = threading.Thread(target=child.start)
thread.start()
thread.join()
time.sleep(0.3)  # long enough for a death signal that came with the thread's end
print(child.pid, child.alive, flush=True)
time.sleep(60)
"""
    with subprocess.Popen(
        [sys.executable, "-c", script, str(tmp_path / "log")], cwd=ROOT, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        pid, alive = parent.stdout.readline().split()
        parent.kill()
    assert alive == "True"
    wait_until(lambda: not psutil.pid_exists(int(pid)), WAIT_TIMEOUT_SECONDS, "the child's end")


def test_a_process_that_ignores_sigterm_is_killed(tmp_path: Path) -> None:
    process = Process(["sh", "-c", "trap '' TERM; echo up; while :; do sleep 0.1; done"], tmp_path / "log")
    process.start()
    wait_until(lambda: "up" in process.tail(), WAIT_TIMEOUT_SECONDS, "the trap")
    process.stop(timeout=0.5)
    assert not process.alive
    assert process.returncode == -signal.SIGKILL


def test_exited_process_reports_its_code_and_log(tmp_path: Path) -> None:
    process = Process(["sh", "-c", "echo out of luck; exit 3"], tmp_path / "log")
    process.start()
    wait_until(lambda: not process.alive, WAIT_TIMEOUT_SECONDS, "the end")
    with pytest.raises(RuntimeError, match=r"(?s)exited with code 3.*out of luck"):
        process.check()


def test_free_ports_differ_and_are_free() -> None:
    ports = [free_port() for _ in range(50)]
    assert len(set(ports)) == 50
    for port in ports:
        with socket.socket() as server:
            server.bind(("127.0.0.1", port))


def test_two_processes_never_get_the_same_port(monkeypatch: pytest.MonkeyPatch) -> None:
    few = range(11_900, 11_940)
    script = f"""
from harness import process
process.PORTS = {few}
print(*(process.free_port() for _ in range(20)), flush=True)
input()
"""
    with subprocess.Popen(
        [sys.executable, "-c", script], cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as other:
        assert other.stdout is not None
        taken = {int(port) for port in other.stdout.readline().split()}
        monkeypatch.setattr("harness.process.PORTS", few)
        ours = {free_port() for _ in range(10)}
        other.kill()
    assert len(taken) == 20
    assert not taken & ours


def test_process_that_exits_before_serving_reports_its_log(tmp_path: Path) -> None:
    process = Process(["sh", "-c", "echo out of luck; exit 3"], tmp_path / "log")
    with pytest.raises(RuntimeError, match=r"(?s)exited with code 3.*out of luck"):
        process.start_serving(f"http://127.0.0.1:{free_port()}", "luck")


def test_a_process_that_never_serves_shows_its_log(tmp_path: Path) -> None:
    process = Process(["sh", "-c", "echo still warming up; sleep 60"], tmp_path / "log")
    process.start()
    wait_until(process.tail, WAIT_TIMEOUT_SECONDS, "the log")
    with pytest.raises(TimeoutError, match="the warmth") as raised:
        process.start_serving(f"http://127.0.0.1:{free_port()}", "the warmth", 0.2)
    process.kill()
    cause, log = raised.value.__notes__[0].splitlines()
    assert "Connection refused" in cause
    assert log == "still warming up"


def test_timeout_names_the_awaited_condition() -> None:
    with pytest.raises(TimeoutError, match="a blue moon"):
        wait_until(lambda: None, 0.1, "a blue moon")
