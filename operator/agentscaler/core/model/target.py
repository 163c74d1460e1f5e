"""The core's view of the workload being scaled."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.leak import PodMemory


@dataclass(frozen=True)
class Pod:
    """One pod of the target's current ReplicaSet. Listed only while the target is changing."""

    name: str
    created_at: float
    ready_at: float | None = None
    problem: str = ""
    """Why it is not ready (`Unschedulable: ...`, `ImagePullBackOff: ...`); empty if no problem is known."""
    restarted: bool = False
    """A container has restarted, so `ready_at` does not reflect the pod's startup."""
    killed_at: float | None = None
    """When the agent container was last OOMKilled; None if its last termination had another cause."""
    was_ready: bool = False
    """The pod was ready and no longer is: it is restarting or failing its probe."""
    problem_kind: str = ""
    """The problem without node counts and durations, so that condition messages stay stable."""
    ended_at: float | None = None
    """When the agent container last terminated, for any reason."""


@dataclass(frozen=True)
class PodLoad:
    """The work in progress in one pod. `runs` includes background work."""

    name: str
    runs: float = 0.0
    has_sessions: bool = False


@dataclass(frozen=True)
class Removal:
    """The pods of a workload whose controller decides which of them a scale-in removes."""

    pods: tuple[PodLoad, ...]
    ordered: bool
    """The controller removes `pods` in this order, as a StatefulSet does. Otherwise it may remove any of them."""
    one_at_a_time: bool = False
    """The controller stops a pod only after the previous one has terminated. Until then, it keeps taking runs."""
    in_progress: bool = False
    """A pod from an earlier scale-in still exists."""


@dataclass(frozen=True)
class Standby:
    """The gate without an agent that holds the requests of a service without pods."""

    is_running: bool = False
    """Whether it has been started. It need not be ready."""
    ready_at: float | None = None
    problem: str = ""
    """Why it could not wake the service, with the remedy; empty if no problem is known."""
    request: str = ""
    """The first request that found no pod; empty once a pod has started and nothing is held."""
    held_runs: int = 0
    idle_seconds: float | None = None
    """The shortest idle time of the agent's pods, read from their gates in this pass; None if any is unknown."""
    has_new_template: bool = False
    """Whether the pod template has changed since a pod was last ready, or a change of it is waiting."""
    wake_failure: str = ""
    """Why the first pod does not become ready, with the remedy; empty while it may still do so."""
    clash: str = ""
    """Why a standby would do harm, with the remedy; empty if nothing is known against it."""
    may_block_pod: bool = False
    """Whether the first pod lacks a quota or a node, and might start without the standby."""


@dataclass(frozen=True)
class Target:
    """The live state of the target. Times are Unix seconds."""

    replicas: int
    """The Deployment's `spec.replicas`."""
    ready_replicas: int
    """Ready pods of the current ReplicaSet; those of an older one do not count."""
    rolling_out: bool = False
    memory_limit_bytes: int | None = None
    cpu_limit_cores: float | None = None
    grace_seconds: float = 30.0
    """The termination grace period: the time that a terminating pod has to finish its runs."""
    pods: tuple[Pod, ...] = ()
    restart_delivery: bool = False
    """Settings reach the pods only through a restart."""
    restart_due_at: float | None = None
    """The earliest time of the next restart, if pods receive their worker count in an environment variable."""
    adopted: bool = False
    """The user created the Deployment, so it came with its own replica count."""
    conflict: bool = False
    """Another controller sets the replicas: decide, but do not change them."""
    remembered: bool = False
    """This is the last known state, because the API server could not be read."""
    may_grow: bool = False
    """During a conflict, scale-out and `spec.replicas: 0` are still applied."""
    sized_by_us: bool = False
    """The operator alone wrote the current replica count."""
    put_to_sleep: bool = False
    """The workload has no replicas because an operator put it to sleep, perhaps for an earlier AgentDeployment."""
    old_ready_replicas: int = 0
    """Ready pods of older ReplicaSets. In a rollout they keep serving, and their ReplicaSets share any scale-out."""
    cannot_create_pods: bool = False
    """A quota or an admission policy refuses new pods, or a rollout has passed its deadline."""
    image: str = ""
    """Image of the agent container in the pod template; empty if it is not known."""
    worker_gate: bool = False
    """The pods have a gate without an inbound port. It sees no runs, and does not delay SIGTERM."""
    ignores_readiness: bool = False
    """The workload's controller may remove a ready pod before one that has not started, as a StatefulSet does."""
    workers_pending: bool = False
    """Some pods have not yet reported the worker count that a scale-in relies on."""
    pod_runs_unknown: bool = False
    """The in-flight runs of some ready pod are unknown, so the pods to remove cannot be chosen.

    The operator checks this and `workers_pending` only when a decision would scale in, and then decides again.
    """
    removal: Removal | None = None
    """None if the operator can choose the pods to remove. It is also set only when a decision would scale in."""
    standby: Standby | None = None
    """None for a service that does not sleep."""
    pod_memory: tuple[PodMemory, ...] | None = None
    """All pods, including terminating ones. They are read only while a leak is near its deadline or may be hidden."""
    cpu_request_cores: float | None = None
    memory_request_bytes: int | None = None
    """The requests in the pod template. They are only compared with the recommended size."""
    template: str = ""
    """A hash of the pod template without what the operator changes in it; empty if it is not known."""

    @property
    def version(self) -> str:
        """What the pods run, and at which size. What was learned for another version is tested again."""
        return f"{self.template or self.image} {self.memory_limit_bytes} {self.cpu_limit_cores}" if self.image else ""

    @property
    def unavailable_replicas(self) -> int:
        """The replicas for which no pod of any revision is ready."""
        return max(self.replicas - self.ready_replicas - self.old_ready_replicas, 0)
