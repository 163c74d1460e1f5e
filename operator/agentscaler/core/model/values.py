"""Fast copies of frozen dataclasses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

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
        if len(fields) > len(value.__dict__):
            raise TypeError(f"no field of {type(value).__name__}: {sorted(changes.keys() - value.__dict__.keys())}")
        changed = object.__new__(type(value))
        object.__setattr__(changed, "__dict__", fields)
        return changed


__all__ = ["replace"]
