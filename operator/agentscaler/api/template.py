"""`spec.template`: a typed skeleton of a pod template that preserves all other fields.

The full pod template schema would make the CRD 668 KB, too large for `kubectl apply`. The API server validates the
other fields when the operator writes the Deployment.
"""

from __future__ import annotations

from collections import Counter
from typing import Annotated

from pydantic import ConfigDict, Field
from pydantic.alias_generators import to_camel

from agentscaler.api.rules import Checked, Model, Rule
from agentscaler.api.values import DnsLabel

_OPEN = ConfigDict(frozen=True, extra="allow", strict=True, alias_generator=to_camel, use_attribute_docstrings=True)


class Container(Model):
    """A container. All fields of a Kubernetes container are allowed."""

    model_config = _OPEN

    name: DnsLabel
    """Name of the container, unique in the pod."""


def _names_are_unique(containers: tuple[Container, ...]) -> bool:
    return max(Counter(container.name for container in containers).values(), default=1) == 1


# The API server already rejects duplicate keys in a list of type map, so this rule needs no CEL.
_BY_NAME = Checked(
    schema=(("x-kubernetes-list-type", "map"), ("x-kubernetes-list-map-keys", ("name",))),
    rules=(Rule("", "container names must be unique: rename one", _names_are_unique),),
)


class PodSpec(Model):
    """A pod spec. All fields of a Kubernetes pod spec are allowed."""

    model_config = _OPEN

    containers: Annotated[tuple[Container, ...], Field(strict=False, min_length=1, max_length=32), _BY_NAME]
    """Containers of the pod."""


class TemplateMetadata(Model):
    """Metadata of the pods. All fields are allowed."""

    model_config = _OPEN

    labels: dict[str, str] | None = None
    """Labels of the pods. The operator adds its own selector label."""
    annotations: dict[str, str] | None = None
    """Annotations of the pods."""


class PodTemplate(Model):
    """A pod template, as in a Deployment."""

    metadata: TemplateMetadata | None = None
    """Labels and annotations of the pods."""
    spec: PodSpec
    """Pod spec. All fields of a Kubernetes pod spec are allowed."""
