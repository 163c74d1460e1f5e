"""Sends streams to a gated pod on kind, and reads what they cost its gate."""

from __future__ import annotations

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler.sidecar.running import sidecar_of
from benchmarks.gate import streaming
from benchmarks.gate.limit_manifests import Body, command
from harness.kind.cluster import KindCluster
from harness.process import wait_until

_RAMPED_UP = 0.85
"""The share of the streams that must be open before the measurement starts. Some are always between two runs."""


@dataclass(frozen=True)
class Row:
    """One pod under one load. The failed probes are those of all its containers during that load."""

    cpu_limit: str | None
    streams: int
    seen: streaming.Seen
    millicores: float
    throttled_periods: int
    periods: int
    throttled_share: float
    failed_probes: int
    load_average: float


@dataclass(frozen=True)
class _Usage:
    """The counters of the gate at one time."""

    at: float
    cpu_seconds: float
    throttled_seconds: float
    throttled_periods: int
    periods: int


class GatedPod:
    """A ready pod with a gate."""

    def __init__(self, cluster: KindCluster, namespace: str, name: str) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._name = name
        self._metric = partial(cluster.metric, namespace, name, port=ADMIN_PORT)
        self._pod: Body = cluster.get(f"/api/v1/namespaces/{namespace}/pods/{name}")
        self._cpu_limit = sidecar_of(self._pod["spec"])["resources"]["limits"].get("cpu")
        (gate,) = self._pod["status"]["initContainerStatuses"]
        pattern = f"*{gate['containerID'].rpartition('/')[2]}*/cpu*.stat"  # cgroup v1 has two files
        self._statistics = cluster.node_exec("find", "/sys/fs/cgroup", "-path", pattern).split()

    def measure(self, streams: int, seconds: float) -> Row:
        """Send one load from the clients' pod. Read the gate's counters only while all streams are open."""
        port = self._pod["spec"]["containers"][0]["ports"][0]["containerPort"]
        clients = command("clients", self._pod["status"]["podIP"], port, f"--streams={streams}", f"--seconds={seconds}")
        failed_probes_before = self._failed_probes()
        with ThreadPoolExecutor(1) as background:
            load = background.submit(self._cluster.exec, self._namespace, "clients", *clients)
            wait_until(
                lambda: self._metric("agent_inflight_requests") >= _RAMPED_UP * streams,
                streaming.PATIENCE_SECONDS,
                f"{streams} open streams",
                every_seconds=0.5,
            )
            before = self._usage()
            time.sleep(seconds - 2 * streaming.RUN_SECONDS)
            after = self._usage()
        elapsed = after.at - before.at
        return Row(
            cpu_limit=self._cpu_limit,
            streams=streams,
            seen=streaming.Seen(**json.loads(load.result())),
            millicores=1000 * (after.cpu_seconds - before.cpu_seconds) / elapsed,
            throttled_periods=after.throttled_periods - before.throttled_periods,
            periods=after.periods - before.periods,
            throttled_share=(after.throttled_seconds - before.throttled_seconds) / elapsed,
            failed_probes=self._failed_probes() - failed_probes_before,
            load_average=os.getloadavg()[0],
        )

    def _failed_probes(self) -> int:
        """Return the kubelet's own count. Events are rate-limited, and would miss some."""
        lines = self._cluster.kubectl("get", f"--raw=/api/v1/nodes/{self._cluster.node}/proxy/metrics/probes").stdout
        labels = (f'namespace="{self._namespace}"', f'pod="{self._name}"')
        probes = [line for line in lines.splitlines() if line.startswith("prober_probe_total")]
        own = [line for line in probes if all(label in line for label in labels)]
        if not own:
            raise RuntimeError(f"The kubelet reports no probes of the pod {self._name}.")
        return sum(int(line.rpartition(" ")[2]) for line in own if 'result="successful"' not in line)

    def _usage(self) -> _Usage:
        """Read the cgroup on the node, because a command in the container would use the gate's quota."""
        kernel = dict(line.split() for line in self._cluster.node_exec("cat", *self._statistics).splitlines())
        return _Usage(
            at=time.monotonic(),
            cpu_seconds=_cpu_seconds(kernel),
            throttled_seconds=self._metric("agent_gate_throttled_seconds_total") if self._cpu_limit else 0.0,
            throttled_periods=int(kernel["nr_throttled"]),
            periods=int(kernel["nr_periods"]),
        )


def _cpu_seconds(kernel: dict[str, str]) -> float:
    """Return the CPU time of a cgroup. Version 2 counts microseconds, and version 1 hundredths of a second."""
    if "usage_usec" in kernel:
        return int(kernel["usage_usec"]) / 1e6
    return (int(kernel["user"]) + int(kernel["system"])) / 100
