"""Compile the inner loops with numba, and cache the machine code outside the work tree.

Vectorized numpy does not fit: queues, memory and breakers affect each other from one event to the next, so nothing can
run in parallel. The kernel simulates a day in about a second. The rest of the time goes to the policy, which is plain
Python.

Python can also interpret the kernel, and then passes memoryviews instead of arrays (see `execution`). A function of the
kernel must therefore read and write single elements, without slices. It must also take `exp` and `log` from `math`,
because numpy can round them differently.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any, TypeVar, cast

import numba
from numba.core.caching import UserProvidedCacheLocator

F = TypeVar("F", bound=Callable[..., Any])

_OPTIONS: dict[str, Any] = {"_nrt": False, "no_cfunc_wrapper": True}
_PART_OPTIONS: dict[str, Any] = {**_OPTIONS, "no_cpython_wrapper": True}

_CACHED = (
    "compiled.py",
    "execution.py",
    "state.py",
    "state_pointer.py",
    "draws.py",
    "memory.py",
    "overload.py",
    "lane.py",
    "routing.py",
    "breaker.py",
    "caches.py",
    "cohorts.py",
    "open_calls.py",
    "lifecycle.py",
    "pods.py",
    "kernel.py",
    "fleet.py",
    "fluid.py",
)


def _cache_folder() -> Path:
    """Name the cache after all sources, because numba does not notice changes to a callee in another file."""
    here = Path(__file__).parent
    content = b"".join((here / name).read_bytes() for name in _CACHED if (here / name).exists())
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "agentscaler" / "numba" / sha256(content).hexdigest()[:16]


class CacheLocator(UserProvidedCacheLocator):
    """Lets identical sources share their machine code, whichever directory they are in."""

    @classmethod
    def get_suitable_cache_subpath(cls, py_file: str) -> str:  # noqa: ARG003  # an override
        """Use no subdirectory. By default numba uses one per source directory, and so recompiles each clone."""
        return ""


if not os.environ.get("NUMBA_CACHE_DIR"):
    numba.config.__dict__["CACHE_DIR"] = str(_cache_folder())
    numba.config.__dict__["CACHE_LOCATOR_CLASSES"] = f"{CacheLocator.__module__}.{CacheLocator.__qualname__}"


def entry_point(function: F) -> F:
    """Compile a function that Python calls, at its first call, and cache it with all its callees for later processes.

    Numba's reference counting is off: the kernel allocates no arrays, and counting took 90 % of the time. As a result,
    arrays must be copied element by element, because a slice assignment allocates a temporary.
    """
    return cast("F", numba.njit(**_OPTIONS, cache=True, nogil=True)(function))


def compiled(function: F) -> F:
    """Compile the function as a part of the entry points. Python must not call it: it has no code for that."""
    return cast("F", numba.njit(**_PART_OPTIONS)(function))
