"""The Go client library passes its tests and stays small, and all Go code is formatted."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from harness import tools
from tests.support import ROOT

pytestmark = pytest.mark.sends_requests

LIBRARY = ROOT / "clients/go"


def run(module: Path, *command: str) -> str:
    env = {**os.environ, **tools.go_environment(), "GOFLAGS": "-mod=readonly"}
    done = subprocess.run(command, cwd=module, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.full
def test_the_library_is_vetted_and_passes_its_own_tests() -> None:
    run(LIBRARY, tools.go(), "vet", "./...")
    run(LIBRARY, tools.go(), "test", "-count=1", "./...")


@pytest.mark.full
def test_go_code_is_formatted() -> None:
    gofmt = Path(run(ROOT, tools.go(), "env", "GOROOT").strip()) / "bin" / "gofmt"
    assert run(ROOT, str(gofmt), "-l", "clients", "e2e", "harness", "benchmarks") == ""


def test_the_library_that_users_copy_stays_small() -> None:
    lines = [line for name in ("settings.go", "watcher.go") for line in (LIBRARY / name).read_text().splitlines()]
    assert len([line for line in lines if line.strip() and not line.strip().startswith("//")]) <= 200
