"""Threads that observe the API server, the agents, the provider, the fleet and the operator's records."""

from __future__ import annotations

import json
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import requests

from demo.observed import (
    AgentSample,
    Ceiling,
    Json,
    Observations,
    PodsSample,
    Replicas,
    SettingsWrite,
    UpstreamSample,
    describe_ceiling,
)
from demo.plan import NAMESPACE
from harness.cluster import ControlPlane
from harness.fleet.handle import Fleet
from harness.process import tolerated

POLL_SECONDS = 1.0
RECORDS_POLL_SECONDS = 2.0
TIMEOUT_SECONDS = 3.0
_METRIC = re.compile(
    r"^(agent_worker_limit|agent_tuning_applied_generation|agent_breaker_state)(?:\{[^}]*\})? (\S+)$", re.MULTILINE
)


class Follower:
    """Runs tasks in daemon threads until it is stopped. A task continues after a transient error."""

    def __init__(self) -> None:
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []

    def every(self, seconds: float, part: Callable[[], None]) -> None:
        """Call `part` at this interval."""

        def run() -> None:
            while not self._stop.is_set():
                began = time.monotonic()
                # Either the component recovers, or the demo detects its exit elsewhere.
                with tolerated(requests.RequestException, ValueError, KeyError):
                    part()
                self._stop.wait(max(0.0, began + seconds - time.monotonic()))

        self._start(run)

    def watch(self, cluster: ControlPlane, path: str, name: str, on_change: Callable[[float, Json], None]) -> None:
        """Call `on_change` with the time and the object after each change of one object."""

        def run() -> None:
            while not self._stop.is_set():
                try:
                    for body in _changes(cluster, path, name):
                        on_change(time.time(), body)
                        if self._stop.is_set():
                            return
                except requests.RequestException:  # the demo reports it if the API server has exited
                    self._stop.wait(0.5)

        self._start(run)

    def stop(self) -> None:
        """Stop the threads. Those that are blocked in a watch exit when the API server does."""
        self._stop.set()

    def _start(self, run: Callable[[], None]) -> None:
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)


def _changes(cluster: ControlPlane, path: str, name: str) -> Iterator[Json]:
    """Watch one object, and yield its current state first."""
    with requests.get(
        f"{cluster.url}{path}",
        params={"watch": "true", "fieldSelector": f"metadata.name={name}", "timeoutSeconds": "3600"},
        headers={"Authorization": f"Bearer {cluster.token}"},
        verify=str(cluster.ca),
        stream=True,
        timeout=(TIMEOUT_SECONDS, 3600),
    ) as response:
        response.raise_for_status()
        for line in response.iter_lines(chunk_size=None):
            change = json.loads(line)
            if change["type"] in {"ADDED", "MODIFIED"}:
                yield change["object"]


def follow(observed: Observations, cluster: ControlPlane, fleet: Fleet, upstream_url: str, name: str) -> Follower:
    """Start recording from the API server, the agents, the provider and the fleet."""
    follower = Follower()
    follower.watch(cluster, f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", name, _on_deployment(observed))
    settings = f"{name}-settings"
    follower.watch(cluster, f"/api/v1/namespaces/{NAMESPACE}/configmaps", settings, _on_config_map(observed))
    follower.every(POLL_SECONDS, _agents(observed, fleet, name))
    follower.every(POLL_SECONDS, _upstream(observed, upstream_url))
    follower.every(POLL_SECONDS, _pods(observed, fleet))
    return follower


def follow_operator(
    follower: Follower, observed: Observations, cluster: ControlPlane, operator_url: str, name: str
) -> None:
    """Start recording the AgentDeployment and the operator's decision records."""
    path = f"/apis/agentscaler.dev/v1alpha1/namespaces/{NAMESPACE}/agentdeployments"
    follower.watch(cluster, path, name, _on_object(observed))
    session = _session()

    def read() -> None:
        response = session.get(
            f"{operator_url}/records", params={"namespace": NAMESPACE, "name": name}, timeout=TIMEOUT_SECONDS
        )
        response.raise_for_status()
        for record in response.json()["records"]:
            observed.records.setdefault(float(record["now"]), record)

    follower.every(RECORDS_POLL_SECONDS, read)


def _on_deployment(observed: Observations) -> Callable[[float, Json], None]:
    def changed(at: float, body: Json) -> None:
        size = Replicas(at, body["spec"]["replicas"], body.get("status", {}).get("readyReplicas", 0))
        last = observed.sizes[-1] if observed.sizes else None
        if last is None or last[1:] != size[1:]:
            observed.sizes.append(size)
            if last is not None and last.replicas != size.replicas:
                observed.emit(f"replicas {last.replicas} -> {size.replicas}")

    return changed


def _on_config_map(observed: Observations) -> Callable[[float, Json], None]:
    def changed(at: float, body: Json) -> None:
        settings = json.loads(body.get("data", {}).get("tuning.json", "{}"))
        last = observed.settings_writes[-1] if observed.settings_writes else None
        if settings and (last is None or last.settings != settings):
            observed.settings_writes.append(SettingsWrite(at, settings["generation"], settings))

    return changed


def _on_object(observed: Observations) -> Callable[[float, Json], None]:
    def changed(at: float, body: Json) -> None:
        before = (observed.status.get("lastDecision") or {}).get("at")
        observed.objects.append((at, body))
        last = (body.get("status") or {}).get("lastDecision") or {}
        if last and last.get("at") != before:
            observed.emit(f"decision: {last['summary']}")
        ceiling = (observed.status.get("capacity") or {}).get("concurrencyCeiling")
        if ceiling != observed.ceiling_at(at):
            observed.ceilings.append(Ceiling(at, ceiling))
            observed.emit(f"concurrency ceiling: {describe_ceiling(ceiling)}")

    return changed


def _agents(observed: Observations, fleet: Fleet, name: str) -> Callable[[], None]:
    session, pool = _session(), ThreadPoolExecutor(max_workers=4, thread_name_prefix="agents")
    fleet_session = _session()

    def scrape(endpoint: Json) -> None:
        try:
            text = session.get(f"{endpoint['metrics_url']}/metrics", timeout=TIMEOUT_SECONDS).text
        except requests.RequestException:
            return  # the pod is terminating
        found = {metric: int(float(value)) for metric, value in _METRIC.findall(text)}
        observed.agents.append(
            AgentSample(
                time.time(),
                endpoint["pod"],
                found["agent_worker_limit"],
                found["agent_tuning_applied_generation"],
                found["agent_breaker_state"],
            )
        )

    def poll() -> None:
        response = fleet_session.get(
            f"{fleet.url}/endpoints", params={"namespace": NAMESPACE, "name": name}, timeout=TIMEOUT_SECONDS
        )
        list(pool.map(scrape, response.json()))

    return poll


def _upstream(observed: Observations, url: str) -> Callable[[], None]:
    session = _session()

    def poll() -> None:
        stats = session.get(f"{url}/stats", timeout=TIMEOUT_SECONDS).json()
        observed.upstream.append(UpstreamSample(time.time(), stats["calls"], stats["failed"]))

    return poll


def _pods(observed: Observations, fleet: Fleet) -> Callable[[], None]:
    session = _session()

    def poll() -> None:
        stats: dict[str, Any] = session.get(f"{fleet.url}/stats", timeout=TIMEOUT_SECONDS).json()
        running = [pod for pod in stats["pods"].values() if pod["pid"]]
        totals = stats["totals"]
        worst = max((pod["rss_bytes"] for pod in running), default=0)
        observed.pods.append(PodsSample(time.time(), len(running), worst, totals["oom_kills"], totals["lost_runs"]))

    return poll


def _session() -> requests.Session:
    session = requests.Session()
    session.trust_env = False  # no proxy for 127.0.0.1
    return session
