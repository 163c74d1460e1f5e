"""Generate docs/development/constants.md from the numeric constants of the decision core."""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator
from importlib import import_module
from types import ModuleType
from typing import Final

from agentscaler import core
from hack import markdown
from hack.docstrings import Assignment, assignments

_INTRODUCTION: Final = """\
These are the numeric constants of the decision core, by module. Users cannot configure them.
[How scaling works](../concepts/scaling.md) explains the algorithm, and the
[ablation benchmark](../../benchmarks/mechanisms.md) shows how cost and queue wait change without each mechanism. After
you change a constant, run the [control benchmark](benchmarks.md) and `make generate`."""


def modules() -> Iterator[ModuleType]:
    """Yield the modules of the core in alphabetical order."""
    for name in sorted(each.name for each in pkgutil.walk_packages(core.__path__, f"{core.__name__}.")):
        yield import_module(name)


def constants(module: ModuleType) -> Iterator[Assignment]:
    """Yield the assignments of a module that define numbers."""
    for each in assignments(module):
        if all(type(getattr(module, name, None)) in {int, float} for name in each.names):
            yield each


def generate() -> str:
    """Return the text of the page."""
    blocks = [_INTRODUCTION]
    for module in modules():
        if items := [_item(module, each) for each in constants(module)]:
            path = module.__name__.removeprefix("agentscaler.").replace(".", "/")
            blocks += [f"## `{path}.py`", markdown.bullets(items)]
    return markdown.page("Algorithm constants", "the docstrings in core/", blocks)


def _item(module: ModuleType, constant: Assignment) -> str:
    values = markdown.codes(f"{name} = {getattr(module, name):.10g}" for name in constant.names)
    return f"{values}: {markdown.escape(constant.docstring)}" if constant.docstring else values
