"""The operator with some constants or functions of its core replaced."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any

from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders
from agentscaler_cli.simulate.operator_policy import Agentscaler
from benchmarks.control.cells import PRODUCT

POLICY = f"{PRODUCT}-with"
CORE = "agentscaler.core."
Patch = tuple[ModuleType, str, object]


@dataclass(frozen=True, slots=True)
class Returns:
    """A function that returns a constant. Unlike a lambda, it can be sent to a process and be part of a cache key."""

    value: object

    def __call__(self, *_: object, **__: object) -> object:
        return self.value


@dataclass(frozen=True, slots=True)
class Argument:
    """A function that returns one of its arguments, or the attribute at a path below that argument."""

    position: int
    path: tuple[str, ...] = ()

    def __call__(self, *arguments: object, **_: object) -> object:
        found = arguments[self.position]
        for name in self.path:
            found = getattr(found, name)
        return found


def patches(values: Mapping[str, object]) -> list[Patch]:
    """Resolve each MODULE.NAME to the module of the core that defines it, and to those that have imported it."""
    modules = [module for name, module in sys.modules.items() if name.startswith(CORE)]
    found: list[Patch] = []
    for path, value in values.items():
        home, name = path.rsplit(".", 1)
        shipped = getattr(import_module(CORE + home), name)
        found += [(module, name, value) for module in modules if vars(module).get(name) is shipped]
    return found


def _own_caches(changes: list[Patch]) -> list[Patch]:
    """Give the memoized functions of the changed modules new caches, because their results may depend on a change."""
    return [
        (module, name, cache(function.__wrapped__))
        for module in {module for module, _, _ in changes}
        for name, function in vars(module).items()
        if hasattr(function, "cache_clear")
    ]


@contextmanager
def applied(changes: list[Patch]) -> Iterator[None]:
    """Change the core in this process, until the block ends."""
    before = [(module, name, getattr(module, name)) for module, name, _ in changes]
    try:
        for change in changes:
            setattr(*change)
        yield
    finally:
        for change in before:
            setattr(*change)


class With(Agentscaler):
    """The operator. Arguments named MODULE.NAME replace that part of the core during each decision."""

    def __init__(self, **values: Any) -> None:
        super().__init__(name=POLICY, **{name: value for name, value in values.items() if "." not in name})
        self._patches = patches({name: value for name, value in values.items() if "." in name})
        self._patches += _own_caches(self._patches)

    def act(self, view: View, now: float) -> Orders:
        with applied(self._patches):
            return super().act(view, now)


policies.register(POLICY, With)
