"""``python3 -m harness.python VERSION [DIRECTORY]`` installs conda-forge's Python and prints its path.

This module needs only the standard library, because it runs before the virtual environment exists.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from harness import environments
from harness.families import cache_directory
from harness.prebuilt import RATTLER, certificates


def install(version: str, directory: str = "") -> Path:
    """Install a version, such as ``3.15``, and return its interpreter. The default directory is in the cache.

    Raises:
        subprocess.CalledProcessError: The installation failed, and has printed the cause.
    """
    prefix = Path(directory).resolve() if directory else cache_directory() / f"python-{version}"
    mirror = os.environ.get("CONDA_CHANNEL_ALIAS") or os.environ.get("MAMBA_CHANNEL_ALIAS")
    channel = f"{mirror.rstrip('/')}/conda-forge" if mirror else "conda-forge"
    rattler, script = environments.ensure("py-rattler", RATTLER), Path(__file__).with_name("conda_python.py")
    subprocess.run([rattler, "-I", script, channel, version, prefix], env=os.environ | certificates(), check=True)
    return prefix / "bin" / "python3"


if __name__ == "__main__":
    print(install(*sys.argv[1:]))
