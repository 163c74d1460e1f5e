"""Fixtures: one cluster for all scenarios, a namespace for each, and the artifacts of failed scenarios."""

from __future__ import annotations

import re
import signal
from typing import TYPE_CHECKING

import pytest

from e2e.support.together import MEANWHILE, place, together  # noqa: F401 - a fixture
from harness.kind import artifacts, operator, stages
from harness.kind.cluster import KindCluster
from harness.kind.lifecycle import kind_cluster

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

FAILED = pytest.StashKey[bool]()
pytest.register_assert_rewrite("e2e.support.gated", "e2e.support.objectives")  # for detailed assertion failures


@pytest.fixture(scope="session")
def cluster() -> Iterator[KindCluster]:
    """The cluster with Prometheus, without the operator."""
    with kind_cluster() as running:
        yield running


@pytest.fixture(scope="session")
def installed(cluster: KindCluster) -> KindCluster:
    """The cluster with the operator installed by the chart. A scenario that changes the release must restore it."""
    operator.install(cluster)
    return cluster


@pytest.fixture
def namespace(request: pytest.FixtureRequest, cluster: KindCluster) -> Iterator[str]:
    """A new namespace for the scenario."""
    with cluster.namespace() as name:
        yield name
        if request.node.stash.get(FAILED, False):
            test = re.sub(r"[^\w.-]+", "-", request.node.name)
            artifacts.collect(cluster, test, [name, operator.NAMESPACE])


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MEANWHILE}: is light, and runs during the concurrent scenarios")
    # Run the fixtures' teardown on either signal. A shell starts background jobs with SIGINT ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=place)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.stash[FAILED] = True
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    terminalreporter.section("stages")
    terminalreporter.line(stages.summary())
    for directory in artifacts.kept:
        terminalreporter.line(f"logs, events, objects and decisions: {directory}")
