"""Detects who else sets a target's replicas: other autoscalers, other writers or other AgentDeployments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from agentscaler.api.conditions import ConditionType, Reason, find_condition
from agentscaler.api.gate import IDLE_SECONDS
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler.kube.read.live_state import ConflictFacts
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.watch.store import AgentDeploymentRecord

FOREIGN_WINDOW_SECONDS = 600.0
"""A write conflict ends after this long without a foreign write."""
BACKOFF_SECONDS = 15.0
"""Scale-out backoff after the second foreign write. It doubles with each further one."""
MAX_COUNTED_WRITES = 7
"""The most foreign writes that count, which caps the backoff at eight minutes."""
_UNNAMED = "A client"
"""The writer of a zero. The API server records no manager for a zero that is written through `/scale`."""


@dataclass(frozen=True, slots=True)
class ScaleTarget:
    """What an autoscaler names as its target."""

    namespace: str
    group: str
    kind: str
    name: str

    @property
    def key(self) -> str:
        """Identifies the target in its namespace."""
        return f"{self.group}/{self.kind}/{self.name}"


@dataclass(frozen=True, slots=True)
class _Seen:
    """A workload's state at the last read."""

    workload: str
    generation: int
    replicas: int
    writers: tuple[str, ...] = ()
    """The managers of the latest foreign writes."""
    written_at: float = 0.0
    """When the last of them was seen."""


class ForeignWriters:
    """Tracks recent foreign writes to the replicas of each workload.

    A field's manager is whoever wrote its live value. A write is foreign if the count differs from both the previous
    one and the one that the operator wrote, and another manager owns it. It is dated when it is seen, because the API
    server records no time for writes through `/scale`. The count found at the first read is ignored. So is scaling to
    or from zero, which the operator contests only for a service that sleeps.
    """

    def __init__(self) -> None:
        self._seen: dict[str, _Seen] = {}

    def scaled(self, uid: str, replicas: int) -> None:
        """Record the operator's own replica write, so that a different count at the next read counts as foreign."""
        if uid in self._seen:
            self._seen[uid] = replace(self._seen[uid], replicas=replicas)

    def conflict(
        self, uid: str, facts: Workload, now: float, idle_seconds: int = 0, *, is_auto: bool = True
    ) -> ConflictFacts | None:
        """Record the live state, and return a conflict after two foreign writes within the window.

        During a conflict the operator does not scale in, and scales out after a backoff that grows with each foreign
        write. A repeated deploy thus costs seconds, and a controller that always resets the count is rarely contested.

        Args:
            uid: Uid of the AgentDeployment.
            facts: Its live workload.
            now: Unix seconds.
            idle_seconds: The time after which the service sleeps; 0 if it does not. A client that undoes every sleep
                writes only this often, so it extends the window.
            is_auto: Whether the operator autoscales, as opposed to applying `spec.replicas`.
        """
        window_seconds = FOREIGN_WINDOW_SECONDS + idle_seconds
        known = self._seen.get(uid)
        if known is None or known.workload != facts.uid:
            self._seen[uid] = _Seen(facts.uid, facts.generation, facts.replicas)
            return None
        if known.writers and now - known.written_at >= window_seconds:
            known = replace(known, writers=())
        # Otherwise nothing was written since, or the cache is older than our own last write.
        if facts.generation > known.generation:
            foreign = sorted(set(facts.scale_writers) - OUR_MANAGERS)
            foreign = foreign or ([] if facts.replicas else [_UNNAMED])
            if foreign and facts.replicas != known.replicas and (idle_seconds or (facts.replicas and known.replicas)):
                writers = (*known.writers, " and ".join(foreign))[-MAX_COUNTED_WRITES:]
                known = replace(known, writers=writers, written_at=now)
            known = replace(known, generation=facts.generation, replicas=facts.replicas)
        self._seen[uid] = known
        if len(known.writers) < 2 or not facts.replicas:
            return None
        backoff = BACKOFF_SECONDS * 2 ** (len(known.writers) - 2)
        names = sorted(set(known.writers))
        to_stop = " To stop the service, set spec.replicas of the AgentDeployment to 0." if _UNNAMED in names else ""
        remedy = "set tuning.replicas.mode to Off" if is_auto else "let it scale the AgentDeployment instead"
        return ConflictFacts(
            Reason.FOREIGN_WRITER,
            f"{' and '.join(names)} {'keeps' if len(names) == 1 else 'keep'} writing spec.replicas of {facts.ref.kind} "
            f"{facts.namespace}/{facts.name}. Until it has stopped for {window_seconds / 60:.0f} minutes, the "
            "operator does not scale in, and scales out only after a backoff. Remove replicas from the manifest that "
            f"it applies, or {remedy}.{to_stop}",
            may_grow=now - known.written_at >= backoff,
        )

    def forget(self, uid: str) -> None:
        """Forget an AgentDeployment."""
        self._seen.pop(uid, None)


def shared_conflict(record: AgentDeploymentRecord, claimants: Iterable[AgentDeploymentRecord]) -> ConflictFacts | None:
    """Return a conflict if an older AgentDeployment has the same target.

    Args:
        record: The AgentDeployment.
        claimants: All that have its target.
    """
    first = min(claimants, key=lambda each: (each.created_at, each.uid), default=record)
    if first.uid == record.uid:
        return None
    return ConflictFacts(
        Reason.TARGET_SHARED,
        f"AgentDeployment {first.namespace}/{first.name} is older and already scales {record.target}. "
        "Delete one of the two AgentDeployments.",
    )


def scale_targets(record: AgentDeploymentRecord) -> tuple[ScaleTarget, ScaleTarget]:
    """Return what another autoscaler could name as its target: the workload, and the AgentDeployment itself."""
    return (
        ScaleTarget(record.namespace, *record.target.group_kind, record.target_name),
        ScaleTarget(record.namespace, AGENT_DEPLOYMENTS.group, "AgentDeployment", record.name),
    )


def autoscaler_conflict(record: AgentDeploymentRecord, autoscalers: Mapping[ScaleTarget, str]) -> ConflictFacts | None:
    """Return a conflict if another autoscaler scales the workload, or this AgentDeployment in Auto mode.

    Args:
        record: The AgentDeployment.
        autoscalers: The autoscaler of each target, such as `ScaledObject agents/x`.
    """
    workload, itself = scale_targets(record)
    if named := autoscalers.get(workload):
        if replicas_mode(record) == "Off":
            why = f"{named} sets the replica count. The operator ignores spec.replicas and tunes the other settings."
            return ConflictFacts(Reason.REPLICAS_DELEGATED, why)
        if replicas_mode(record) == "Recommend":
            why = f"{named} sets the replica count during the dry run. The operator only recommends a count."
            return ConflictFacts(Reason.REPLICAS_DELEGATED, why)
        return ConflictFacts(
            Reason.FOREIGN_AUTOSCALER,
            f"{named} also scales {workload.kind} {workload.namespace}/{workload.name}, so the operator does not "
            f"change replicas. To disable that autoscaler, run `{_handover(record)}`. If a chart creates it, leave the "
            "chart's autoscaling on. To keep the autoscaler, set tuning.replicas.mode to Off.",
        )
    if replicas_mode(record) == "Auto" and (named := autoscalers.get(itself)):
        return ConflictFacts(
            Reason.FOREIGN_AUTOSCALER,
            f"{named} scales this AgentDeployment while tuning.replicas.mode is Auto, so the operator does not change "
            "replicas. Delete that autoscaler, or set tuning.replicas.mode to Off.",
        )
    return None


def unscaled_conflict(record: AgentDeploymentRecord, disabled: str) -> ConflictFacts | None:
    """Return a conflict if the operator only recommends a count beside a disabled autoscaler with this title."""
    if not disabled or replicas_mode(record) != "Recommend":
        return None
    return ConflictFacts(
        Reason.AUTOSCALER_DISABLED,
        f"Nothing scales {record.target}, because {disabled} is disabled and tuning.replicas.mode is Recommend. "
        f"Run `{_handover(record)} --undo`, or set the mode to Auto.",
        may_grow=True,
    )


def _handover(record: AgentDeploymentRecord) -> str:
    return f"agentscaler handover {record.target.kind.lower()}/{record.target_name} --namespace {record.namespace}"


def stored_conflict(record: AgentDeploymentRecord) -> ConflictFacts | None:
    """Return the autoscaler conflict stored in status, for use until autoscalers can be listed."""
    conflict = find_condition(record.status.get("conditions") or (), ConditionType.CONFLICT, Reason.NO_CONFLICT)
    if conflict is None or conflict.reason not in {Reason.FOREIGN_AUTOSCALER, Reason.REPLICAS_DELEGATED}:
        return None
    return ConflictFacts(conflict.reason, conflict.message)


def idle_seconds_of(record: AgentDeploymentRecord) -> int:
    """Return the time without use after which a service sleeps, or 0 if the operator does not put it to sleep."""
    spec = record.spec
    replicas = spec.tuning.replicas if spec is not None and spec.tuning is not None else None
    if spec is None or spec.gate is None or replicas is None or replicas.min != 0 or replicas.external_demand:
        return 0
    idle_seconds = (spec.gate.sleep and spec.gate.sleep.idle_seconds) or IDLE_SECONDS
    return idle_seconds if replicas_mode(record) == "Auto" else 0


def sets_replicas(record: AgentDeploymentRecord) -> bool:
    """Return whether the operator would undo a foreign write: it autoscales, or the user has set `spec.replicas`."""
    state = (record.status.get("memory") or {}).get("core")
    return replicas_mode(record) == "Auto" or (isinstance(state, Mapping) and bool(state.get("manual_is_law")))


def replicas_mode(record: AgentDeploymentRecord) -> str:
    """Return `tuning.replicas.mode`, or its default."""
    tuning = record.spec.tuning if record.spec is not None else None
    replicas = tuning.replicas if tuning is not None else None
    mode = replicas.mode if replicas is not None else None
    return mode or "Auto"


def scale_target(body: Mapping[str, Any]) -> ScaleTarget:
    """Return the target of an HPA or a ScaledObject."""
    reference = (body.get("spec") or {}).get("scaleTargetRef") or {}
    group = str(reference.get("apiVersion") or "apps/v1").rpartition("/")[0]
    kind = str(reference.get("kind") or "Deployment")
    return ScaleTarget(body["metadata"]["namespace"], group, kind, str(reference.get("name", "")))
