"""Leaves the replica count of a workload to the operator: removes `replicas`, and retires the chart's autoscaler.

A chart's own switch for its autoscaler is not safe, because most charts set `replicas` once it is off. With this edit,
that switch stays on. A release that skips the edit then brings back the autoscaler, which the operator reports, and
does not reset the count.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from agentscaler.files.manifest_objects import Body, at, title
from agentscaler.kube.read.autoscalers import PAUSED
from agentscaler.kube.read.conflicts import replicas_mode
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler_cli.inject.stream import Stream
from agentscaler_cli.workload.model import HPA, SCALED_OBJECT

AUTOSCALERS: Final = (HPA, SCALED_OBJECT)


def release_count(
    stream: Stream, workload: Body, autoscalers: Sequence[Body], record: AgentDeploymentRecord, *, has_autoscaler: bool
) -> Iterator[str]:
    """Remove the workload's `replicas` if something else sets it. In mode Auto, also retire its autoscalers.

    Args:
        stream: The manifests.
        workload: The workload among them.
        autoscalers: Its autoscalers among them.
        record: Its AgentDeployment.
        has_autoscaler: Whether that object names an autoscaler, which other manifests may contain.

    Yields:
        Warnings about a count that the user may not expect.
    """
    if replicas_mode(record) == "Recommend" and not autoscalers and not has_autoscaler:
        stated = at(workload, "spec", "replicas")
        minimum = at(dict(record.spec_raw), "tuning", "replicas", "min")
        if isinstance(stated, int) and isinstance(minimum, int) and stated < minimum:
            yield (
                f"The manifest sets the replicas of {title(workload)} to {stated}, below the minimum of {minimum}. "
                "In mode Recommend, that count applies. Raise it in the manifest or in the chart's values."
            )
        return
    stream.remove_replicas(workload)
    for autoscaler in autoscalers:
        if not record.spec_raw:
            yield (
                f"{title(autoscaler)} scales {title(workload)}, so the operator sets no replica count. To replace it, "
                "pass an AgentDeployment with spec.tuning.replicas.mode: Auto."
            )
        elif replicas_mode(record) == "Auto":
            _retire(stream, autoscaler)


def _retire(stream: Stream, autoscaler: Body) -> None:
    if autoscaler["kind"] == SCALED_OBJECT:
        # KEDA can reset the count when a ScaledObject is deleted. A pause always keeps it.
        metadata = autoscaler["metadata"]
        metadata["annotations"] = {**(metadata.get("annotations") or {}), PAUSED: "true"}
    else:
        stream.remove(autoscaler)
