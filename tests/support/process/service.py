"""One AgentDeployment under the whole operator, with methods to change and observe it."""

from __future__ import annotations

import json
import re
import threading
import time
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, cast

import requests

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from harness.cluster import ControlPlane
from harness.load import Load
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, wait_until

if TYPE_CHECKING:
    from tests.support.process.stage import RunningOperator

NAMESPACE = "whole"
TIME_SCALE = 0.2
POLL_SECONDS = 0.5
"""The operator under test decides once per second, so at most one change happens between two polls."""
Json = dict[str, Any]


class Seen(NamedTuple):
    """The replicas and settings of a Deployment from one moment on."""

    at: float
    replicas: int
    tuning: Json

    @property
    def workers(self) -> int:
        return int(self.tuning.get("workers", {}).get("maxConcurrent", 0))


class Watcher:
    """Records every change of replicas and settings in a background thread."""

    def __init__(self, cluster: ControlPlane) -> None:
        self._cluster = cluster
        self._stop = threading.Event()
        self._polled_at = 0.0
        self._seen: dict[str, list[Seen]] = {}
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def seen(self, name: str, since: float = 0.0) -> list[Seen]:
        """Poll once more, and return the state at `since` and all later changes."""
        asked_at = time.time()
        wait_until(lambda: self._polled_at > asked_at, WAIT_TIMEOUT_SECONDS, "one more poll of the Deployments")
        return self.noted(name, since)

    def noted(self, name: str, since: float = 0.0) -> list[Seen]:
        """Like `seen`, but without waiting for another poll."""
        changes = list(self._seen.get(name, ()))
        first = max((at for at, change in enumerate(changes) if change.at <= since), default=0)
        return changes[first:]

    def close(self) -> None:
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stop.wait(POLL_SECONDS):
            try:
                self._poll()
            except (requests.RequestException, KeyError):
                continue  # the API server is unavailable

    def _poll(self) -> None:
        now = time.time()
        # Settings are written before their Deployment. Reading in this order never shows a Deployment without them.
        deployments = self._cluster.get(DEPLOYMENTS.path(NAMESPACE))["items"]
        maps = self._cluster.get(CONFIG_MAPS.path(NAMESPACE))["items"]
        files = {each["metadata"]["name"]: each.get("data", {}).get("tuning.json", "") for each in maps}
        for each in deployments:
            name = each["metadata"]["name"]
            try:
                tuning = json.loads(files.get(f"{name}-settings") or "{}")
            except ValueError:
                tuning = {}
            new = Seen(now, each["spec"]["replicas"], tuning)
            known = self._seen.setdefault(name, [])
            if not known or known[-1][1:] != new[1:]:
                known.append(new)
        self._polled_at = now


def template(
    *, real: bool = True, memory: str | None = "1Gi", time_scale: float = TIME_SCALE, args: tuple[str, ...] = ()
) -> Json:
    """A pod template; `real`: its pods run as processes, otherwise they are only simulated."""
    scales = ("--time-scale", str(time_scale), "--memory-scale", "0.002", "--drain-linger-seconds", "0.2")
    container: Json = {"name": "agent", "image": "agent:1", "args": [*scales, *args]}
    if memory is not None:
        container["resources"] = {"limits": {"memory": memory}}
    labels = {"agentscaler.dev/process": "true"} if real else {}
    return {
        "metadata": {"labels": labels},
        "spec": {"terminationGracePeriodSeconds": 5, "containers": [container]},
    }


def reference(name: str) -> Json:
    return {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}


def foreign(name: str, pod: Json, replicas: int = 1) -> Json:
    labels = {"app": name, **pod["metadata"]["labels"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {**pod, "metadata": {"labels": labels}},
        },
    }


class Service:
    """One AgentDeployment with its Deployment, pods and load."""

    def __init__(self, stage: RunningOperator, name: str, target: str) -> None:
        self.stage = stage
        self.name = name
        self.target = target
        self._load: Load | None = None

    def edit(self, **spec: Any) -> None:
        """Apply a merge patch to the spec, as `kubectl edit` does."""
        self.stage.merge(AGENT_DEPLOYMENTS.path(NAMESPACE, self.name), {"spec": spec})

    def load(self, rate_per_second: float, memory_factor: float | None = None) -> None:
        """Send requests at this rate from now on."""
        if self._load is None:
            load = Load(
                self.stage.fleet.url,
                NAMESPACE,
                self.target,
                rate_per_second=rate_per_second,
                max_duration_seconds=3600,
                memory_factor=memory_factor,
            )
            self._load = self.stage.stack.enter_context(load)
        self._load.set_body(memory_factor, 0)
        self._load.set_rate(rate_per_second)

    def delete(self) -> None:
        """Stop the load and delete the object, so that later tests do not share the CPU with its pods."""
        if self._load is not None:
            self._load.process.stop()
        self.stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(NAMESPACE, self.name))

    def until_edited(self, **spec: Any) -> None:
        """Edit the spec, and wait until the operator has reconciled the change."""
        self.edit(**spec)
        generation = self.body["metadata"]["generation"]
        self.until(lambda: self.status.get("observedGeneration") == generation, "the edit observed")

    @property
    def body(self) -> Json:
        return self.stage.cluster.get(AGENT_DEPLOYMENTS.path(NAMESPACE, self.name))

    @property
    def status(self) -> Json:
        return cast("Json", self.body.get("status") or {})

    def condition(self, kind: str) -> Json:
        return next((each for each in self.status.get("conditions", ()) if each["type"] == kind), {})

    @property
    def deployment(self) -> Json:
        return self.stage.cluster.get(DEPLOYMENTS.path(NAMESPACE, self.target))

    @property
    def replicas(self) -> int:
        return int(self.deployment["spec"]["replicas"])

    @property
    def tuning(self) -> Json:
        data = self.stage.cluster.get(CONFIG_MAPS.path(NAMESPACE, f"{self.name}-settings"))["data"]
        return cast("Json", json.loads(data["tuning.json"]))

    @property
    def problems(self) -> set[tuple[str, str]]:
        """The problems that the operator exports for the per-service alerts, each with its detail."""
        text = requests.get(f"http://127.0.0.1:{self.stage.port}/metrics", timeout=REQUEST_SECONDS).text
        series = rf'agentscaler_service_problem{{detail="(.*)",name="{self.name}",namespace=".*",problem="(.*)"}}'
        return {(problem, detail) for detail, problem in re.findall(series, text)}

    def urls(self) -> dict[str, str]:
        """Return the URLs of the ready agents, by pod."""
        return dict(self.stage.fleet.endpoints(NAMESPACE, self.target))

    def metric(self, name: str) -> list[float]:
        """Scrape an unlabeled metric from each ready agent."""
        found = []
        for url in self.urls().values():
            line = re.search(
                rf"^{name} (\S+)$", requests.get(f"{url}/metrics", timeout=REQUEST_SECONDS).text, re.MULTILINE
            )
            assert line is not None, name
            found.append(float(line[1]))
        return found

    def lowest(self, name: str) -> float:
        """Return the lowest value of the ready agents, or -inf if none is ready, as happens briefly under load."""
        return min(self.metric(name), default=-inf)

    def until(self, condition: Callable[[], Any], what: str, seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
        """Wait for a condition, and add the current state to a timeout. Polling is slow, to save CPU."""
        poll_at, failure = 0.0, "none"

        def holds() -> Any:
            nonlocal poll_at, failure
            if time.monotonic() < poll_at:
                return False
            self.stage.operator.check()
            try:
                found = condition()
            except requests.RequestException as error:  # the object does not exist yet, or no longer
                found, failure = False, repr(error)
            poll_at = time.monotonic() + POLL_SECONDS
            return found

        try:
            wait_until(holds, seconds, what)
        except TimeoutError as error:
            keys = ("conditions", "settings", "recommended", "diagnosis", "lastDecision", "records")
            status = {key: value for key, value in self.status.items() if key in keys}
            error.add_note(f"last failed request: {failure}")
            error.add_note(f"status of {self.name}: {json.dumps(status, indent=1)}")
            error.add_note("\n".join(map(str, ["seen:", *self.stage.watcher.noted(self.target)])))
            raise

    def until_condition(
        self, kind: str, status: str, reason: str | None = None, seconds: float = WAIT_TIMEOUT_SECONDS
    ) -> Json:
        """Wait for a condition and return it."""

        def holds() -> bool:
            found = self.condition(kind)
            return found.get("status") == status and reason in {None, found["reason"]}

        self.until(holds, f"{kind}={status} {reason or ''}", seconds)
        return self.condition(kind)

    def until_decided(self) -> None:
        """Wait for one more decision on this object."""
        since = time.time()

        def is_decided() -> bool:
            latest = self.stage.records(self.name)[-1]
            return bool(latest.get("repeated_at", latest["now"]) > since)

        self.until(is_decided, "one more decision")

    def until_pods(self, ready: int) -> None:
        """Wait until the status reports this many ready pods."""
        self.until(lambda: self.status.get("readyReplicas", 0) == ready, f"{ready} ready pods in status")

    def until_without(self, kind: str, reason: str) -> None:
        """Wait until a condition no longer has this reason."""
        self.until(lambda: self.condition(kind).get("reason") != reason, f"{kind} without {reason}")

    def until_size(self, replicas: int, seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
        self.until(lambda: self.replicas == replicas, f"{replicas} replicas of {self.name}", seconds)

    def until_serving(self, pods: int = 1) -> None:
        """Wait until this many agents are ready and the object is Ready."""
        self.until(lambda: len(self.urls()) == pods, f"{pods} ready agents")
        self.until_condition("Ready", "True")

    def seen(self, since: float = 0.0) -> list[Seen]:
        return self.stage.watcher.seen(self.target, since)
