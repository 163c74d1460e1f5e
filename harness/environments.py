"""Additional Python environments, created once and cached."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import subprocess
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

from harness.families import cache_directory


def ensure(name: str, *locks: Path, sources: Sequence[str] = ()) -> Path:
    """Return the Python of an environment with exactly the packages in the hashed locks, creating it if necessary.

    If several processes call this at the same time, one installs and the others wait. The packages in `sources`
    have no wheel, and are built.

    Raises:
        subprocess.CalledProcessError: The installation failed.
    """
    key = hashlib.sha256(sys.version.encode())
    for lock in locks:
        key.update(lock.read_bytes())
    directory = cache_directory() / f"{name}-{key.hexdigest()[:16]}"
    complete = directory / "complete"  # written last, so that an interrupted installation is repeated
    directory.parent.mkdir(parents=True, exist_ok=True)
    with directory.with_suffix(".lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        if not complete.exists():
            print(f"environments: installing {name} from PyPI", file=sys.stderr, flush=True)
            shutil.rmtree(directory, ignore_errors=True)
            pip = (*_create(directory), "install", "--quiet", "--disable-pip-version-check")
            for lock in locks:
                formats = ("--only-binary=:all:", *(f"--no-binary={each}" for each in sources))
                arguments = ("--no-deps", "--require-hashes", *formats, f"--requirement={lock}")
                subprocess.run([*pip, *arguments], check=True)
            complete.touch()
    return directory / "bin" / "python"


def _create(directory: Path) -> tuple[str | Path, ...]:
    """Create an environment, and return its pip command. Installing pip takes seconds, so prefer an existing one."""
    if find_spec("pip"):
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", directory], check=True)
        return (sys.executable, "-m", "pip", "--python", directory)
    subprocess.run([sys.executable, "-m", "venv", directory], check=True)
    return (directory / "bin" / "pip",)
