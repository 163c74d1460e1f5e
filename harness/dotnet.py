"""C# projects, built once with the .NET 8 SDK and cached outside the work tree. No build needs NuGet."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from harness import builder, prebuilt
from harness.families import cache_directory

if TYPE_CHECKING:
    from collections.abc import Callable

ROOT = Path(__file__).parents[1]
LIBRARY = ROOT / "clients" / "dotnet"
PROPERTIES = Path(__file__).with_name("dotnet.props")
RUNTIME_DIRECTORIES = ("host", "shared")
"""The parts of an installation that run a program, beside the `dotnet` command."""
VARIABLES = {
    "DOTNET_CLI_TELEMETRY_OPTOUT": "1",
    "DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE": "1",
    "DOTNET_GENERATE_ASPNET_CERTIFICATE": "false",
    "DOTNET_NOLOGO": "1",
    "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1",
    "DOTNET_TieredPGO": "0",
}
"""With these, the SDK contacts no server, needs no ICU library, and does not profile its own short runs."""


def ensure_sdk() -> Path:
    """Return the `dotnet` command, downloading the pinned SDK if there is one for this machine.

    Raises:
        RuntimeError: The download failed, or no SDK is pinned or installed.
    """
    packages = prebuilt.packages("dotnet")
    if not packages:
        installed = shutil.which("dotnet")
        if installed is None:
            raise RuntimeError("C# needs the .NET 8 SDK. Install it, and put `dotnet` on your PATH.")
        return Path(installed).resolve()

    def install(directory: Path) -> None:
        builder.say(f"downloading {packages[0].name} {packages[0].version} from {packages[0].channel}")
        (directory / "shared").mkdir()
        with ThreadPoolExecutor() as downloads:
            list(downloads.map(partial(prebuilt.install, directory=directory), packages))

    return _cached("sdk", " ".join(package.sha256 for package in packages).encode(), install) / "dotnet"


def ensure_tests() -> Path:
    """Return the test program of the client library. It must run in the library's directory."""
    project = LIBRARY / "tests"
    return _cached("tests", _sources(LIBRARY, project), partial(_build, "build", project)) / "Tests.dll"


def ensure_package() -> Path:
    """Return the NuGet package of the client library."""
    content = _sources(LIBRARY) + (LIBRARY / "README.md").read_bytes()
    (package,) = _cached("package", content, partial(_build, "pack", LIBRARY)).glob("*.nupkg")
    return package


def ensure_with_runtime(project: Path) -> Path:
    """Return a directory with a project's program in `app`, and the runtime in `dotnet`."""

    def make(directory: Path) -> None:
        _build("build", project, directory / "app")
        command = ensure_sdk()
        for name in RUNTIME_DIRECTORIES:
            shutil.copytree(command.with_name(name), directory / "dotnet" / name)
        shutil.copy(command, directory / "dotnet")

    return _cached(project.name, _sources(project), make)


def _sources(*directories: Path) -> bytes:
    """Return everything on which the result of a build depends."""
    files = [file for directory in directories for file in sorted(directory.glob("*.cs*"))]
    contents = (file.name.encode() + b"\0" + file.read_bytes() for file in (PROPERTIES, *files))
    return b"\0".join((bytes(ensure_sdk()), *contents))


def _build(verb: str, project: Path, output: Path) -> None:
    """Run `dotnet build` or `dotnet pack` without writing to the work tree or the home directory."""
    with tempfile.TemporaryDirectory(prefix="agentscaler-dotnet-") as scratch:
        command: list[str | Path] = [
            *(ensure_sdk(), verb, project, "--configuration=Release", f"--output={output}"),
            f"--artifacts-path={scratch}/artifacts",
            f"--source={scratch}",  # a feed without packages, instead of nuget.org
            "--disable-build-servers",  # they would outlive the tests
            f"--property:CustomAfterMicrosoftCommonProps={PROPERTIES}",
        ]
        environment = {**os.environ, **VARIABLES, "HOME": scratch, "DOTNET_CLI_HOME": scratch}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"`dotnet {verb}` failed for {project}:\n{done.stdout}{done.stderr}")


def _cached(name: str, content: bytes, make: Callable[[Path], None]) -> Path:
    """Return the directory that `make` has filled for this content.

    If several processes call this at the same time, one does the work and the others wait.
    """
    directory = cache_directory() / "dotnet" / f"{name}-{hashlib.sha256(content).hexdigest()[:16]}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            unfinished = directory.with_suffix(".unfinished")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            make(unfinished)
            unfinished.replace(directory)  # an atomic last step, so that an existing directory is complete
    return directory
