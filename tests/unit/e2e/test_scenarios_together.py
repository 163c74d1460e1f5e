"""Concurrent execution of kind scenarios."""

from __future__ import annotations

import threading
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, cast

import pytest

from e2e.support import together
from e2e.support.together import AT_ONCE, Together, side_by_side
from harness.kind import artifacts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from e2e.support.together import Scenario
    from harness.kind.cluster import KindCluster


class FakeCluster:
    """Returns namespace names without creating namespaces."""

    @contextmanager
    def namespace(self, prefix: str) -> Iterator[str]:
        yield prefix


CLUSTER = cast("KindCluster", FakeCluster())


def quiet() -> bool:
    time.sleep(0.001)
    return True


@pytest.fixture
def collected(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    names: list[str] = []

    def collect(_: Any, name: str, __: list[str]) -> None:
        names.append(name)

    monkeypatch.setattr(artifacts, "collect", collect)
    monkeypatch.setattr(artifacts, "digest", lambda *_: "what the operator did")
    return names


def test_concurrency_is_limited_and_all_scenarios_run() -> None:
    together_now = threading.Barrier(AT_ONCE, timeout=10)

    def scenario() -> Scenario:
        def rendezvous(_: KindCluster, __: str) -> None:
            together_now.wait()  # times out if fewer run concurrently

        return rendezvous

    scenarios = [scenario() for _ in range(2 * AT_ONCE)]
    running = Together(CLUSTER, scenarios, quiet)
    for each in scenarios:
        running.result_of(each)


def test_scenarios_run_sequentially_on_a_busy_machine() -> None:
    looks, happened = threading.Semaphore(0), []

    def busy() -> bool:
        looks.release()
        return not quiet()

    def first(_: KindCluster, __: str) -> None:
        assert all(looks.acquire(timeout=10) for _ in range(3))
        happened.append("the first ends")

    def second(_: KindCluster, __: str) -> None:
        happened.append("the second begins")

    running = Together(CLUSTER, [first, second], busy)
    running.result_of(first)
    running.result_of(second)
    assert happened == ["the first ends", "the second begins"]


def test_scenario_error_is_raised_in_its_own_test_and_artefacts_are_kept(collected: list[str]) -> None:
    def bad(_: KindCluster, __: str) -> None:
        raise ValueError("no pod came")

    def good(_: KindCluster, __: str) -> None:
        pass

    running = Together(CLUSTER, [bad, good], quiet)
    running.result_of(good)
    with pytest.raises(ValueError, match="no pod came\nwhat the operator did"):
        running.result_of(bad)
    assert collected == ["bad"]


def test_generated_test_has_the_scenario_name_and_requests_the_shared_fixture() -> None:
    def named(_: KindCluster, __: str) -> None:
        """Says what it is."""

    made = side_by_side(named)
    assert (made.__name__, made.__doc__) == ("named", "Says what it is.")
    assert made.__code__.co_varnames[: made.__code__.co_argcount] == (together.together.__name__,)
