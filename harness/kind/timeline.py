"""The history of one target: its replicas and settings from the API server, and the metrics of its agents.

Times are the Unix seconds at which this process observed a value.
"""

from __future__ import annotations

import json
import re
import threading
import time
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple, Self

import requests

from harness.kind.workload import PORT
from harness.process import tolerated

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from harness.kind.cluster import KindCluster

WATCH_SECONDS = 600
IDLE_SECONDS = 30.0  # a watch that is silent for this long is restarted
AGENT_POLL_SECONDS = 0.5
AGENT_AGE_SECONDS = 10.0  # an agent scraped this recently counts as serving; a round can take seconds
_METRIC = re.compile(
    r"^(agent_worker_limit|agent_inflight_requests|agent_tuning_applied_generation|agent_breaker_state)"
    r"(?:\{[^}]*\})? (\S+)$",
    re.MULTILINE,
)


class Size(NamedTuple):
    """The Deployment after a change."""

    at: float
    replicas: int
    available: int
    generation: int


class Written(NamedTuple):
    """One version of the settings ConfigMap."""

    at: float
    settings: dict[str, Any]
    """The content of tuning.json."""
    files: dict[str, str]
    """All files, including the framework's own."""

    @property
    def workers(self) -> int:
        """The worker limit in these settings."""
        return int(self.settings["workers"]["maxConcurrent"])


class Agent(NamedTuple):
    """One scrape of an agent's /metrics."""

    at: float
    pod: str
    workers: int
    generation: int
    in_flight: int
    breaker_state: int | None
    """None if the agent has no circuit breaker."""


class Timeline:
    """A context manager that records one target. The records stay available after it exits.

    Args:
        cluster: The cluster.
        namespace: Namespace of the target.
        name: Name of the Deployment. The settings are read from ``<name>-settings``.
        agents: Whether to scrape each pod twice a second.
        port: The pods' metrics port.
    """

    def __init__(
        self, cluster: KindCluster, namespace: str, name: str, *, agents: bool = False, port: int = PORT
    ) -> None:
        self.sizes: list[Size] = []
        self.written: list[Written] = []
        self.agents: list[Agent] = []
        self._cluster = cluster
        self._namespace = namespace
        self._name = name
        self._port = port
        self._stop = threading.Event()
        apps, core = f"/apis/apps/v1/namespaces/{namespace}", f"/api/v1/namespaces/{namespace}"
        targets: list[Callable[[], None]] = [
            lambda: self._follow(f"{apps}/deployments", name, self._on_deployment),
            lambda: self._follow(f"{core}/configmaps", f"{name}-settings", self._on_settings),
            *([self._follow_agents] if agents else []),
        ]
        self._threads = [threading.Thread(target=target, daemon=True) for target in targets]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()  # the threads exit at their next event, or with the process

    @property
    def replicas(self) -> int:
        """The target's current spec.replicas, or 0 before it was first observed."""
        return self.sizes[-1].replicas if self.sizes else 0

    def replicas_between(self, since: float, until: float) -> list[int]:
        """Return the successive values of spec.replicas in [since, until), starting with the initial one."""
        before = [size.replicas for size in self.sizes if size.at < since][-1:]
        steps = before + [size.replicas for size in self.sizes if since <= size.at < until]
        return steps[:1] + [after for previous, after in pairwise(steps) if after != previous]

    def workers_between(self, since: float, until: float) -> list[int]:
        """Return the successive worker limits in [since, until), starting with the initial one."""
        before = [each.workers for each in self.written if each.at < since][-1:]
        steps = before + [each.workers for each in self.written if since <= each.at < until]
        return steps[:1] + [after for previous, after in pairwise(steps) if after != previous]

    def seconds_until_applied(self, write: Written) -> dict[str, float]:
        """Return the seconds until each serving agent reported a write's generation, or inf if it never did."""
        serving = {seen.pod for seen in self.agents if write.at - AGENT_AGE_SECONDS <= seen.at <= write.at}
        return {
            pod: next(
                (
                    seen.at - write.at
                    for seen in self.agents
                    if seen.pod == pod and seen.at > write.at and seen.generation >= write.settings["generation"]
                ),
                float("inf"),
            )
            for pod in serving
        }

    def _on_deployment(self, body: dict[str, Any]) -> None:
        status, spec = body.get("status") or {}, body["spec"]
        generation = int(body["metadata"]["generation"])
        self.sizes.append(Size(time.time(), spec["replicas"], status.get("availableReplicas") or 0, generation))

    def _on_settings(self, body: dict[str, Any]) -> None:
        files = body.get("data") or {}
        settings = json.loads(files.get("tuning.json", "null"))
        if settings and (not self.written or self.written[-1].settings != settings):
            self.written.append(Written(time.time(), settings, files))

    def _follow(self, path: str, name: str, on_change: Callable[[dict[str, Any]], None]) -> None:
        while not self._stop.is_set():
            with tolerated(requests.RequestException, ValueError):
                for body in self._changes(path, name):
                    if self._stop.is_set():
                        return
                    on_change(body)
            self._stop.wait(0.5)

    def _changes(self, path: str, name: str) -> Iterator[dict[str, Any]]:
        """Watch one object, and yield its current state first."""
        params = {"watch": "true", "fieldSelector": f"metadata.name={name}", "timeoutSeconds": str(WATCH_SECONDS)}
        cluster = self._cluster
        with requests.Session() as session:
            session.trust_env = False  # no proxy for 127.0.0.1
            with session.get(
                f"{cluster.url}{path}",
                params=params,
                headers={"Authorization": f"Bearer {cluster.token}"},
                verify=str(cluster.ca),
                stream=True,
                timeout=(5.0, IDLE_SECONDS),
            ) as response:
                response.raise_for_status()
                for line in response.iter_lines(chunk_size=None):
                    change = json.loads(line)
                    if change["type"] in {"ADDED", "MODIFIED"}:
                        yield change["object"]

    def _follow_agents(self) -> None:
        while not self._stop.wait(AGENT_POLL_SECONDS):
            with tolerated(requests.RequestException, KeyError):
                for pod in self._cluster.ready_pods_of(self._namespace, self._name):
                    self._read_agent(pod["metadata"]["name"])

    def _read_agent(self, pod: str) -> None:
        response = self._cluster.http(self._namespace, f"pods/{pod}:{self._port}", "metrics")
        if not response.ok:
            return  # the pod is terminating
        found = {metric: int(float(value)) for metric, value in _METRIC.findall(response.text)}
        seen = Agent(
            time.time(),
            pod,
            found["agent_worker_limit"],
            found["agent_tuning_applied_generation"],
            found["agent_inflight_requests"],
            found.get("agent_breaker_state"),
        )
        self.agents.append(seen)
