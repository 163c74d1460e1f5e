"""Installs a Python version from a conda channel: ``conda_python.py CHANNEL VERSION DIRECTORY``.

This script runs in py-rattler's own environment (see python.py), so it imports nothing from this repository.
"""

import asyncio
import os
import sys

from rattler import VirtualPackage, install, solve


async def create(channel: str, version: str, directory: str) -> None:
    """Install the newest patch release and its libraries. The channel is a name or a URL."""
    records = await solve([channel], [f"python {version}.*"], virtual_packages=VirtualPackage.detect())
    await install(records, directory, show_progress=False)


if __name__ == "__main__":
    asyncio.run(create(*sys.argv[1:]))
    os._exit(0)  # py-rattler's threads can crash the interpreter during a normal shutdown
