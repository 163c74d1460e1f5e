"""The series of one pod: those of a recorded gate, and the ones of cAdvisor that the operator selects."""

from __future__ import annotations

import re

from benchmarks.scale.recording import RUNS

GATE = "agentscaler-gate"
CGROUPS = {
    "agent": 'container="agent",image="agent:1",id="/kubepods/@POD@/agent"',
    "gate": f'container="{GATE}",image="agentscaler:1",id="/kubepods/@POD@/gate"',
    "pause": 'image="pause:3.10",id="/kubepods/@POD@/pause"',
    "pod": 'id="/kubepods/@POD@"',
}
"""The labels of the cgroups for which cAdvisor has series."""
MEMORY = {name: f"container_memory_working_set_bytes{{{labels}}}" for name, labels in CGROUPS.items()}
CPU = {name: f"container_cpu_usage_seconds_total{{{labels}}}" for name, labels in CGROUPS.items()}
_LABEL = re.compile(r'(?:le|concurrency)="([^"]*)"')


class Series:
    """An ordered set of series. A key is a name with its labels, as the gate writes them.

    Attributes:
        recorded: The values of the gate's series at the end of the recording.
        per_run: What one run has added to each counter without buckets or levels, if it has added anything.
    """

    def __init__(self, scrape: str) -> None:
        samples = (line.rpartition(" ") for line in scrape.splitlines() if not line.startswith("#"))
        self.recorded = {key: float(value) for key, _, value in samples}
        self.per_run = {
            key: value / RUNS
            for key, value in self.recorded.items()
            if value and key.partition("{")[0].endswith("_total") and not _LABEL.search(key) and "cohort" not in key
        }

    def bounds(self, prefix: str, containing: str = "") -> list[tuple[float, str]]:
        """Return the buckets or levels of one metric in ascending order: the upper bound and the key of each.

        Raises:
            LookupError: The gate exports none.
        """
        keys = (key for key in self.recorded if key.startswith(prefix + "{") and containing in key)
        found = sorted((float(_LABEL.findall(key)[0]), key) for key in keys)
        if not found:
            raise LookupError(f"the recorded gate has no series of {prefix}")
        return found


def template(keys: list[str]) -> str:
    """Return the text of a scrape for `%`, with the placeholders that `of_pod` replaces."""
    lines = []
    for key in keys:
        name, _, own = key.removesuffix("}").partition("{")
        target = "" if name.startswith("container_") else f'container="{GATE}"'
        labels = ",".join(filter(None, ('namespace="@NAMESPACE@",pod="@POD@"', target, own)))
        lines.append(f"{name}{{{labels}}} %.12g\n")
    return "".join(lines)


def of_pod(text: str, namespace: str, pod: str) -> str:
    """Put the names of a pod into a template."""
    return text.replace("@NAMESPACE@", namespace).replace("@POD@", pod)
