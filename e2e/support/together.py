"""Runs scenarios concurrently, each in its own namespace, because they spend most of their time waiting."""

from __future__ import annotations

import threading
from concurrent.futures import Future
from typing import TYPE_CHECKING

import psutil
import pytest

from harness.kind import agents, artifacts, operator
from harness.kind.stages import stage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from harness.kind.cluster import KindCluster

    Scenario = Callable[[KindCluster, str], None]

FRAGILE = "fragile"
"""The name and namespace of a Prometheus server that one scenario stops."""
RELEASE = {
    "replicas": 2,
    "defaultServer": "main",
    "prometheus": {FRAGILE: {"url": f"http://prometheus.{FRAGILE}:9090", "scrapeIntervalSeconds": 5}},
}
"""The chart values that these scenarios need: a standby, and the server above."""
AT_ONCE = 6
"""The most concurrent scenarios. The pods of more would not fit on a node with two cores."""
BUSY_PERCENT, SAMPLE_SECONDS = 75.0, 5.0
"""Above this CPU use, another scenario saves no time and delays pod startups by minutes. The sample is long enough to
include the pods of the scenario that started last.
"""
MEANWHILE = "meanwhile"
"""The marker of a light test that pytest runs while it would otherwise only wait for the concurrent scenarios."""
_SCENARIO = "side_by_side"
_LONG = "long"
_SLOW = "slow"
_FIRST = "first"
_AGENTS = "agents"


def side_by_side(scenario: Scenario) -> Callable[..., None]:
    """Turn a scenario into a test that runs concurrently with the others, in its own namespace.

    Args:
        scenario: Takes the cluster, with the operator installed, and the namespace.
    """

    def test(together: Together) -> None:
        together.result_of(scenario)

    for attribute in ("__name__", "__qualname__", "__module__", "__doc__"):
        setattr(test, attribute, getattr(scenario, attribute))
    setattr(test, _SCENARIO, scenario)
    return test


def slow_side_by_side(scenario: Scenario) -> Callable[..., None]:
    """Like `side_by_side`, for a scenario that starts early and continues during the tests of the operator itself."""
    test = long_side_by_side(scenario)
    setattr(test, _SLOW, True)
    return test


def first_side_by_side(scenario: Scenario) -> Callable[..., None]:
    """Like `side_by_side`, for the scenario that starts first. The light tests wait only for its result."""
    test = long_side_by_side(scenario)
    setattr(test, _FIRST, True)
    return test


def long_side_by_side(scenario: Scenario) -> Callable[..., None]:
    """Like `side_by_side`, for a scenario that takes minutes and therefore starts before the others."""
    test = side_by_side(scenario)
    setattr(test, _LONG, True)
    return test


def with_agents(*names: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Have the images of these agents loaded before any scenario starts. Loading one stalls the whole node."""

    def mark(test: Callable[..., None]) -> Callable[..., None]:
        setattr(test, _AGENTS, names)
        return test

    return mark


def has_cpu_to_spare() -> bool:
    """Sample the CPU use, and return whether the machine can run another scenario. Nice processes yield to it."""
    times = psutil.cpu_times_percent(interval=SAMPLE_SECONDS)
    return 100.0 - times.idle - times.iowait - times.nice < BUSY_PERCENT


class Together:
    """Runs as many scenarios concurrently as the machine allows.

    Attributes:
        cluster: The cluster, with the operator installed.
    """

    def __init__(
        self, cluster: KindCluster, scenarios: Iterable[Scenario], has_room: Callable[[], bool] = has_cpu_to_spare
    ) -> None:
        """Start running the scenarios in the background.

        Args:
            cluster: The cluster, with the operator installed.
            scenarios: The scenarios, in the order in which they start.
            has_room: Returns whether another one may start. It should block briefly, because it is polled.
        """
        self.cluster = cluster
        self._futures: dict[Scenario, Future[None]] = {scenario: Future() for scenario in scenarios}
        # Daemon threads, so that Ctrl-C does not wait for them.
        threading.Thread(target=self._begin_all, args=(has_room,), daemon=True).start()

    def result_of(self, scenario: Scenario) -> None:
        """Wait for a scenario to finish, and re-raise its exception."""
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
                except BaseException as error:
                    artifacts.collect(self.cluster, scenario.__name__, [namespace, operator.NAMESPACE])
                    error.add_note(artifacts.digest(self.cluster, namespace))
                    raise
        except BaseException as error:  # noqa: BLE001 - the test that waits for it raises it
            future.set_exception(error)
        else:
            future.set_result(None)


@pytest.fixture(scope="session")
def together(request: pytest.FixtureRequest, installed: KindCluster) -> Together:
    """Start running all selected scenarios."""
    operator.install(installed, over=RELEASE)
    functions = [item.function for item in request.session.items if isinstance(item, pytest.Function)]
    tests = sorted((each for each in functions if hasattr(each, _SCENARIO)), key=lambda each: not hasattr(each, _LONG))
    if names := sorted({name for each in tests for name in getattr(each, _AGENTS, ())}):
        installed.load_images(*(agents.build(installed.engine, installed.registry, name) for name in names))
    return Together(installed, [getattr(each, _SCENARIO) for each in tests])


def place(item: pytest.Item) -> int:
    """Return the sort key of a test: release tests, concurrent scenarios, operator tests, then slow scenarios.

    The test of the first scenario starts them all. The light tests follow it, while the others are still running.
    """
    if item.get_closest_marker(MEANWHILE):
        return 2
    if not isinstance(item, pytest.Function) or "together" not in item.fixturenames:
        return 0
    if not hasattr(item.function, _SCENARIO):
        return 4
    if hasattr(item.function, _FIRST):
        return 1
    return 5 if hasattr(item.function, _SLOW) else 3
