"""Finds out whether the agent exits on SIGTERM, from the way in which its pods end. Pure.

An agent that ignores SIGTERM stays for its whole grace period, which cannot be shortened once it has begun. Until a pod
has been seen to end before its deadline, the default period therefore ignores measured runs, and a scale-in grants no
longer period to an idle pod.

The evidence outlasts its revision, because a service may remove no pod between two releases. It ends when a pod of
another revision has no runs, and is killed at its deadline all the same.
"""

from __future__ import annotations

from typing import Final

from agentscaler.controller.write_progress import WriteProgress
from agentscaler.kube.read.live_state import LiveState, PodFacts

CLOCK_MARGIN_SECONDS: Final = 10.0
"""A pod that ends this close to its deadline may have been killed, because the clocks of the nodes differ."""


def watch_exits(live: LiveState, progress: WriteProgress, now: float) -> None:
    """Update `progress.template.exiting_revision` with the terminating pods that have gone since the last pass."""
    if not live.pods_known or live.unread:
        return
    template = progress.template
    present = {pod.uid for pod in live.pods}
    idle_pods = {pod.name for pod in progress.scale.terminating_pods if pod.runs == 0}
    for pod in (each for each in template.terminating_pods if each.uid not in present):
        if now < pod.deleted_at + pod.deletion_grace_seconds - CLOCK_MARGIN_SECONDS:
            template.exiting_revision = pod.template_hash
        elif pod.name in idle_pods and pod.template_hash != template.exiting_revision:
            template.exiting_revision = ""
    template.terminating_pods = tuple(filter(_is_evidence, live.pods))


def _is_evidence(pod: PodFacts) -> bool:
    """Return whether the end of a pod would show that a longer period is harmless and protects its runs."""
    # A pod whose agent has not started, or waits for a restart, ends at once in any case.
    has_running_agent = (pod.ready or pod.was_ready) and not pod.restarts
    # The timeout of a mesh proxy or a load balancer would still abort the runs. A scale-in would rely on the longer
    # period, and abort more of them.
    has_other_timeout = pod.mesh is not None or pod.has_readiness_gate
    return pod.terminating and has_running_agent and not has_other_timeout
