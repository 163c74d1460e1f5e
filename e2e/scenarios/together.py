"""Scenarios that run side by side: most of their time is waiting, and each has a namespace of its own."""

from __future__ import annotations

import threading
from concurrent.futures import Future
from typing import TYPE_CHECKING

import psutil
import pytest

from e2e.kind import artefacts, operator
from e2e.kind.stages import stage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from e2e.kind.cluster import KindCluster

    Scenario = Callable[[KindCluster, str], None]

FRAGILE = "fragile"
"""Name of a Prometheus server that one scenario may take away, and of its namespace."""
RELEASE = {
    "replicas": 2,
    "defaultServer": "main",
    "prometheus": {FRAGILE: {"url": f"http://prometheus.{FRAGILE}:9090", "scrapeIntervalSeconds": 5}},
}
"""What these scenarios ask of the operator's release: a standby, and the server above."""
AT_ONCE = 6
"""At most: more pods than these scenarios have would not find room on a node of two cores."""
BUSY_PERCENT, LOOK_SECONDS = 75.0, 5.0
"""On a machine that is busier one more scenario gains no time, and starves the pods of the others: they then take
minutes to start. A look is long enough to see the pods of the scenario that began last."""
_SCENARIO = "side_by_side"
_LONG = "long"
_SLOW = "slow"


def side_by_side(scenario: Scenario) -> Callable[..., None]:
    """Make a test of a scenario that runs beside the others of its kind, in a namespace of its own.

    Args:
        scenario: Takes the cluster, with the operator in it, and the namespace.
    """

    def test(together: Together) -> None:
        together.result_of(scenario)

    for attribute in ("__name__", "__qualname__", "__module__", "__doc__"):
        setattr(test, attribute, getattr(scenario, attribute))
    setattr(test, _SCENARIO, scenario)
    return test


def slow_side_by_side(scenario: Scenario) -> Callable[..., None]:
    """The same for one that takes so long that tests of the operator itself run meanwhile; it begins first."""
    test = long_side_by_side(scenario)
    setattr(test, _SLOW, True)
    return test


def long_side_by_side(scenario: Scenario) -> Callable[..., None]:
    """The same for one that takes minutes: it begins before the others."""
    test = side_by_side(scenario)
    setattr(test, _LONG, True)
    return test


def has_cpu_to_spare() -> bool:
    """Watch the machine for a while; whether it can carry another scenario."""
    return psutil.cpu_percent(interval=LOOK_SECONDS) < BUSY_PERCENT


class Together:
    """Runs scenarios at the same time, as many as the machine can carry.

    Attributes:
        cluster: With the operator in it.
    """

    def __init__(
        self, cluster: KindCluster, scenarios: Iterable[Scenario], has_room: Callable[[], bool] = has_cpu_to_spare
    ) -> None:
        """Begin the first of them.

        Args:
            cluster: With the operator in it.
            scenarios: What to play, in this order.
            has_room: Whether one more may begin beside the others. It takes its time, and is asked until it says so.
        """
        self.cluster = cluster
        self._futures: dict[Scenario, Future[None]] = {scenario: Future() for scenario in scenarios}
        # Daemons: nothing waits for them after Ctrl-C.
        threading.Thread(target=self._begin_all, args=(has_room,), daemon=True).start()

    def result_of(self, scenario: Scenario) -> None:
        """Wait for the end of a scenario; what it raised is raised here."""
        self._futures[scenario].result()

    def _begin_all(self, has_room: Callable[[], bool]) -> None:
        begun: list[Future[None]] = []

        def playing() -> int:
            return sum(not each.done() for each in begun)

        for scenario, future in self._futures.items():
            while playing() and not (has_room() and playing() < AT_ONCE):
                pass
            begun.append(future)
            threading.Thread(target=self._play, args=(scenario,), daemon=True).start()

    def _play(self, scenario: Scenario) -> None:
        future = self._futures[scenario]
        name = scenario.__name__.removeprefix("test_")
        try:
            with stage(name), self.cluster.namespace("side") as namespace:
                try:
                    scenario(self.cluster, namespace)
                except BaseException:
                    artefacts.collect(self.cluster, scenario.__name__, [namespace, operator.NAMESPACE])
                    raise
        except BaseException as error:  # noqa: BLE001 - the test that waits for it raises it
            future.set_exception(error)
        else:
            future.set_result(None)


@pytest.fixture(scope="session")
def together(request: pytest.FixtureRequest, installed: KindCluster) -> Together:
    """All scenarios that were selected; the first of them have begun."""
    operator.install(installed, over=RELEASE)
    functions = [item.function for item in request.session.items if isinstance(item, pytest.Function)]
    tests = sorted((each for each in functions if hasattr(each, _SCENARIO)), key=lambda each: not hasattr(each, _LONG))
    return Together(installed, [getattr(each, _SCENARIO) for each in tests])


def place(item: pytest.Item) -> int:
    """Where a test stands: those of the release alone, those side by side, those of the operator, the slow ones."""
    if not isinstance(item, pytest.Function) or "together" not in item.fixturenames:
        return 0
    if not hasattr(item.function, _SCENARIO):
        return 2
    return 3 if hasattr(item.function, _SLOW) else 1
