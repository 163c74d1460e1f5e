"""A model provider that fails, then rate-limits, then recovers."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

from e2e.support.steps import READY_SECONDS, other_than_ok, wait_ready
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side
from harness.kind import workload
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

RATE = 5.0
EARLY_SECONDS = 20.0
LATE_SECONDS = 20.0
THROTTLED_RATE = 1.0
CALM_SECONDS = 10.0
STILL_SECONDS = 15.0
TUNING = {
    "replicas": {"min": 2, "max": 6, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
    "workers": {"min": 2, "max": 12, "initial": 10},  # two pods suffice, even if runs take twice as long
    "circuitBreaker": {
        "failureRateThresholdPercent": {"min": 20, "max": 80, "initial": 60},
        "waitDurationInOpenStateSeconds": {"min": 5, "max": 60, "initial": 5},
    },
}


class Provider:
    """The provider of a namespace, with counts of its wasted calls."""

    def __init__(self, cluster: KindCluster, namespace: str) -> None:
        self._cluster = cluster
        self._namespace = namespace

    def set_mode(self, mode: str, **numbers: float) -> None:
        """Change its mode."""
        workload.set_mode(self._cluster, self._namespace, mode, **numbers)

    def wasted_calls(self, mode: str, seconds: float) -> int:
        """Count the calls in this mode that fail or hang during the next seconds."""
        before, until = self._wasted_calls(mode), time.monotonic() + seconds
        wait_until(lambda: time.monotonic() >= until, seconds + 30, "the end of the count")
        return self._wasted_calls(mode) - before

    def _wasted_calls(self, mode: str) -> int:
        found = workload.upstream_stats(self._cluster, self._namespace)["by_mode"][mode]
        # A hanging call counts as failed only when its client gives up.
        return int(found["calls"] if mode == "failing" else found["failed"])


def breaker(settings: dict[str, Any]) -> tuple[int, int]:
    found = settings["circuitBreaker"]
    return found["failureRateThresholdPercent"], found["waitDurationInOpenStateSeconds"]


@long_side_by_side
def test_outage_and_rate_limit_tune_the_breaker_without_scaling_and_recover(
    cluster: KindCluster, namespace: str
) -> None:
    name = "dependent"
    agd = workload.agent_deployment(name, workload.agent_pod(arguments=("--seed=5",)), tuning=TUNING)
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(name), agd))
    wait_ready(cluster, namespace, name, 2)
    provider = Provider(cluster, namespace)
    with (
        Timeline(cluster, namespace, name, agents=True) as seen,
        PodLoad(cluster, namespace, name, rate_per_second=RATE, max_duration_seconds=1800, timeout_seconds=60) as load,
    ):

        def breaker_states(since: float) -> list[int | None]:
            """Return the latest state of each ready pod's breaker, where 0 is closed."""
            last = {each.pod: each.breaker_state for each in seen.agents if each.at > since}
            return [last.get(pod["metadata"]["name"]) for pod in cluster.ready_pods_of(namespace, name)]

        def all_opened() -> bool:
            states = breaker_states(failing_since)
            return len(states) >= seen.replicas and all(states)

        # The windows of the breaker and of the operator must first contain healthy traffic.
        wait(lambda: load.stats()["finished"] >= 20 * RATE, "a healthy time")
        # Wait for a stable replica count, so that any later change is caused by the outage.
        wait_until(
            lambda: len(seen.replicas_between(time.time() - STILL_SECONDS, time.time())) == 1,
            READY_SECONDS,
            "a stable replica count",
        )
        first = breaker(seen.written[-1].settings)

        # With other scenarios running, runs take longer, and the service may have needed another pod.
        failing_since, size = time.time(), seen.replicas
        provider.set_mode("failing", error_share=1.0)
        early = provider.wasted_calls("failing", EARLY_SECONDS)
        wait_until(lambda: breaker(seen.written[-1].settings) != first, READY_SECONDS, "another setting of the breaker")
        # A breaker needs failed calls to open. Hanging calls delay that, and so does a pod that was added for them.
        wait_until(all_opened, READY_SECONDS, "open breakers")
        late = provider.wasted_calls("failing", LATE_SECONDS)
        moved = breaker(seen.written[-1].settings)
        print(f"outage: {early} failed calls, then {late}; breaker {first} -> {moved}")
        assert (first, moved) == ((60, 5), (80, 5))
        assert late < early

        provider.set_mode("rate_limited", requests_per_second=THROTTLED_RATE)
        throttled = provider.wasted_calls("rate_limited", EARLY_SECONDS)
        throttled_late = provider.wasted_calls("rate_limited", LATE_SECONDS)
        print(f"throttled: {throttled} failed calls, then {throttled_late}")
        assert late + throttled_late < early + throttled
        healthy_since = time.time()
        # Hanging calls look like load until the first ones time out. Only a pod added in that time may be removed.
        known = next(each.at for each in seen.written if each.at > failing_since and breaker(each.settings) != first)
        sizes = seen.replicas_between(known, healthy_since)
        assert sizes == sorted(sizes, reverse=True)
        assert min(seen.replicas_between(failing_since, healthy_since)) == size

        provider.set_mode("healthy")
        wait(lambda: set(breaker_states(healthy_since + 2)) == {0}, "closed breakers")
        print(f"closed after {time.time() - healthy_since:.1f} s")
        closed = time.time()
        wait(lambda: load.stats(since=closed)["finished"] >= CALM_SECONDS * RATE, "a healthy time")
        assert other_than_ok(load, since=closed) == {}
