"""Starts the load, and saves the raw data while it runs."""

from __future__ import annotations

import gzip
import json
import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import requests

from benchmarks.live import manifests, recording
from benchmarks.live.arms import Arm, Scaler
from benchmarks.live.deploy import operator_namespace
from benchmarks.live.manifests import LOAD_NAMESPACE, Object
from benchmarks.live.plan import TIMEOUT_SECONDS, Plan
from benchmarks.live.recording import CpuTime, Sample
from harness.administrator import checked, is_true
from harness.kind import operator
from harness.kind.cluster import NAME_LABEL, READY_SECONDS, KindCluster
from harness.kind.stages import say
from harness.process import wait_until

SAMPLE_SECONDS = 2.0
DECISIONS_SECONDS = 60.0
"""An operator keeps only the latest decisions of an object, so they are fetched during the run."""
LOAD_POD = f"/api/v1/namespaces/{LOAD_NAMESPACE}/pods/load"
AGENT_DEPLOYMENTS = "/apis/agentscaler.dev/v1alpha1/agentdeployments"
HPAS = "/apis/autoscaling/v2/horizontalpodautoscalers"


class Recorder:
    """Records one execution of a plan in a directory."""

    def __init__(self, cluster: KindCluster, plan: Plan, arms: Sequence[Arm], directory: Path) -> None:
        self._cluster = cluster
        self._plan = plan
        self._arms = arms
        self._directory = directory
        self._start = 0.0
        self._written: set[str] = set()

    def record(self) -> None:
        """Run the load to its end. Logs and metrics are saved even after an interruption."""
        self._cluster.apply(manifests.load(self._plan, self._arms))
        self._start = float(wait_until(self._load_output, READY_SECONDS, "the load generator", every_seconds=0.5)[0])
        try:
            decisions_due = DECISIONS_SECONDS
            while not self._has_ended():
                time.sleep(SAMPLE_SECONDS - self._second() % SAMPLE_SECONDS)
                try:
                    samples = self._sample()
                    if self._second() >= decisions_due:
                        decisions_due += DECISIONS_SECONDS
                        self._save_decisions()
                        pods = ", ".join(f"{each.arm} {each.pods}" for each in samples)
                        say(f"{self._second():.0f} of {self._plan.seconds:.0f} s, pods: {pods}")
                except requests.RequestException as error:  # a long gap makes the run invalid
                    say(f"no sample at {self._second():.0f} s: {error}")
        finally:
            runs = [line for line in self._load_output() if line.startswith("{")]
            (self._directory / recording.RUNS).write_text("".join(f"{line}\n" for line in runs))
            self._save_decisions()
            self._save_metrics()

    def _second(self) -> float:
        return round(time.time() - self._start, 2)

    def _load_output(self) -> list[str]:
        response = self._cluster.request("GET", f"{LOAD_POD}/log")
        return response.text.splitlines() if response.ok else []

    def _has_ended(self) -> bool:
        overtime = self._second() - self._plan.seconds - max(arm.agent.delay_seconds for arm in self._arms)
        if overtime < 0:
            return False
        return overtime > TIMEOUT_SECONDS or self._cluster.get(LOAD_POD)["status"]["phase"] != "Running"

    def _sample(self) -> list[Sample]:
        second = self._second()
        recording.append(self._directory / recording.CPU, asdict(cpu_time(second, Path("/proc/stat").read_text())))
        deployments = self._list("/apis/apps/v1/deployments")
        pods = self._list("/api/v1/pods")
        scalers = self._list(AGENT_DEPLOYMENTS) + self._list(HPAS)
        samples = [sample_of(arm, second - arm.agent.delay_seconds, deployments, pods, scalers) for arm in self._arms]
        for sample in samples:
            recording.append(self._directory / recording.SAMPLES, asdict(sample))
        for file, objects in (("status.jsonl", scalers), ("pods.jsonl", pods)):
            for each in objects:
                meta = each["metadata"]
                self._append_once(file, f"{meta['name']}.{meta['namespace']}", "status", each.get("status"))
        return samples

    def _list(self, path: str) -> list[Object]:
        others = ("kube-system", "monitoring", LOAD_NAMESPACE, *map(operator_namespace, Scaler))
        selector = ",".join(f"metadata.namespace!={each}" for each in others)
        items: list[Object] = checked(self._cluster.request("GET", path, params={"fieldSelector": selector}))["items"]
        return items

    def _save_decisions(self) -> None:
        for arm in self._arms:
            if arm.scaler is not Scaler.KEDA:
                home = operator_namespace(arm.scaler)
                for record in operator.records(self._cluster, arm.scaler.value, arm.agent.name, operator=home):
                    self._append_once("decisions.jsonl", arm.name, "record", record)

    def _append_once(self, file: str, name: str, key: str, value: Any) -> None:
        identity = json.dumps([name, value])
        if identity not in self._written:
            self._written.add(identity)
            row = {"second": self._second(), "time": round(time.time(), 2), "name": name, key: value}
            recording.append(self._directory / file, row)

    def _save_metrics(self) -> None:
        query = {"query": f'{{namespace=~"{"|".join(Scaler)}"}}[{max(self._second(), 0) + 60:.0f}s]'}
        response = self._cluster.http("monitoring", "services/prometheus:http", "api/v1/query", params=query)
        (self._directory / recording.METRICS).write_bytes(gzip.compress(response.content, compresslevel=1))


def save_logs(cluster: KindCluster, arms: Sequence[Arm], directory: Path) -> None:
    """Save the logs of the autoscalers, the events and the final objects. They also explain a failed set-up."""
    commands = {
        "events.txt": ("get", "events", "--all-namespaces", "--sort-by=.lastTimestamp"),
        "objects.yaml": ("get", "agentdeployments,scaledobjects,deployments", "--all-namespaces", "--output=yaml"),
        "node.txt": ("describe", "nodes"),
    }
    for scaler in {arm.scaler for arm in arms}:
        namespace = operator_namespace(scaler)
        commands[f"{namespace}.log"] = ("logs", f"--namespace={namespace}", "--selector=pod-template-hash", "--tail=-1")
    for file, arguments in commands.items():
        done = cluster.kubectl(*arguments, check=False)
        (directory / file).write_text(done.stdout + done.stderr)


def cpu_time(second: float, proc_stat: str) -> CpuTime:
    """Parse /proc/stat. Time that a hypervisor stole counts as busy, because the pods could not use it."""
    ticks = [int(each) for each in proc_stat.split()[1:9]]
    idle, iowait = ticks[3:5]
    return CpuTime(second, sum(ticks) - idle - iowait, sum(ticks))


def sample_of(
    arm: Arm, second: float, deployments: Sequence[Object], pods: Sequence[Object], scalers: Sequence[Object]
) -> Sample:
    """Summarize the objects of one arm. `scalers` are AgentDeployments and HPAs."""
    name, is_keda = arm.agent.name, arm.scaler is Scaler.KEDA

    def named(objects: Sequence[Object], wanted: str) -> Object:
        key = (arm.scaler, wanted)
        return next(each for each in objects if (each["metadata"]["namespace"], each["metadata"]["name"]) == key)

    own = [
        pod
        for pod in pods
        if pod["metadata"]["namespace"] == arm.scaler
        and pod["metadata"]["labels"].get("app" if is_keda else NAME_LABEL) == name
        and pod["status"]["phase"] not in ("Succeeded", "Failed")
    ]
    active = [pod for pod in own if "deletionTimestamp" not in pod["metadata"]]
    scaler, condition = (f"keda-hpa-{name}", "ScalingActive") if is_keda else (name, "MetricsAvailable")
    return Sample(
        arm=arm.name,
        second=second,
        replicas=named(deployments, name)["spec"]["replicas"],
        pods=len(own),
        ready=sum(is_true(pod, "Ready") for pod in active),
        pending=tuple(pod["metadata"]["name"] for pod in active if pod["status"]["phase"] == "Pending"),
        has_metrics=is_true(named(scalers, scaler), condition),
    )
