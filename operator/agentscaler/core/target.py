"""The Deployment being scaled, as the core needs to know it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Pod:
    """One pod of the target's current ReplicaSet. Listed only while the target is changing."""

    name: str
    created_at: float
    ready_at: float | None = None
    problem: str = ""
    """Why it does not come (`Unschedulable: ...`, `ImagePullBackOff: ...`); empty when nothing is known to be wrong."""
    restarted: bool = False
    """A container of it has been restarted: `ready_at` is not that of its start."""
    killed_at: float | None = None
    """When a container of it was last killed for memory; None where its last end was another one."""
    was_ready: bool = False
    """It is not ready now and has been: it restarts, or fails its probe."""
    problem_kind: str = ""
    """The problem without what counts nodes and seconds, for conditions: it stays the same from tick to tick."""


@dataclass(frozen=True)
class Target:
    """Live facts of the target. Times are Unix seconds."""

    replicas: int
    """What its spec asks for now."""
    ready_replicas: int
    """Ready pods of the current ReplicaSet; those of an older one do not count."""
    rolling_out: bool = False
    memory_limit_bytes: int | None = None
    cpu_limit_cores: float | None = None
    grace_seconds: float = 30.0
    """What a pod that is told to go has to finish its runs."""
    pods: tuple[Pod, ...] = ()
    restart_delivery: bool = False
    """Settings reach the pods by a restart only."""
    adopted: bool = False
    """The Deployment is not ours: it came with a size of its own."""
    conflict: bool = False
    """Somebody else drives the replicas: decide, but leave them alone."""
    remembered: bool = False
    """These are facts of before, since the API server could not be asked."""
    may_grow: bool = False
    """In a conflict: more pods may be ordered all the same, and `spec.replicas: 0` is carried out."""
    sized_by_us: bool = False
    """Nobody else wrote the size at which it stands."""
    old_ready_replicas: int = 0
    """Ready pods of older ReplicaSets: they serve on in a rollout, and get their share of new pods."""
    image: str = ""
    """Image of the agent container in the pod template; empty if it is not known."""
    workers_pending: bool = False
    """Some pods have not yet reported the worker count that a scale-in relies on."""
    pod_runs_unknown: bool = False
    """The in-flight runs of some ready pod are unknown, so the pods to remove cannot be chosen.

    The operator checks this and `workers_pending` only when a decision would scale in, and then decides again.
    """
