"""The C# client library on Mono: its tests and its size."""

from __future__ import annotations

import re
import subprocess

import pytest

from harness import dotnet

pytestmark = [pytest.mark.xdist_group("agents"), pytest.mark.sends_requests]


@pytest.mark.full
def test_the_library_passes_its_own_tests() -> None:
    program = dotnet.ensure_tests()
    done = subprocess.run(
        ["mono", "--debug", program], cwd=dotnet.LIBRARY, capture_output=True, text=True, check=False, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert len(re.findall(r"(?m)^passed ", done.stdout)) >= 20, done.stdout


@pytest.mark.parametrize(("recorder", "most"), [(False, 200), (True, 80)], ids=["settings", "cohorts"])
def test_the_library_that_users_copy_stays_small(recorder: bool, most: int) -> None:
    files = [file for file in dotnet.LIBRARY.glob("*.cs") if (file.name == "Cohorts.cs") is recorder]
    lines = [line.strip() for file in files for line in file.read_text().splitlines()]
    code = [line for line in lines if line.strip("{}();") and not line.startswith(("//", "using "))]
    assert most / 2 < len(code) <= most


def test_mono_packages_are_listed_consistently() -> None:
    for file in (".ci/run", "CONTRIBUTING.md", "clients/dotnet/README.md"):
        assert " ".join(dotnet.PACKAGES) in (dotnet.ROOT / file).read_text(), file
