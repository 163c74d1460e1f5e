"""The file by which the operator tells one gate when to drain, in case it cannot remove the pod itself by then."""

from __future__ import annotations

import socket
import time
from pathlib import Path
from typing import Final

FILE: Final = "retirement"
"""It is in the settings ConfigMap, and holds a pod's name and a time in Unix seconds."""
_HOSTNAME_LENGTH: Final = 63


def encode(pod: str, at: float) -> str:
    """Return the content of the file."""
    return f"{pod} {at:.0f}"


def decode(text: str) -> tuple[str, int] | None:
    """Return the pod and the time, or None for any other text."""
    pod, _, at = text.strip().partition(" ")
    try:
        return pod, int(at)
    except ValueError:
        return None


def is_due(settings_dir: Path) -> bool:
    """Return whether the file names this pod, and its time has come."""
    try:
        found = decode((settings_dir / FILE).read_text())
    except (OSError, UnicodeError):
        return False
    return found is not None and found[0][:_HOSTNAME_LENGTH] == socket.gethostname() and time.time() >= found[1]
