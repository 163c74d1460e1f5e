"""The product with other constants in its core: what `mechanisms` and `leave_one_out` compare."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from types import ModuleType

from agentscaler.simulate import policies
from agentscaler.simulate.product import Agentscaler
from agentscaler.simulate.scrape import View
from agentscaler.simulate.world import Orders
from benchmarks.control.cells import PRODUCT, Entry

POLICY = f"{PRODUCT}-with"
ABOUT = {
    "replicas.SPARE": "standard deviations of the work that are kept free",
    "objectives.AIM": "share of the promised lateness that is aimed at",
    "replicas.HOLD_SECONDS": "seconds for which the largest work counts",
}
"""Those that trade late runs against cost, by file of the core and name. The core reads them when it decides."""


def _place(constant: str) -> tuple[ModuleType, str]:
    module, name = constant.split(".")
    return import_module(f"agentscaler.core.{module}"), name


def shipped(names: Iterable[str] = ABOUT) -> dict[str, float]:
    """The values that the product has."""
    return {name: getattr(*_place(name)) for name in names}


@contextmanager
def constants(values: dict[str, float]) -> Iterator[None]:
    """The core with these constants, in this process, until the end of the block."""
    before = shipped(values)
    for name, value in values.items():
        setattr(*_place(name), value)
    try:
        yield
    finally:
        for name, value in before.items():
            setattr(*_place(name), value)


@dataclass(frozen=True, slots=True)
class Configuration:
    """One value for each constant."""

    values: tuple[tuple[str, float], ...]

    def __str__(self) -> str:
        return ", ".join(f"{name.rpartition('.')[2]} {value:g}" for name, value in self.values)

    def entry(self) -> Entry:
        """The run that measures it: one without any change where it is what the product ships."""
        ours = shipped()
        changed = tuple((n, v) for n, v in self.values if v != ours[n])
        return Entry(str(self), POLICY if changed else PRODUCT, changed)


class With(Agentscaler):
    """The product; its core has other constants whenever it decides."""

    def __init__(self, **values: float) -> None:
        super().__init__(name=POLICY)
        self.values = values

    def act(self, view: View, now: float) -> Orders:
        with constants(self.values):
            return super().act(view, now)


policies.register(POLICY, With)
