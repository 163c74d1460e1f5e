"""The operator with different constants in its core, for `mechanisms` and `leave_one_out`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from types import ModuleType

from agentscaler.simulate import policies
from agentscaler.simulate.engine.scrape import View
from agentscaler.simulate.engine.world import Orders
from agentscaler.simulate.product import Agentscaler
from benchmarks.control.cells import PRODUCT, Entry

POLICY = f"{PRODUCT}-with"
ABOUT = {
    "sizing.replicas.SPARE": "headroom, in standard deviations of the concurrency",
    "estimators.objectives.AIM": "share of the allowed late runs that the operator aims for",
    "sizing.replicas.HOLD_SECONDS": "scale-in stabilization window, in seconds",
}
"""The constants that trade late runs against cost, as MODULE.NAME in the core, which reads them at each decision."""


def _place(constant: str) -> tuple[ModuleType, str]:
    module, name = constant.rsplit(".", 1)
    return import_module(f"agentscaler.core.{module}"), name


def shipped(names: Iterable[str] = ABOUT) -> dict[str, float]:
    """Return the values that the operator ships with."""
    return {name: getattr(*_place(name)) for name in names}


@contextmanager
def constants(values: dict[str, float]) -> Iterator[None]:
    """Override these constants of the core in this process, until the block ends."""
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
        """Return the entry that measures this configuration: the plain operator if nothing is changed."""
        ours = shipped()
        changed = tuple((n, v) for n, v in self.values if v != ours[n])
        return Entry(str(self), POLICY if changed else PRODUCT, changed)


class With(Agentscaler):
    """The operator, with overridden constants during each decision."""

    def __init__(self, **values: float) -> None:
        super().__init__(name=POLICY)
        self.values = values

    def act(self, view: View, now: float) -> Orders:
        with constants(self.values):
            return super().act(view, now)


policies.register(POLICY, With)
