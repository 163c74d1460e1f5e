"""The limits that pods actually have. A LimitRange, a VPA or an in-place resize does not change the template."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from agentscaler.kube.read.live_state import DeploymentFacts, Limits, PodFacts

REREAD_SECONDS: Final = 300.0
"""How often the pods of an unchanged Deployment are read, because an in-place resize does not show on it."""
SINGLE_READS: Final = 20
"""The most unchanged adopted Deployments to read again in one round, since each takes its own LIST."""


@dataclass(frozen=True, slots=True)
class _Seen:
    limits: Mapping[str, Limits]
    template: str
    """Fingerprint of these pods' template; empty if no pod had the Deployment's current template."""
    at: float


class PodLimits:
    """The limits of all Deployments, cached between reads of their pods."""

    def __init__(self) -> None:
        """Start with an empty cache."""
        self._seen: dict[str, _Seen] = {}

    def due(self, deployments: Iterable[DeploymentFacts], clock: float) -> list[DeploymentFacts]:
        """Return the Deployments whose pods must be read: all with unknown limits, and some with old ones.

        A rollout may start and finish between two rounds, so limits seen for another template count as unknown.

        Args:
            deployments: The Deployments of this round.
            clock: Monotonic seconds.
        """
        unknown: list[DeploymentFacts] = []
        old: list[tuple[float, DeploymentFacts]] = []
        for deployment in deployments:
            seen = self._seen.get(deployment.uid)
            if not deployment.status_replicas:
                continue
            if seen is None or seen.template != deployment.template_fingerprint:
                unknown.append(deployment)
            elif clock - seen.at >= REREAD_SECONDS:
                old.append((seen.at, deployment))
        single = sorted((each for each in old if not each[1].owned), key=lambda each: each[0])
        return [*unknown, *(each for _, each in old if each.owned), *(each for _, each in single[:SINGLE_READS])]

    def learn(self, deployment: DeploymentFacts, pods: Sequence[PodFacts], clock: float) -> None:
        """Record the limits of a Deployment's pods, if it has any.

        Args:
            deployment: The Deployment, as read together with the pods.
            pods: All its pods.
            clock: Monotonic seconds.
        """
        alive = [pod for pod in pods if not pod.terminating]
        current = [pod for pod in alive if pod.current]
        if alive:
            template = deployment.template_fingerprint if current else ""
            self._seen[deployment.uid] = _Seen(_smallest_limits(current or alive), template, clock)

    def of(self, deployment: DeploymentFacts) -> Mapping[str, Limits]:
        """Return the limits by container; empty if no pod has shown them, so that the template's are the best guess."""
        seen = self._seen.get(deployment.uid)
        if seen is None or (not deployment.status_replicas and seen.template != deployment.template_fingerprint):
            return {}
        return seen.limits

    def forget_all_but(self, uids: Collection[str]) -> None:
        """Forget Deployments that are gone.

        Args:
            uids: Uids of the Deployments that still exist.
        """
        for uid in self._seen.keys() - uids:
            del self._seen[uid]


def _smallest_limits(pods: Sequence[PodFacts]) -> Mapping[str, Limits]:
    """Return the smallest limits, which are those of the worst pod while a resize is in progress."""
    names = {name for pod in pods for name in pod.limits}
    found = {name: [pod.limits[name] for pod in pods if name in pod.limits] for name in names}
    return MappingProxyType(
        {
            name: Limits(
                min((each.memory_bytes for each in limits if each.memory_bytes is not None), default=None),
                min((each.cpu_cores for each in limits if each.cpu_cores is not None), default=None),
            )
            for name, limits in found.items()
        }
    )
