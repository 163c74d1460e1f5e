"""Two helpers that make a decision on frozen values fast: a cheap copy, and the reuse of a function's last result.

The core never changes a value. It makes a changed copy instead, and many of its rules compute the same intermediate
result. The operator makes a decision for each service every few seconds, so both costs add up.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from operator import is_
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar

if TYPE_CHECKING:
    from dataclasses import replace  # the type checker validates field names and types only for this one
else:

    def replace(value: Any, /, **changes: Any) -> Any:
        """Return a copy with some fields changed, like `dataclasses.replace`.

        The class must not use slots or `__post_init__`. This takes an eighth of the time because it skips `__init__`,
        which sets each field of a frozen class through a call. A decision copies the controller state about a dozen
        times.

        Raises:
            TypeError: A field does not exist.
        """
        fields = value.__dict__ | changes
        has_unknown_field = len(fields) > len(value.__dict__)
        if has_unknown_field:
            raise TypeError(f"no field of {type(value).__name__}: {sorted(changes.keys() - value.__dict__.keys())}")
        copy = object.__new__(type(value))
        object.__setattr__(copy, "__dict__", fields)  # a frozen class forbids the usual assignment
        return copy


_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")


def last_result(function: Callable[_Args, _Result]) -> Callable[_Args, _Result]:
    """Decorate a pure function of frozen values, so that it reuses its last result for the very same arguments.

    Several rules of one decision ask the same question about the same context. `functools.cache` would hash the whole
    state for each call. This cache has one entry, and compares the arguments by identity. Calls with keyword arguments
    bypass it.
    """
    last_call: tuple[tuple[object, ...], _Result] | None = None

    @wraps(function)
    def with_last_result(*args: _Args.args, **keywords: _Args.kwargs) -> _Result:
        nonlocal last_call
        if keywords:
            return function(*args, **keywords)
        cached_call = last_call  # read only once, because another thread may replace it
        if cached_call is not None:
            cached_args, cached_result = cached_call
            if len(args) == len(cached_args) and all(map(is_, args, cached_args)):
                return cached_result
        result = function(*args, **keywords)
        last_call = (args, result)
        return result

    return with_last_result


__all__ = ["last_result", "replace"]
