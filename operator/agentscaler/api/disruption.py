"""`spec.disruptionProtection`: keeps node autoscalers from evicting pods in the middle of a long run."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from agentscaler.api.rules import Model

DEFAULT_MAX_SECONDS: Final = 3600


class DisruptionProtection(Model):
    """Protection of busy pods from Karpenter, the cluster autoscaler and, optionally, node drains."""

    max_seconds: Annotated[int, Field(ge=60, le=604_800)] | None = None
    """The longest time for which a pod stays protected, in seconds. After it, the pod is protected again only when its
    long runs have ended, so that a pod that is always busy cannot keep its node forever. Effective default: 3600."""

    pod_disruption_budget: bool | None = None
    """Set to true to protect the same pods from `kubectl drain` and node upgrades too, with a PodDisruptionBudget. Pods
    that another budget selects are left out. Effective default: false."""

    @property
    def limit_seconds(self) -> int:
        """`max_seconds`, or its default."""
        return self.max_seconds or DEFAULT_MAX_SECONDS
