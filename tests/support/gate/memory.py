"""The memory use of a gate's process."""

from __future__ import annotations

from pathlib import Path


def peak_resident_bytes(pid: int) -> int:
    return 1024 * int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0])
