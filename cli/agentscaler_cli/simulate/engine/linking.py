"""Makes numba optimize the kernel as a whole only once, in its entry points.

By default, numba links all direct and indirect callees into each function, and optimizes and translates them there
again. The kernel's calls are many levels deep, so that took most of a compilation. Numba has no public option for this.
"""

from __future__ import annotations

from typing import Any

from numba.core import codegen, compiler

_Library: Any = codegen.JITCodeLibrary
_Compiler: Any = compiler.Compiler


class _Part(_Library):  # type: ignore[misc]  # untyped library
    """The code of one function. Its callees are added only to the copy that an entry point links."""

    def finalize(self) -> None:
        self._callees = list(dict.fromkeys(self._linking_libraries))
        self._linking_libraries.clear()
        super().finalize()

    def _verify_declare_only_symbols(self) -> None:
        """Accept that the callees are missing. The entry point verifies that it has them all."""

    def _get_module_for_linking(self) -> Any:
        module = super()._get_module_for_linking()
        while self._callees:
            module.link_in(self._callees.pop()._get_module_for_linking(), preserve=True)  # noqa: SLF001
        return module


class PartCompiler(_Compiler):  # type: ignore[misc]  # untyped library
    """Compiles a function that only other compiled functions call."""

    def __init__(self, typing: Any, target: Any, _library: Any, *arguments: Any) -> None:
        super().__init__(typing, target, _Part(target.codegen(), "part"), *arguments)
