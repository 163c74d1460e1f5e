"""The agentscaler wheel runs the gate on its own, and can be installed together with agentscaler-runtime."""

from __future__ import annotations

import subprocess
import sys
import sysconfig
import tomllib
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from harness.process import Process, free_port
from tests.support import ROOT

pytestmark = pytest.mark.slow

RUNTIME = ROOT / "clients/python"


def build(project: Path, directory: Path) -> Path:
    (wheel,) = WheelBuilder(str(project)).build(directory=str(directory), versions=["standard"])
    return Path(wheel)


def files_of(wheel: Path) -> set[str]:
    with zipfile.ZipFile(wheel) as archive:
        return set(archive.namelist())


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(ROOT, tmp_path_factory.mktemp("wheel"))


def install(wheel: Path, directory: Path) -> dict[str, str]:
    """Unpack the wheel, and return an environment in which `python -S` finds it and the dependencies.

    -S skips the .pth files, so the editable installs of this repository are not visible.
    """
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(directory)
    return {"PYTHONPATH": f"{directory}:{sysconfig.get_path('purelib')}"}


def test_the_wheel_alone_runs_the_gate(wheel: Path, tmp_path: Path) -> None:
    environment = install(wheel, tmp_path)
    agent, listen, admin = (f"127.0.0.1:{free_port()}" for _ in range(3))
    options = (f"--agent=http://{agent}", f"--listen={listen}", f"--admin={admin}", f"--settings-dir={tmp_path}")
    argv = [sys.executable, "-S", "-m", "agentscaler", "gate", *options]
    gate = Process(argv, tmp_path / "log", env=environment, cwd=tmp_path)
    try:
        gate.start_serving(f"http://{admin}/metrics", "the gate")
    finally:
        gate.kill()


def test_the_gate_ignores_an_installed_runtime_and_other_programs_use_it(wheel: Path, tmp_path: Path) -> None:
    environment = install(wheel, tmp_path)
    install(build(RUNTIME, tmp_path / "dist"), tmp_path)

    def runtime_after_importing(module: str) -> Path:
        argv = [sys.executable, "-S", "-c", f"import {module}, agentscaler_runtime as r; print(r.__path__[0])"]
        return Path(subprocess.check_output(argv, env=environment, cwd=tmp_path, text=True).strip())

    assert runtime_after_importing("agentscaler_gate") == tmp_path / "agentscaler_gate/_bundled/agentscaler_runtime"
    assert runtime_after_importing("agentscaler") == tmp_path / "agentscaler_runtime"


def test_the_two_wheels_share_no_file(wheel: Path, tmp_path: Path) -> None:
    runtime = files_of(build(RUNTIME, tmp_path))
    assert "agentscaler_runtime/__init__.py" in runtime
    assert files_of(wheel).isdisjoint(runtime)


def test_the_wheel_requires_the_dependencies_of_the_bundled_runtime() -> None:
    ours, runtime = (tomllib.loads((each / "pyproject.toml").read_text())["project"] for each in (ROOT, RUNTIME))
    assert set(runtime["dependencies"]) <= set(ours["dependencies"])
