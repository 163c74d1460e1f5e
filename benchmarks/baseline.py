"""The sources of another commit, which a benchmark runs beside the work tree."""

from __future__ import annotations

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[1]
PACKAGES = ("operator", "gate", "cli", "clients/python/src")
"""The directories that belong on the import path. Until 0.5.0, the gate and the command line were in `operator`."""


def source_of(commit: str, directory: Path) -> Path:
    """Write the packages and the CRD of a commit to a new directory, and return it."""
    directory.mkdir()
    listing = ["git", "ls-tree", "--name-only", commit, *PACKAGES, "crds"]
    parts = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    archive = subprocess.run(["git", "archive", commit, *parts], cwd=ROOT, check=True, stdout=subprocess.PIPE)
    subprocess.run(["tar", "-x"], cwd=directory, check=True, input=archive.stdout)
    return directory
