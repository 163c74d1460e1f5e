"""Lets compiled functions pass the state as a pointer, while their source reads it as the named tuple that it is.

Numba passes a tuple by value, and the state's arrays have about 400 words of descriptors. Copying them at each call and
each access made most of the code that LLVM had to optimize.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Any

from numba import types
from numba.core import cgutils
from numba.core.typing.templates import AttributeTemplate
from numba.extending import infer_getattr, intrinsic, lower_getattr_generic, models, register_model


class _Pointer(types.Type):
    """The address of a named tuple."""

    def __init__(self, target: Any) -> None:
        self.target = target
        # This name becomes part of the symbols of all functions that take the pointer. If it did not depend on the
        # types of the fields, cached code for one type of array could be linked to a caller that passes another.
        digest = sha256(str(target).encode()).hexdigest()[:8]
        super().__init__(name=f"{target.instance_class.__name__}Pointer{digest}")

    @property
    def key(self) -> Any:
        return self.target


@register_model(_Pointer)
class _PointerModel(models.PrimitiveModel):
    def __init__(self, manager: Any, kind: _Pointer) -> None:
        super().__init__(manager, kind, manager.lookup(kind.target).get_value_type().as_pointer())  # type: ignore[no-untyped-call]


@infer_getattr
class _Fields(AttributeTemplate):
    key = _Pointer

    def generic_resolve(self, kind: _Pointer, name: str) -> Any:  # type: ignore[override]
        return dict(zip(kind.target.fields, kind.target.types, strict=True)).get(name)


@lower_getattr_generic(_Pointer)  # type: ignore[no-untyped-call, untyped-decorator]
def _load_field(_context: Any, builder: Any, kind: _Pointer, address: Any, name: str) -> Any:
    place = kind.target.fields.index(name)
    return builder.load(cgutils.gep_inbounds(builder, address, 0, place))  # type: ignore[no-untyped-call]


def _pointer_to(_typing: Any, state: Any) -> Any:
    def copy_to_stack(_context: Any, builder: Any, _signature: Any, arguments: Any) -> Any:
        return cgutils.alloca_once_value(builder, arguments[0])  # type: ignore[no-untyped-call]

    return _Pointer(state)(state), copy_to_stack


pointer_to: Any = intrinsic(_pointer_to)
"""Returns the address of a copy of a tuple, which is valid until the calling function returns."""
