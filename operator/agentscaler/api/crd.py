"""The CustomResourceDefinition: fixed metadata around the schema generated from the models."""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

import yaml

from agentscaler.api.rules import VALIDATIONS, Rule
from agentscaler.api.spec import MAX_NAME_LENGTH, AgentDeploymentSpec
from agentscaler.api.status import AgentDeploymentStatus
from agentscaler.api.structural import structural
from agentscaler.api.values import DNS_LABEL

GROUP: Final = "agentscaler.dev"
VERSION: Final = "v1alpha1"
KIND: Final = "AgentDeployment"
PLURAL: Final = "agentdeployments"
NAME: Final = f"{PLURAL}.{GROUP}"
API_VERSION: Final = f"{GROUP}/{VERSION}"
MAX_LABEL_LENGTH: Final = 63


class ObjectName(NamedTuple):
    """The name of an AgentDeployment, and whether it has `spec.scaleTargetRef`."""

    name: str
    adopts: bool


NAME_RULES: Final = (
    Rule(
        f"self.metadata.name.size() <= {MAX_NAME_LENGTH} || has(self.spec.scaleTargetRef)",
        f"metadata.name must have at most {MAX_NAME_LENGTH} characters if spec.template is set, to leave room for pod "
        "name suffixes",
        lambda named: len(named.name) <= MAX_NAME_LENGTH or named.adopts,
        field_path=".metadata.name",
    ),
    Rule(
        f"self.metadata.name.size() <= {MAX_LABEL_LENGTH}",
        f"metadata.name must have at most {MAX_LABEL_LENGTH} characters, because it is used as a label value; it "
        "can differ from scaleTargetRef.name",
        lambda named: len(named.name) <= MAX_LABEL_LENGTH,
        field_path=".metadata.name",
    ),
    Rule(
        f"self.metadata.name.matches('{DNS_LABEL}')",
        "metadata.name must be a DNS label: use lowercase letters, digits and '-', and no dots",
        lambda named: re.fullmatch(DNS_LABEL, named.name) is not None,
        field_path=".metadata.name",
    ),
)
"""Rules for `metadata.name`. The CEL expression gets the whole object, the Python form an `ObjectName`."""


def _column(name: str, kind: str, path: str, description: str, *, wide: bool = False) -> dict[str, Any]:
    column: dict[str, Any] = {"name": name, "type": kind, "jsonPath": path, "description": description}
    return column | {"priority": 1} if wide else column


COLUMNS: Final = (
    _column("Ready", "string", '.status.conditions[?(@.type=="Ready")].status', "Whether the service is Ready."),
    _column("Status", "string", '.status.conditions[?(@.type=="Ready")].reason', "Reason of the Ready condition."),
    _column("Replicas", "integer", ".status.replicas", "Number of pods."),
    _column("Recommended", "integer", ".status.recommended.replicas", "Number of pods that mode Auto would use."),
    _column("Diagnosis", "string", ".status.diagnosis", "Capacity state or bottleneck."),
    _column("Missed", "string", ".status.missedObjectives", "The objectives that are missed."),
    _column("Age", "date", ".metadata.creationTimestamp", "Age of the object."),
    _column("Ready-Pods", "integer", ".status.readyReplicas", "Number of ready pods.", wide=True),
    _column(
        "Progress",
        "string",
        '.status.conditions[?(@.type=="Reconciling")].reason',
        "The change in progress, if any.",
        wide=True,
    ),
    _column("Workers", "integer", ".status.settings.workers", "Concurrency limit per pod.", wide=True),
    _column("Cache", "string", ".status.settings.cache.size", "Cache size per pod.", wide=True),
    _column(
        "Reason",
        "string",
        ".status.lastDecision.reason",
        "Reason for the last change, or a lasting constraint.",
        wide=True,
    ),
    _column("Summary", "string", ".status.lastDecision.summary", "The last decision and its cause.", wide=True),
)


def render() -> dict[str, Any]:
    """Build the CustomResourceDefinition."""
    root = {
        "description": "An LLM agent service whose replicas, concurrency limit, cache and circuit breaker are "
        "tuned to meet its SLOs at the lowest cost.",
        "type": "object",
        "required": ["spec"],
        "properties": {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            # Declared only so that `fieldPath` can refer to it. The API server enforces this length anyway.
            "metadata": {"type": "object", "properties": {"name": {"type": "string", "maxLength": 253}}},
            "spec": structural(AgentDeploymentSpec),
            "status": structural(AgentDeploymentStatus),
        },
        VALIDATIONS: [rule.as_validation() for rule in NAME_RULES],
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": NAME},
        "spec": {
            "group": GROUP,
            "names": {
                "kind": KIND,
                "listKind": f"{KIND}List",
                "plural": PLURAL,
                "singular": KIND.lower(),
                "shortNames": ["agd"],
                "categories": ["all"],
            },
            "scope": "Namespaced",
            "versions": [
                {
                    "name": VERSION,
                    "served": True,
                    "storage": True,
                    "additionalPrinterColumns": list(COLUMNS),
                    "subresources": {
                        "status": {},
                        "scale": {
                            "specReplicasPath": ".spec.replicas",
                            "statusReplicasPath": ".status.replicas",
                            "labelSelectorPath": ".status.selector",
                        },
                    },
                    "schema": {"openAPIV3Schema": root},
                }
            ],
        },
    }


class _PlainDumper(yaml.SafeDumper):
    """Dumps YAML without anchors, which readers and some tools handle poorly."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002  (the signature of the base class)
        return True


def to_yaml(manifest: dict[str, Any]) -> str:
    """Serialize the manifest as deterministic YAML."""
    return yaml.dump(manifest, Dumper=_PlainDumper, sort_keys=False, width=120, allow_unicode=True)
