"""Who else drives the replicas of a target: other autoscalers, other writers, other AgentDeployments."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from agentscaler.api.conditions import ConditionType, Reason, told
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound, sentence
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS, SCALED_OBJECTS, Resource
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler.kube.read.live_state import ConflictFacts, DeploymentFacts
from agentscaler.kube.watch.store import AgentDeploymentRecord

FOREIGN_WINDOW_SECONDS = 600.0
"""A quarrel is over when nobody else has written for so long."""
TRUCE_SECONDS = 15.0
"""After the second foreign write of a quarrel no pod is ordered for so long; after each further one twice as long."""
MOST_WRITES = 7
"""Of a quarrel, that count: the longest truce is eight minutes."""
AUTOSCALERS_EVERY_SECONDS = 30.0
_ABSENT_FOR_SECONDS = 300.0
_KEDA = "autoscaling.keda.sh"


@dataclass(frozen=True, slots=True)
class ScaleTarget:
    """What an autoscaler names as its target."""

    namespace: str
    group: str
    kind: str
    name: str


class Autoscalers:
    """HPAs and ScaledObjects of the cluster, read at a slow pace, one kind at a time."""

    def __init__(self, api: KubeApi, namespaces: Collection[str] = ()) -> None:
        self._api = api
        self._namespaces = tuple(namespaces) or ("",)
        # ScaledObjects come last and win: KEDA makes an HPA for each, and the person knows the ScaledObject.
        self._kinds = {"HorizontalPodAutoscaler": HORIZONTAL_POD_AUTOSCALERS, "ScaledObject": SCALED_OBJECTS}
        self._due_at = dict.fromkeys(self._kinds, 0.0)
        self._found: dict[str, dict[ScaleTarget, str]] = {kind: {} for kind in self._kinds}
        self._blind: dict[str, str] = {}
        self._unread = dict.fromkeys(self._kinds, "other autoscalers have not been listed yet")

    @property
    def unread(self) -> str:
        """Why it is not known yet who else scales what; empty once it is.

        It takes both kinds: an HPA of KEDA's does not tell whether KEDA drives a target that it has scaled to zero.
        """
        return next(iter(self._unread.values()), "")

    @property
    def blind(self) -> str:
        """Why some of them cannot be seen (RBAC); empty when all can."""
        return " ".join(map(sentence, self._blind.values()))

    async def refresh(self, now: float) -> None:
        """Read the kind that is due, if one is, and all until each was read once; on failure what was known stays.

        Args:
            now: Monotonic seconds.
        """
        due = sorted(self._kinds, key=self._due_at.__getitem__)  # the most overdue first, so that none starves
        asked = [kind for kind in due if self._due_at[kind] <= now]
        await asyncio.gather(*(self._refresh(kind, now) for kind in (asked if self._unread else asked[:1])))

    async def _refresh(self, kind: str, now: float) -> None:
        self._due_at[kind] = now + AUTOSCALERS_EVERY_SECONDS
        try:
            self._found[kind] = await self._read(kind, self._kinds[kind])
            self._blind.pop(kind, None)
        except NotFound:
            self._found[kind] = {}
            self._due_at[kind] = now + _ABSENT_FOR_SECONDS
        except Forbidden as error:
            self._blind[kind] = str(error)
        except KubeError as error:
            self._due_at[kind] = now
            if kind in self._unread:
                self._unread[kind] = str(error)
            return
        self._unread.pop(kind, None)

    def of(self, target: ScaleTarget) -> str:
        """`ScaledObject agents/x`, or empty when no autoscaler names the target."""
        return next((found[target] for found in reversed(self._found.values()) if target in found), "")

    async def _read(self, kind: str, resource: Resource) -> dict[ScaleTarget, str]:
        found: dict[ScaleTarget, str] = {}
        for namespace in self._namespaces:
            # Up to date, since that comes by pages: a large cluster has many of them.
            listing = await self._api.list(resource.path(namespace), resource_version="", keep=scale_target)
            for target, name in listing:
                found[target] = f"{kind} {target.namespace}/{name}"
        return found


@dataclass(frozen=True, slots=True)
class _Seen:
    """What stood at the last look."""

    deployment: str
    generation: int
    replicas: int
    writers: tuple[str, ...] = ()
    """Who made the latest foreign writes of a quarrel."""
    written_at: float = 0.0
    """When the last of them was seen."""


class ForeignWriters:
    """Who wrote the replicas of which Deployment lately.

    A field belongs to whoever wrote its live value. A size that is neither the one seen before nor the one that we
    ordered, and belongs to somebody else, is a foreign write; its time is when it was seen, since the API server keeps
    none for writes through `/scale`. What stood when a Deployment was first seen counts for nothing, nor does a stop at
    zero or its end: nobody fights those, also not in the middle of a quarrel.
    """

    def __init__(self) -> None:
        self._seen: dict[str, _Seen] = {}

    def scaled(self, uid: str, replicas: int) -> None:
        """We have written a size ourselves: one that differs at the next look is somebody else's."""
        if uid in self._seen:
            self._seen[uid] = replace(self._seen[uid], replicas=replicas)

    def conflict(self, uid: str, facts: DeploymentFacts, now: float) -> ConflictFacts | None:
        """Take in what is live; two foreign writes with less than the window between them are a conflict, one is not.

        A conflict takes nothing away, and what demand needs is ordered again, later after each further write: a deploy
        that is repeated costs seconds, and a controller that always writes its own size is not fought all the time.

        Args:
            uid: Of the AgentDeployment.
            facts: Its Deployment as it is.
            now: Unix seconds.
        """
        known = self._seen.get(uid)
        if known is None or known.deployment != facts.uid:
            self._seen[uid] = _Seen(facts.uid, facts.generation, facts.replicas)
            return None
        if now - known.written_at >= FOREIGN_WINDOW_SECONDS:
            known = replace(known, writers=())
        # Otherwise nothing was written since, or the LIST is older than our own last write.
        if facts.generation > known.generation:
            foreign = sorted(set(facts.scale_writers) - OUR_MANAGERS)
            if foreign and facts.replicas != known.replicas and facts.replicas and known.replicas:
                writers = (*known.writers, " and ".join(foreign))[-MOST_WRITES:]
                known = replace(known, writers=writers, written_at=now)
            known = replace(known, generation=facts.generation, replicas=facts.replicas)
        self._seen[uid] = known
        if len(known.writers) < 2 or not facts.replicas:
            return None
        truce = TRUCE_SECONDS * 2 ** (len(known.writers) - 2)
        return ConflictFacts(
            Reason.FOREIGN_WRITER,
            f"{' and '.join(sorted(set(known.writers)))} keeps writing spec.replicas of Deployment "
            f"{facts.namespace}/{facts.name}. Until it has stopped for 10 minutes, the operator does not scale in, and "
            "scales out only after a backoff. Remove replicas from the manifest that it applies, or set "
            "tuning.replicas.mode to Off.",
            may_grow=now - known.written_at >= truce,
        )

    def forget_all_but(self, uids: Collection[str]) -> None:
        """Drop the memory of all AgentDeployments but these."""
        for uid in self._seen.keys() - set(uids):
            del self._seen[uid]


def shared(records: Iterable[AgentDeploymentRecord]) -> dict[str, ConflictFacts]:
    """The AgentDeployments that yield, by uid: on one target the oldest stays."""
    groups: dict[tuple[str, str], list[AgentDeploymentRecord]] = {}
    for record in records:
        if record.spec is not None and not record.deleting:
            groups.setdefault((record.namespace, record.target_name), []).append(record)
    yielding: dict[str, ConflictFacts] = {}
    for (namespace, target), group in groups.items():
        first, *others = sorted(group, key=lambda record: (record.created_at, record.uid))
        for record in others:
            yielding[record.uid] = ConflictFacts(
                Reason.TARGET_SHARED,
                f"AgentDeployment {namespace}/{first.name} is older and already scales Deployment {target}. "
                "Delete one of the two AgentDeployments.",
            )
    return yielding


def autoscaler_conflict(record: AgentDeploymentRecord, autoscalers: Autoscalers) -> ConflictFacts | None:
    """Another autoscaler on the target, or on the AgentDeployment itself while that decides on its own."""
    deployment = ScaleTarget(record.namespace, "apps", "Deployment", record.target_name)
    if named := autoscalers.of(deployment):
        return ConflictFacts(
            Reason.FOREIGN_AUTOSCALER,
            f"{named} also scales Deployment {record.namespace}/{record.target_name}, so the operator does not change "
            "replicas. Delete that autoscaler, or point it at this AgentDeployment and set tuning.replicas.mode "
            "to Off.",
        )
    itself = ScaleTarget(record.namespace, AGENT_DEPLOYMENTS.group, "AgentDeployment", record.name)
    if replicas_are_auto(record) and (named := autoscalers.of(itself)):
        return ConflictFacts(
            Reason.FOREIGN_AUTOSCALER,
            f"{named} scales this AgentDeployment while tuning.replicas.mode is Auto, so the operator does not change "
            "replicas. Delete that autoscaler, or set tuning.replicas.mode to Off.",
        )
    return None


def told_conflict(record: AgentDeploymentRecord) -> ConflictFacts | None:
    """The other autoscaler that status names, for as long as nobody can look."""
    conflict = told(record.status.get("conditions") or (), ConditionType.CONFLICT, Reason.NO_CONFLICT)
    if conflict is None or not conflict.status or conflict.reason is not Reason.FOREIGN_AUTOSCALER:
        return None
    return ConflictFacts(conflict.reason, conflict.message)


def replicas_are_auto(record: AgentDeploymentRecord) -> bool:
    """Whether the operator decides on the replicas; without a word it does."""
    tuning = record.spec.tuning if record.spec is not None else None
    replicas = tuning.replicas if tuning is not None else None
    mode = replicas.mode if replicas is not None else None
    return mode in {None, "Auto"}


def scale_target(body: Mapping[str, Any]) -> tuple[ScaleTarget, str] | None:
    """What an autoscaler drives, and its name; None for one that drives nothing now."""
    metadata = body["metadata"]
    if _is_paused(body) or _is_disabled(body):
        return None
    reference = (body.get("spec") or {}).get("scaleTargetRef") or {}
    group = str(reference.get("apiVersion") or "apps/v1").rpartition("/")[0]
    target = ScaleTarget(
        metadata["namespace"], group, reference.get("kind") or "Deployment", str(reference.get("name", ""))
    )
    return target, metadata["name"]


def _is_paused(scaled_object: Mapping[str, Any]) -> bool:
    """Whether KEDA has stopped scaling for a ScaledObject; with `paused-replicas` it first brings the target there."""
    annotations = scaled_object["metadata"].get("annotations") or {}
    size = annotations.get(f"{_KEDA}/paused-replicas")
    if size is not None:
        # Who pauses at zero has stopped the service, and nobody else is to start it.
        return size != "0" and (scaled_object.get("status") or {}).get("pausedReplicaCount") is not None
    # What is no boolean of Go counts as true there.
    return annotations.get(f"{_KEDA}/paused", "false") not in {"0", "f", "F", "false", "FALSE", "False"}


def _is_disabled(hpa: Mapping[str, Any]) -> bool:
    """Whether an HPA moves nothing: both directions are disabled, or KEDA has left it and nobody answers for it."""
    behavior = (hpa.get("spec") or {}).get("behavior") or {}
    if all((behavior.get(way) or {}).get("selectPolicy") == "Disabled" for way in ("scaleUp", "scaleDown")):
        return True
    by_keda = (hpa["metadata"].get("labels") or {}).get("app.kubernetes.io/managed-by") == "keda-operator"
    conditions = (hpa.get("status") or {}).get("conditions") or ()
    return by_keda and any(each["type"] == "ScalingActive" and each["status"] == "False" for each in conditions)
