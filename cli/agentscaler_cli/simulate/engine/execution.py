"""The two ways to run the kernel, and the rule that chooses one. Both give identical results.

Compiled, the kernel is many times faster. But the first compilation on a machine takes longer than Python needs to
interpret a small simulation.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from types import FunctionType
from typing import Any, Final

from numba.extending import is_jitted

from agentscaler_cli.simulate.engine.compiled import entry_point
from agentscaler_cli.simulate.engine.fleet import begin, count_pods, resize
from agentscaler_cli.simulate.engine.kernel import advance
from agentscaler_cli.simulate.engine.state import State
from agentscaler_cli.simulate.engine.state_pointer import pointer_to

MAX_INTERPRETED_REQUESTS: Final = 300_000
"""Requests, summed over all simulations of a command. Python interprets this many faster than numba compiles."""


@dataclass(frozen=True, slots=True)
class Kernel:
    """The functions of the kernel that Python calls."""

    begin: Callable[[State, int, float], None]
    advance: Callable[[State, float], None]
    resize: Callable[[State, int, int], None]
    count_pods: Callable[[State, bool], int]


class Execution(Enum):
    """How a command runs the kernel."""

    INTERPRET = auto()
    LOAD = auto()
    """The compiled kernel is in the cache."""
    COMPILE = auto()


@entry_point
def _begin(state: State, pods: int, phase: float) -> None:
    begin(pointer_to(state), pods, phase)


@entry_point
def _advance(state: State, until: float) -> None:
    advance(pointer_to(state), until)


@entry_point
def _resize(state: State, wanted: int, mode: int) -> None:
    resize(pointer_to(state), wanted, mode)


@entry_point
def _count_pods(state: State, old: bool) -> int:
    return count_pods(pointer_to(state), old)


_ENTRY_POINTS: Final = (_begin, _advance, _resize, _count_pods)
"""In the order of the fields of `Kernel`."""


def choose(requests: int) -> Execution:
    """Return the quickest way to simulate this many requests, summed over all simulations."""
    if not is_jitted(advance):  # NUMBA_DISABLE_JIT is set
        return Execution.INTERPRET
    if all(_is_cached(function) for function in _ENTRY_POINTS):
        return Execution.LOAD
    return Execution.COMPILE if requests > MAX_INTERPRETED_REQUESTS else Execution.INTERPRET


@cache
def kernel(*, interpreted: bool) -> Kernel:
    """Return the kernel. Unless it is interpreted, numba loads or compiles each function at its first call."""
    if is_jitted(advance) and not interpreted:
        return Kernel(*_ENTRY_POINTS)
    namespaces: dict[str, dict[str, Any]] = {}
    functions = (begin, advance, resize, count_pods)
    return Kernel(*(_on_memoryviews(_interpreted(function, namespaces)) for function in functions))


def _is_cached(function: Any) -> bool:
    """Return whether numba's cache has machine code from this source, this Python and this version of numba."""
    return bool(function._cache._cache_file._load_index())  # noqa: SLF001  # numba has no public way to ask


def _on_memoryviews(function: Callable[..., Any]) -> Callable[..., Any]:
    """Let a function access the state through memoryviews, which nearly halves the interpreter's time.

    The elements of a memoryview are Python's own numbers, whose arithmetic is quicker than that of numpy's scalars.
    """

    def call(state: State, *arguments: float) -> Any:
        views: list[Any] = [array.data for array in state]
        # A scrape takes a whole row, which a memoryview cannot provide.
        return function(State(*views)._replace(rows=state.rows), *arguments)

    return call


def _interpreted(value: Any, namespaces: dict[str, dict[str, Any]]) -> Any:
    """Return a plain Python copy of a compiled function, and any other value as it is.

    The function that numba keeps as `py_func` still calls compiled functions through its module's globals. The copy
    therefore gets its own globals, which contain copies of those functions.

    Args:
        value: A global of a module of the kernel.
        namespaces: The globals that are already copied, by module name.
    """
    if not is_jitted(value):
        return value
    source = value.py_func
    if source.__module__ not in namespaces:
        namespace = dict(source.__globals__)
        namespaces[source.__module__] = namespace
        namespace.update({name: _interpreted(each, namespaces) for name, each in source.__globals__.items()})
    return FunctionType(source.__code__, namespaces[source.__module__], argdefs=source.__defaults__)
