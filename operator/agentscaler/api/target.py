"""`spec.scaleTargetRef`: the existing workload that an AgentDeployment adopts."""

from __future__ import annotations

import re
from typing import Annotated, Final

from pydantic import Field

from agentscaler.api.rules import Checked, Model, Rule

DEFAULT_API_VERSION: Final = "apps/v1"
DEFAULT_KIND: Final = "Deployment"
_SUBDOMAIN: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*"


def _matching(pattern: str, message: str) -> Checked:
    """Restrict a value that becomes part of a URL path."""
    compiled = re.compile(pattern)
    return Checked(rules=(Rule(f"self.matches('^{pattern}$')", message, lambda text: bool(compiled.fullmatch(text))),))


_API_VERSION: Final = _matching(
    f"({_SUBDOMAIN}/)?[a-z][-a-z0-9]*", "apiVersion must be a group and a version: write it like apps/v1"
)
_KIND: Final = _matching("[A-Za-z][-A-Za-z0-9]*", "kind must be the name of a kind: write it like StatefulSet")
_NAME: Final = _matching(_SUBDOMAIN, "the name must be a DNS subdomain: use lowercase letters, digits, '-' and '.'")


class ScaleTargetRef(Model):
    """Reference to the workload to adopt, as in autoscaling/v2."""

    rules = (
        Rule(
            "!has(self.kind) || self.kind != 'AgentDeployment'",
            "an AgentDeployment cannot scale an AgentDeployment: refer to the workload itself",
            lambda reference: reference.kind != "AgentDeployment",
            ".kind",
        ),
    )

    api_version: Annotated[str, Field(min_length=1, max_length=317), _API_VERSION] | None = None
    """API version of the workload, such as argoproj.io/v1alpha1. Effective default: apps/v1."""
    kind: Annotated[str, Field(min_length=1, max_length=63), _KIND] | None = None
    """Kind of the workload. Kinds other than Deployment must be listed in the Helm value rbac.scaleTargets. Immutable.
    Effective default: Deployment."""
    name: Annotated[str, Field(min_length=1, max_length=253), _NAME]
    """Name of the workload, in the same namespace. Immutable."""
