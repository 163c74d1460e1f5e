"""What a workload's manifest means for the drain of its pods, and the warnings about that. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.api.grace import KUBERNETES_GRACE_SECONDS
from agentscaler.files.manifest_objects import Body, at, title
from agentscaler.sidecar.running import args_of
from agentscaler.sidecar.shutdown import (
    GRACE_FIELD,
    OWN_HOOK_WARNING,
    agent_has_own_hook,
    drain_facts,
    drain_limits,
)
from agentscaler_cli.workload.single_copy import rollout_outage


def wait_is_outage(workload: Body) -> bool:
    """Return whether a rollout leaves the service without a pod until the old one has terminated.

    The operator corrects this in the gates' settings when the count or the strategy changes.
    """
    pod = at(workload, "spec", "template", "spec") or {}
    has_lost_count = workload["kind"] == "StatefulSet" and at(workload, "spec", "replicas") is None
    if has_lost_count and drain_limits(pod).grace_seconds:  # The injection of its gate has removed the count.
        return drain_facts(pod).wait_is_outage
    return bool(rollout_outage(workload))


def drain_warnings(owner: Body, pod: Body) -> Iterator[str]:
    """Yield what limits the drain of a pod spec.

    Args:
        owner: The workload.
        pod: `spec` of its pod template, with the changes of the command.
    """
    if args_of(pod).agent is not None and drain_facts(pod).wait_is_outage:
        cause = "has one pod" if owner["kind"] == "StatefulSet" else "has the strategy Recreate"
        yield (
            f"While {title(owner)} {cause}, no pod serves during the drain of a release. The gate therefore waits "
            "only for work that it sees. If the agent has silent jobs that must finish, set "
            "spec.jobs.maxDurationSeconds."
        )
    if agent_has_own_hook(pod):
        yield f"{title(owner)}: {OWN_HOOK_WARNING}"


def short_grace_warning(pod: Body) -> str | None:
    """Return a warning if the grace period of a pod spec is unlikely to cover a run."""
    grace = pod.get(GRACE_FIELD, KUBERNETES_GRACE_SECONDS)
    if grace is not None and grace > KUBERNETES_GRACE_SECONDS:
        return None
    return (
        f"terminationGracePeriodSeconds is {KUBERNETES_GRACE_SECONDS if grace is None else grace}, so runs that need "
        "longer to finish are cut off when a pod terminates. Set it higher than your longest run."
    )
