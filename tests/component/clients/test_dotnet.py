"""The C# client library on .NET 8: its tests, its package and its size."""

from __future__ import annotations

import re
import subprocess
import zipfile

import pytest

from harness import dotnet

pytestmark = [pytest.mark.xdist_group("agents"), pytest.mark.sends_requests]


@pytest.mark.full
def test_the_library_passes_its_own_tests() -> None:
    command = [dotnet.ensure_sdk(), dotnet.ensure_tests()]
    done = subprocess.run(command, cwd=dotnet.LIBRARY, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    assert len(re.findall(r"(?m)^passed ", done.stdout)) >= 20, done.stdout


@pytest.mark.parametrize(("recorder", "most"), [(False, 200), (True, 80)], ids=["settings", "cohorts"])
def test_the_library_that_users_copy_stays_small(recorder: bool, most: int) -> None:
    files = [file for file in dotnet.LIBRARY.glob("*.cs") if (file.name == "Cohorts.cs") is recorder]
    lines = [line.strip() for file in files for line in file.read_text().splitlines()]
    code = [line for line in lines if line.strip("{}();") and not line.startswith(("//", "using ", "#nullable "))]
    assert most / 2 < len(code) <= most


@pytest.mark.full
def test_the_package_has_the_library_its_documentation_and_no_dependency() -> None:
    with zipfile.ZipFile(dotnet.ensure_package()) as package:
        files = set(package.namelist())
        manifest = package.read("Agentscaler.Tuning.nuspec").decode()
    assert files >= {"lib/netstandard2.0/Agentscaler.Tuning.dll", "lib/netstandard2.0/Agentscaler.Tuning.xml"}
    assert "README.md" in files
    assert re.search("<description>.*Agentscaler operator.*</description>", manifest)
    assert "<dependency " not in manifest
