"""Changed copies of frozen values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dataclasses import replace  # which knows the fields and their types
else:

    def replace(value: Any, /, **changes: Any) -> Any:
        """The value with some fields changed: `dataclasses.replace` for values without slots and `__post_init__`.

        An eighth of the time, since nothing goes through `__init__`, which in a frozen class sets each field by a call.
        A decision makes a dozen copies of its memory.

        Raises:
            TypeError: there is no such field.
        """
        fields = value.__dict__ | changes
        if len(fields) > len(value.__dict__):
            raise TypeError(f"no field of {type(value).__name__}: {sorted(changes.keys() - value.__dict__.keys())}")
        changed = object.__new__(type(value))
        object.__setattr__(changed, "__dict__", fields)
        return changed


__all__ = ["replace"]
