"""The Rust client library: its tests, its size and the toolchain that it needs."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from harness import rust, tools
from tests.support import ROOT

pytestmark = pytest.mark.sends_requests

LIBRARY = ROOT / "clients/rust"
AGENT = ROOT / "e2e/agents/rust"
CHECKED_CLIPPY = 95
"""The minor version of the newest clippy that the library is known to pass. Each release adds lints."""


def cargo(home: Path, *command: str) -> str:
    assert not (lacking := rust.lacking()), lacking
    env = {**os.environ, **rust.environment(tools.cache_directory())}
    done = subprocess.run([rust.cargo(), *command], cwd=home, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def lint_level(clippy_version: str) -> tuple[str, str]:
    """Return the options of clippy. A newer one only warns, so that an update of a runner fails no build."""
    minor = re.search(r"clippy 0\.1\.(\d+)", clippy_version)
    assert minor is not None, clippy_version
    return ("--deny", "warnings") if int(minor[1]) <= CHECKED_CLIPPY else ("--cap-lints", "warn")


@pytest.mark.full
def test_library_passes_clippy_and_its_tests() -> None:
    sources = rust.sources(
        ROOT, ("clients/rust", "clients/testdata", "docs/tuning.schema.json"), tools.cache_directory()
    )
    level = lint_level(cargo(LIBRARY, "clippy", "--version"))
    cargo(sources / "clients/rust", "clippy", "--release", "--locked", "--all-targets", "--", *level)
    cargo(sources / "clients/rust", "test", "--release", "--locked")


@pytest.mark.parametrize("crate", [LIBRARY, AGENT], ids=["library", "agent"])
@pytest.mark.full
def test_crate_is_formatted_and_declares_its_rust_version(crate: Path) -> None:
    cargo(crate, "fmt", "--check")
    assert f'rust-version = "{".".join(map(str, rust.OLDEST))}"' in (crate / "Cargo.toml").read_text()


@pytest.mark.parametrize(("recorder", "most"), [(False, 200), (True, 140)], ids=["settings", "cohorts"])
def test_the_library_that_users_copy_stays_small(recorder: bool, most: int) -> None:
    paths = [path for path in LIBRARY.glob("src/**/*.rs") if (path.name == "cohorts.rs") is recorder]
    lines = [line.strip() for path in paths for line in path.read_text().splitlines()]
    assert most / 2 < len([line for line in lines if line and not line.startswith("//")]) <= most


def test_missing_or_old_rust_error_says_what_to_install(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(RuntimeError, match="apt-get install cargo-web"):
        rust.cargo()
    old = tmp_path / "cargo"
    old.write_text("#!/bin/sh\necho cargo 1.63.0\n")
    old.chmod(0o755)
    with pytest.raises(RuntimeError, match=r"cargo 1\.63\.0 is older than 1\.85"):
        rust.cargo()
