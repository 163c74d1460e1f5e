"""The workload that an AgentDeployment scales, as one value for all kinds. `workload_parser` builds it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from agentscaler.api.agent import agent
from agentscaler.api.grace import KUBERNETES_GRACE_SECONDS
from agentscaler.kube.client.paths import DEPLOYMENTS, Resource
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler.kube.manifests.template_identity import has_new_jobs, template_hash
from agentscaler.kube.watch.selector import Selector
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.sidecar.args import NO_ARGS, GateArgs
from agentscaler.sidecar.shutdown import NO_DRAIN_LIMITS, DrainLimits

DEFAULT_GRACE_SECONDS: Final = float(KUBERNETES_GRACE_SECONDS)
_EXTENDED_RESOURCE: Final = re.compile(r"requested: \S*requests\.[^\s=]+/")
"""After `requested:`, the API server lists only the resources whose quota is exceeded."""


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one container; None for no limit."""

    memory_bytes: int | None = None
    cpu_cores: float | None = None


NO_REQUESTS: Final = Limits(0, 0.0)


@dataclass(frozen=True, slots=True)
class Template:
    """A pod template."""

    fingerprint: str = ""
    """`template_identity.fingerprint` of the template; empty if it was inferred from a pod."""
    version: str = ""
    """Like the fingerprint, but a restart for new settings or a new gate does not change it."""
    former_version: str = ""
    """The version that 0.4.0 stored for this template; empty if that cannot differ. See `stored.live_migrations`."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    containers: tuple[str, ...] = ()
    limits: Mapping[str, Limits] = field(default_factory=dict)
    """By container. The actual limits of pods may differ."""
    requests: Mapping[str, Limits] = field(default_factory=dict)
    """By container. A request that is not set equals the container's limit, as in a pod."""
    pod_requests: Limits = NO_REQUESTS
    """Of all containers that keep running, including the gate."""
    images: Mapping[str, str] = field(default_factory=dict)
    """By container."""
    mounts: frozenset[tuple[str, str]] = frozenset()
    """(container, volume that it mounts and that the kubelet refreshes)."""
    volumes: frozenset[tuple[str, str]] = frozenset()
    """(volume, ConfigMap in it). Joined with `mounts`, a small template could yield millions of pairs."""
    grace_seconds: float = DEFAULT_GRACE_SECONDS
    """`terminationGracePeriodSeconds`."""
    gate_image: str = ""
    """Image of the gate sidecar; empty without one."""
    gate_args: GateArgs = NO_ARGS
    has_routing: bool = False
    """Whether the gate is told to route sessions and polls, with or without a shared queue."""
    redirects: frozenset[tuple[str, str]] = frozenset()
    """The container and the name of each provider's URL variable that the operator has added. See `redirects_of`."""
    gate_fields: str = ""
    """From `container_fields`; empty if the template was inferred from a pod, which admission may have changed."""
    drain_limits: DrainLimits = NO_DRAIN_LIMITS
    gate_assumes_outage: bool = False
    """Whether the gate's variable says that waiting is an outage."""
    agent_has_own_hook: bool = False
    """Whether the gate cannot delay the agent's SIGTERM."""
    hiding_ports: frozenset[int | str] = frozenset()
    """See `client_addresses.hiding_ports`."""
    restarted_for: int | None = None
    """Annotation `agentscaler.dev/settings-generation`."""
    workers_variables: frozenset[tuple[str, str, str]] = frozenset()
    """The container, the name and the ConfigMap of each environment variable that comes from a key `workers`."""

    @property
    def is_known(self) -> bool:
        """False for a workload that has neither a template of its own nor a pod to infer it from."""
        return bool(self.containers)

    def readers(self, config_map: str) -> set[str]:
        """Return the containers that see the updates of a ConfigMap."""
        return {container for container, volume in self.mounts if (volume, config_map) in self.volumes}

    def agent(self, settings: str) -> str:
        """Return the agent container of an adopted workload, for a spec that does not name it.

        Args:
            settings: Name of the ConfigMap with the settings.
        """
        return agent(self.containers, self.annotations, self.readers(settings)) if self.containers else ""


NO_TEMPLATE: Final = Template()


class RemovalOrder(Enum):
    """Which pods the workload's controller removes in a scale-in."""

    DELETION_COST = auto()
    """Those with the lowest deletion cost, so the operator can choose them."""
    HIGHEST_ORDINAL = auto()
    HIGHEST_ORDINAL_ONE_BY_ONE = auto()
    """The same, but each pod is stopped only after the previous one has terminated."""
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Workload:
    """The target as last read."""

    ref: WorkloadRef
    uid: str
    namespace: str
    resource_version: str
    generation: int

    # Scale and selector
    replicas: int
    """The requested count."""
    scale_writers: tuple[str, ...]
    """Field managers that own the requested count, which are those that wrote its live value."""
    selector: str
    """Label selector of its pods as text, ready for a LIST and for `status.selector`. Empty if it has none yet."""
    resource: Resource = DEPLOYMENTS
    is_scaled: bool = False
    """Whether the live count was written through the scale subresource."""

    # Rollout state
    status_replicas: int = 0
    """Pods of all revisions."""
    updated: int = 0
    """Pods of the current revision."""
    ready: int = 0
    """Ready pods of all revisions."""
    available: int = 0
    paused: bool = False
    """`spec.paused` of a Deployment: pods keep their current template, and it still scales."""
    rolling_out: bool = False
    """Whether pods of older revisions are being replaced, or the controller has not seen the latest spec."""
    revision: str = ""
    """The revision label of the current pods in a rollout. Empty for a Deployment, whose ReplicaSets show it."""
    template_revision: str | None = None
    """The revision label of the pods that have the template, even if no rollout creates any. It is None for a
    Deployment, and until the controller has seen the latest spec."""
    max_surge: str = "25%"
    """Extra pods that a rollout may create, as a number or a percentage of `replicas`."""
    wait_is_outage: bool = False
    """Whether no pod serves in a rollout until the old ones have terminated."""
    keeps_history: bool = True
    """Whether a ReplicaSet without pods outlasts a change of the template."""
    failure: str = ""
    """Why it cannot create pods (quota, admission), or `ProgressDeadlineExceeded`; else empty."""

    template: Template = NO_TEMPLATE
    slept_with: str = ""
    """Label `agentscaler.dev/asleep` of a Deployment; empty without one."""
    gate_port_name: str = ""
    """The name of the gate's port in the pods of a Deployment; empty without one."""
    affinity_selectors: tuple[str, ...] = ()
    """The label selectors of the required pod affinity and anti-affinity rules of a Deployment."""

    # Scale-in
    removal_order: RemovalOrder = RemovalOrder.DELETION_COST
    first_ordinal: int | None = None
    """`spec.ordinals.start` of a StatefulSet; None for other kinds."""

    # Only for a Deployment that was created from `spec.template`
    controller: str = ""
    """Uid of the AgentDeployment that controls it; empty without one."""
    has_controller: bool = False
    """Whether an object of any kind controls it."""
    owned: bool = False
    """It has the operator's label, and this AgentDeployment is its controller."""
    instance: str = ""
    """The value that the selector requires of the label `agentscaler.dev/name`; empty if none."""
    applied_hash: str = ""
    """Annotation `agentscaler.dev/template-hash`; empty without one."""
    written_jobs: tuple[tuple[str, str], ...] = ()
    """The annotations `agentscaler.dev/job-seconds` and `agentscaler.dev/has-jobs`."""
    grace_for_runs: int = 0
    """Annotation `agentscaler.dev/grace-for-runs`."""
    release: str = ""
    written_hash: str = ""
    """The two parts of the label `agentscaler.dev/release`; empty without one."""
    is_restore_undone: bool = False
    """Whether the label and the annotation `agentscaler.dev/restored-at` differ."""
    restarted_at: float | None = None
    """Annotation `agentscaler.dev/restarted-at`, Unix seconds."""
    workers: int | None = None
    """Annotation `agentscaler.dev/workers`."""

    @property
    def name(self) -> str:
        """The name of the workload."""
        return self.ref.name

    @property
    def selected_labels(self) -> dict[str, str]:
        """The pod labels that the selector refers to, for a Service, whose selector cannot have expressions."""
        selector, labels = Selector.parse(self.selector), self.template.labels
        named = {term.key: labels[term.key] for term in selector.terms if term.key in labels}
        return named or dict(selector.required) or dict(labels)

    @property
    def sized_by_us(self) -> bool:
        """Whether the operator alone wrote the live replica count; False if no writer is recorded."""
        return bool(self.scale_writers) and OUR_MANAGERS.issuperset(self.scale_writers)

    @property
    def lacks_common_quota(self) -> bool:
        """Whether a quota refuses its pods, and not for an extended resource such as a GPU, which no standby uses."""
        return "exceeded quota" in self.failure and not _EXTENDED_RESOURCE.search(self.failure)

    @property
    def changing(self) -> bool:
        """Whether pods are starting, unready or being replaced or removed."""
        return self.rolling_out or not self.replicas == self.status_replicas == self.ready

    def is_current(self, record: AgentDeploymentRecord) -> bool:
        """Return whether a managed Deployment has the spec's template, whichever settings its pods started with."""
        has_hash = self.applied_hash == template_hash(record, self.template.restarted_for, self.workers)
        return has_hash and not has_new_jobs(record, self.written_jobs)
