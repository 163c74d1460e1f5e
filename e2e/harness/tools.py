"""The programs of the harness: pinned builds that are cached outside the work tree, or the user's own."""

from __future__ import annotations

import fcntl
from contextlib import contextmanager
from typing import TYPE_CHECKING

from e2e.harness import assets, builder
from e2e.harness.builder import go, go_environment
from e2e.harness.families import (
    ALL,
    CONTROL_PLANE,
    FAMILY_OF,
    cache_directory,
    kubernetes_version,
    pinned_version,
)

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

__all__ = [
    "ALL",
    "CONTROL_PLANE",
    "FAMILY_OF",
    "cache_directory",
    "ensure",
    "go",
    "go_environment",
    "kubernetes_version",
    "version",
]


def ensure(*names: str, pinned: bool = False) -> dict[str, Path]:
    """Return the paths of binaries by name, building those that are missing.

    If several processes call this at the same time, one builds and the others wait.

    Args:
        names: Keys of ``FAMILY_OF``. The default is ``ALL``, the programs that run without containers.
        pinned: Whether to ignore programs that the user provides (see `assets`).

    Raises:
        KeyError: A name is unknown.
        RuntimeError: A build failed, the user's programs are incomplete, or the cache is not writable.
    """
    binaries = {name: FAMILY_OF[name].directory() / name for name in names or ALL}
    if not pinned:
        binaries |= {name: path for name, path in assets.provided().items() if name in binaries}
    if all(path.exists() for path in binaries.values()):
        return binaries
    with _lock():
        missing = [name for name, path in binaries.items() if not path.exists()]
        if missing:
            builder.build(missing)
    return binaries


def version(name: str, binary: Path) -> str:
    """Return the version of a binary from `ensure`, or an empty string for this repository's own."""
    if binary.parent == FAMILY_OF[name].directory():
        return pinned_version(name)
    return assets.version(binary)


@contextmanager
def _lock() -> Iterator[None]:
    path = cache_directory() / "tools" / "lock"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        file = path.open("w")
    except OSError as error:
        raise RuntimeError(
            f"Cannot write to the tool cache: {error}. Set AGENTSCALER_CACHE to a writable directory."
        ) from None
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            builder.say("waiting for another process that is building the tools")
            fcntl.flock(file, fcntl.LOCK_EX)
        yield
