"""Programs that the user has already, named as controller-runtime's envtest wants it.

``KUBEBUILDER_ASSETS`` is a directory with kube-apiserver, etcd and kubectl, as ``setup-envtest use -p path`` prints it;
``TEST_ASSET_KUBE_APISERVER`` and the like name a single program and come first. Others of the harness are taken from
the directory where it has them, and built where it has not.
"""

from __future__ import annotations

import os
import re
import subprocess
from functools import cache
from pathlib import Path

from e2e.harness.families import FAMILY_OF

DIRECTORY = "KUBEBUILDER_ASSETS"
NEEDED = ("kube-apiserver", "etcd", "kubectl")
REMEDY = "Use the directory that `setup-envtest use -p path` prints, or unset the variable to build the programs."


def provided() -> dict[str, Path]:
    """Where the user's programs are, by name.

    Raises:
        RuntimeError: A variable names what is not there, or cannot be run.
    """
    found: dict[str, Path] = {}
    if directory := os.environ.get(DIRECTORY):
        here = {name: Path(directory).absolute() / name for name in FAMILY_OF}
        found = {name: path for name, path in here.items() if _runs(path)}
        if lacking := [name for name in NEEDED if name not in found]:
            raise RuntimeError(f"{DIRECTORY}={directory} does not contain {', '.join(lacking)}. {REMEDY}")
    for name in FAMILY_OF:
        variable = f"TEST_ASSET_{re.sub('[^A-Z0-9]+', '_', name.upper())}"
        if value := os.environ.get(variable):
            found[name] = Path(value).absolute()
            if not _runs(found[name]):
                raise RuntimeError(f"{variable}={value} is not an executable file.")
    return found


def _runs(path: Path) -> bool:
    return path.is_file() and os.access(path, os.X_OK)


@cache
def version(program: Path) -> str:
    """What a program says of its version.

    Raises:
        RuntimeError: It cannot run on this machine: it may be another system's.
    """
    arguments = ("version", "--client") if program.name == "kubectl" else ("--version",)
    try:
        done = subprocess.run([program, *arguments], capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise RuntimeError(f"{program} cannot run on this machine: {error}") from None
    found = re.search(r"v?\d+\.\d+\.\d+\S*", done.stdout + done.stderr)
    return found.group() if found else "(unknown version)"
