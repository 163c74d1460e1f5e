"""Parses each kind of workload into a `Workload`. Pure.

Deployments, StatefulSets and Argo Rollouts are parsed from their own fields. Of any other kind, only the metadata is
known. `with_scale` and `with_pods` add the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, Resource
from agentscaler.kube.manifests.owned_objects import ASLEEP, NAME_LABEL, RELEASE, RESTORED_AT, TEMPLATE_HASH
from agentscaler.kube.manifests.ownership import controller_uid
from agentscaler.kube.manifests.template_identity import GRACE_FOR_RUNS, RESTARTED_AT, WORKERS, written_jobs
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.live_state_parser import (
    DEPLOYMENT_HASH,
    MAX_PROBLEM_LENGTH,
    ROLLOUT_HASH,
    Body,
    integer,
    is_ours,
    template_of,
)
from agentscaler.kube.read.workload import NO_TEMPLATE, RemovalOrder, Template, Workload
from agentscaler.kube.watch.selector import Selector
from agentscaler.kube.workloads.reference import DEPLOYMENT, ROLLOUT, STATEFUL_SET, GroupKind, WorkloadRef


def parser_of(ref: WorkloadRef, resource: Resource) -> Callable[[Body], Workload]:
    """Return the parser for workloads of the same kind as `ref`. The items of a LIST do not state their kind."""
    return partial(_parse, ref, resource)


def deployment_of(body: Body) -> Workload:
    """Parse a Deployment. `owned` here means only that it has our label and some AgentDeployment controls it."""
    return _parse(WorkloadRef.deployment(""), DEPLOYMENTS, body)


def is_generic(ref: WorkloadRef) -> bool:
    """Return whether the operator knows nothing about a kind but its scale subresource."""
    return ref.group_kind not in _KINDS


def with_scale(workload: Workload, scale: Body) -> Workload:
    """Add the scale subresource to a workload of a generic kind."""
    return replace(
        workload,
        # The count may be newer than the cached object. Writes use its version as their precondition.
        resource_version=scale["metadata"]["resourceVersion"],
        replicas=int((scale.get("spec") or {}).get("replicas") or 0),
        selector=str((scale.get("status") or {}).get("selector") or ""),
    )


def with_pods(workload: Workload, pods: Sequence[PodFacts], inferred: Template) -> Workload:
    """Add what only the pods show.

    Args:
        workload: A workload of any kind.
        pods: Its pods.
        inferred: The template that its pods show, for a workload without one.
    """
    if not workload.template.is_known:
        workload = replace(workload, template=inferred)
    if not is_generic(workload.ref):
        return workload
    alive = [pod for pod in pods if not pod.terminating]
    ready = sum(pod.ready for pod in alive)
    return replace(
        workload,
        status_replicas=len(alive),
        updated=len(alive),
        ready=ready,
        available=ready,
        removal_order=_inferred_order(alive),
    )


def selector_of(workload: Workload) -> Selector | None:
    """Return the selector of a workload's pods; None if it has no valid one. An empty one would select all pods."""
    try:
        return Selector.parse(workload.selector) if workload.selector else None
    except ValueError:
        return None


def selector_text(selector: Body) -> str:
    """Format a label selector for a query: `app=a,tier in (x,y),!z`."""
    terms = [f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items())]
    for expression in selector.get("matchExpressions") or ():
        key, values = expression["key"], ",".join(expression.get("values") or ())
        forms = {
            "In": f"{key} in ({values})",
            "NotIn": f"{key} notin ({values})",
            "Exists": key,
            "DoesNotExist": f"!{key}",
        }
        terms.append(forms[expression["operator"]])
    return ",".join(terms)


def _parse(like: WorkloadRef, resource: Resource, body: Body) -> Workload:
    metadata = body["metadata"]
    parse = _KINDS.get(like.group_kind)
    workload = Workload(
        ref=replace(like, name=metadata["name"]),
        resource=resource,
        uid=metadata["uid"],
        namespace=metadata["namespace"],
        resource_version=metadata["resourceVersion"],
        generation=int(metadata.get("generation") or 0),
        replicas=0,
        scale_writers=tuple(_scale_writers(metadata.get("managedFields") or ())),
        selector="",
        is_scaled=any(entry.get("subresource") == "scale" for entry in metadata.get("managedFields") or ()),
    )
    return workload if parse is None else parse(_with_common_fields(workload, body), body)


def _with_common_fields(workload: Workload, body: Body) -> Workload:
    """Add the fields that all known kinds have. `rolling_out` covers only a spec that the controller has not seen."""
    spec, status = body.get("spec") or {}, body.get("status") or {}
    workers = (body["metadata"].get("annotations") or {}).get(WORKERS)
    has_template = bool(((spec.get("template") or {}).get("spec") or {}).get("containers"))
    return replace(
        workload,
        replicas=int(spec.get("replicas", 1)),
        selector=selector_text(spec.get("selector") or {}),
        status_replicas=int(status.get("replicas") or 0),
        updated=int(status.get("updatedReplicas") or 0),
        ready=int(status.get("readyReplicas") or 0),
        available=int(status.get("availableReplicas") or 0),
        rolling_out=(integer(status.get("observedGeneration")) or 0) < workload.generation,
        failure=_failure(status.get("conditions") or ()),
        template=template_of(spec["template"], workers=workers) if has_template else NO_TEMPLATE,
    )


def _deployment(workload: Workload, body: Body) -> Workload:
    metadata, spec = body["metadata"], body.get("spec") or {}
    annotations, strategy = metadata.get("annotations") or {}, spec.get("strategy") or {}
    controller, pod = _controller(metadata), (spec.get("template") or {}).get("spec") or {}
    ports = (each for container in pod.get("containers") or () for each in container.get("ports") or ())
    names = (each.get("name", "") for each in ports if each["containerPort"] == workload.template.gate_args.listen_port)
    release, _, written_hash = (metadata.get("labels") or {}).get(RELEASE, "").partition("-")
    return replace(
        workload,
        paused=bool(spec.get("paused")),
        rolling_out=not spec.get("paused") and (workload.rolling_out or workload.updated < workload.status_replicas),
        max_surge="0" if strategy.get("type") == "Recreate" else _max_surge(strategy.get("rollingUpdate")),
        wait_is_outage=strategy.get("type") == "Recreate",
        keeps_history=spec.get("revisionHistoryLimit") != 0,
        slept_with=(metadata.get("labels") or {}).get(ASLEEP, ""),
        gate_port_name=next(names, ""),
        affinity_selectors=tuple(_affinity_selectors(pod)),
        controller=controller,
        has_controller=bool(controller_uid(body)),
        owned=bool(controller) and is_ours(metadata),
        instance=((spec.get("selector") or {}).get("matchLabels") or {}).get(NAME_LABEL, ""),
        applied_hash=annotations.get(TEMPLATE_HASH, ""),
        written_jobs=written_jobs(annotations),
        grace_for_runs=integer(annotations.get(GRACE_FOR_RUNS)) or 0,
        release=release,
        written_hash=written_hash,
        is_restore_undone=(metadata.get("labels") or {}).get(RESTORED_AT) != annotations.get(RESTORED_AT),
        restarted_at=integer(annotations.get(RESTARTED_AT)),
        workers=integer(annotations.get(WORKERS)),
    )


def _affinity_selectors(pod: Body) -> Iterator[str]:
    for kind in ("podAffinity", "podAntiAffinity"):
        rules = (pod.get("affinity") or {}).get(kind) or {}
        for term in rules.get("requiredDuringSchedulingIgnoredDuringExecution") or ():
            # With the hash of the template, a rule selects only the pods of one ReplicaSet.
            if term.get("labelSelector") is not None and DEPLOYMENT_HASH not in (term.get("matchLabelKeys") or ()):
                yield selector_text(term["labelSelector"])


def _stateful_set(workload: Workload, body: Body) -> Workload:
    spec, status = body.get("spec") or {}, body.get("status") or {}
    strategy = spec.get("updateStrategy") or {}
    # `status.replicas` includes terminating pods, and lacks a pod between its deletion and its replacement.
    is_new = status.get("currentRevision") != status.get("updateRevision")
    expected = workload.replicas if is_new else min(workload.replicas, workload.status_replicas)
    # Pods below the partition, and all pods with OnDelete, keep their revision indefinitely.
    partition = int((strategy.get("rollingUpdate") or {}).get("partition") or 0)
    replacing = strategy.get("type") != "OnDelete" and workload.updated < expected - partition
    parallel = spec.get("podManagementPolicy") == "Parallel"
    return replace(
        workload,
        rolling_out=workload.rolling_out or replacing,
        revision=str(status.get("updateRevision") or "") if replacing else "",
        template_revision=None if workload.rolling_out else status.get("updateRevision"),
        max_surge="0",
        # The pod that a scale-in removes still counts, so that it finishes its work while the first pod serves.
        wait_is_outage=max(workload.replicas, workload.status_replicas) <= 1,
        removal_order=RemovalOrder.HIGHEST_ORDINAL if parallel else RemovalOrder.HIGHEST_ORDINAL_ONE_BY_ONE,
        first_ordinal=int((spec.get("ordinals") or {}).get("start") or 0),
    )


def _rollout(workload: Workload, body: Body) -> Workload:
    spec, status = body.get("spec") or {}, body.get("status") or {}
    strategy, stable = spec.get("strategy") or {}, status.get("stableRS")
    # An aborted update returns to the stable revision, and stays there until the user acts.
    latest = stable if status.get("abort") else status.get("currentPodHash")
    replacing = latest != stable or (not status.get("abort") and workload.updated < workload.status_replicas)
    # Until a blue-green update is promoted, the pods of the latest revision get no traffic.
    active = (status.get("blueGreen") or {}).get("activeSelector") if "blueGreen" in strategy else None
    canary = strategy.get("canary")
    return replace(
        workload,
        # With workloadRef, the selector may come from the other workload, and is then only in status.
        selector=workload.selector or _without_revision(str(status.get("selector") or "")),
        rolling_out=workload.rolling_out or replacing,
        revision=str(active or latest or "") if replacing else "",
        template_revision=None if workload.rolling_out else status.get("currentPodHash"),
        max_surge="100%" if canary is None or canary.get("trafficRouting") else _max_surge(canary),
    )


_KINDS: Final[Mapping[GroupKind, Callable[[Workload, Body], Workload]]] = {
    DEPLOYMENT: _deployment,
    STATEFUL_SET: _stateful_set,
    ROLLOUT: _rollout,
}


def _inferred_order(pods: Sequence[PodFacts]) -> RemovalOrder:
    """Return the order of the built-in controller that owns all pods, if there is one."""
    owners = {pod.owner for pod in pods}
    kind = owners.pop().kind if len(owners) == 1 else ""
    orders = {"ReplicaSet": RemovalOrder.DELETION_COST, "StatefulSet": RemovalOrder.HIGHEST_ORDINAL_ONE_BY_ONE}
    return orders.get(kind, RemovalOrder.UNKNOWN)


def _without_revision(selector: str) -> str:
    """Widen the selector of a blue-green Rollout from its active pods to all of them."""
    return ",".join(term for term in selector.split(",") if not term.startswith(f"{ROLLOUT_HASH}="))


def _max_surge(strategy: Body | None) -> str:
    return str((strategy or {}).get("maxSurge", "25%"))


def _controller(metadata: Body) -> str:
    for owner in metadata.get("ownerReferences") or ():
        group = str(owner.get("apiVersion", "")).partition("/")[0]
        if owner.get("controller") and owner.get("kind") == "AgentDeployment" and group == AGENT_DEPLOYMENTS.group:
            return str(owner["uid"])
    return ""


def _scale_writers(managed_fields: Iterable[Body]) -> Iterator[str]:
    # Entries written through `/scale` have no timestamp, so only a changed value reveals a new write. They are also the
    # only sign of a write if a kind has its count in another field.
    for entry in managed_fields:
        subresource, owned = entry.get("subresource", ""), (entry.get("fieldsV1") or {}).get("f:spec") or {}
        if subresource == "scale" or (not subresource and "f:replicas" in owned):
            yield str(entry.get("manager", "unknown"))


def _failure(conditions: Iterable[Body]) -> str:
    for condition in conditions:
        kind, status, reason = condition.get("type"), condition.get("status"), condition.get("reason", "")
        failed = kind == "ReplicaFailure" and status == "True"
        if failed or (kind == "Progressing" and status == "False" and reason == "ProgressDeadlineExceeded"):
            return f"{reason}: {condition.get('message', '')}"[:MAX_PROBLEM_LENGTH]
    return ""
