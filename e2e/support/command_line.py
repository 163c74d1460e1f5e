"""The command line, run against the cluster."""

from __future__ import annotations

import subprocess
import sys


def agentscaler(*arguments: str, text: str = "") -> str:
    argv = [sys.executable, "-m", "agentscaler", *arguments]
    return subprocess.run(argv, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout
