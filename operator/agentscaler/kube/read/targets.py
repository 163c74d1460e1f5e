"""Assembles the live state of AgentDeployments from the watch caches, without a request per object.

While a watch is broken or stalled, the last known state is used. Scale-out continues from it, with write preconditions
that fail if the state is outdated, and capacity is not reduced.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any, NamedTuple

from agentscaler.api.spec import MAX_NAME_LENGTH
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound, Problem, sentence
from agentscaler.kube.manifests.owned_objects import NAME_LABEL, settings_name
from agentscaler.kube.manifests.ownership import may_manage
from agentscaler.kube.manifests.standby import LABEL
from agentscaler.kube.read.affinity import Affinity, affinity_among
from agentscaler.kube.read.base_files import base_file, base_name
from agentscaler.kube.read.conflicts import (
    ForeignWriters,
    ScaleTarget,
    autoscaler_conflict,
    idle_seconds_of,
    replicas_mode,
    scale_targets,
    sets_replicas,
    shared_conflict,
    stored_conflict,
    unscaled_conflict,
)
from agentscaler.kube.read.live_state import (
    ConfigMapFacts,
    ConflictFacts,
    LiveState,
    PodFacts,
    ReleasePods,
    StandbyFacts,
)
from agentscaler.kube.read.mesh import MeshProxy
from agentscaler.kube.read.pod_limits import PodLimits
from agentscaler.kube.read.pods import inferred_template, owned_by, pods_among, worst_mesh_proxy
from agentscaler.kube.read.release_pods import release_pods
from agentscaler.kube.read.sources import Needs, Source, Sources
from agentscaler.kube.read.target_problems import (
    no_selector,
    problems,
    unreadable,
    unreadable_workload,
    unsupported,
)
from agentscaler.kube.read.workload import NO_TEMPLATE, Template, Workload
from agentscaler.kube.read.workload_parser import with_pods
from agentscaler.kube.watch.cache import View
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store, version_number
from agentscaler.kube.watch.subscribers import Subscribers
from agentscaler.kube.workloads.discovery import UnscalableKindError
from agentscaler.kube.workloads.reference import ROLLOUT
from agentscaler.policy import choices


@dataclass(frozen=True, slots=True)
class _Pods:
    """A workload's pods, and what they show."""

    workload: str = ""
    """Uid of the workload."""
    pods: tuple[PodFacts, ...] = ()
    limits: PodLimits = field(default_factory=PodLimits)
    mesh: MeshProxy | None = None
    template: Template = NO_TEMPLATE
    """For a workload without a template. It is remembered while there are no pods."""
    has_namesake: bool = False
    """Whether the selector also matches pods of a Rollout with the same name."""
    oom_kills: tuple[tuple[str, float], ...] = ()
    of_release: ReleasePods = field(default_factory=ReleasePods)


@dataclass(slots=True)
class _Tracked:
    """What is kept for one AgentDeployment."""

    generation: int
    needs: Needs
    target: ScaleTarget
    pods: _Pods = field(default_factory=_Pods)
    pods_changed: bool = True


class _Autoscalers(NamedTuple):
    """What is known about other autoscalers of one object."""

    found: Mapping[ScaleTarget, str]
    """The active ones."""
    disabled: str
    """The title of one that names the workload and is disabled, or ""."""
    bounds: tuple[int, int] | None
    """Those of a disabled HPA."""
    unread: str
    """Why they are not known at present."""
    loaded: bool
    """Whether both kinds were read once. KEDA's HPA does not show that KEDA controls a target that is at zero."""
    forbidden: str
    """The RBAC errors that hide some of them."""


class Targets:
    """The live state of the AgentDeployments in a store.

    Attributes:
        sources: The watch caches.
        namespaces: The watched namespaces; empty for all.
    """

    def __init__(
        self,
        api: KubeApi,
        store: Store,
        namespaces: Collection[str] = (),
        owns: Callable[[str], bool] = lambda _namespace: True,
    ) -> None:
        """Create the reader. Watches start in the first `list` and run until `close`.

        Args:
            api: The API server.
            store: The AgentDeployments.
            namespaces: The watched namespaces; empty for all.
            owns: Returns whether this process is responsible for a namespace. Nothing is cached for any other.
        """
        self.sources = Sources(api, self._source_changed, clusterwide=not namespaces)
        self.namespaces = tuple(namespaces)
        self._store = store
        self._owns = owns
        self._tracked: dict[str, _Tracked] = {}
        self._claims: dict[ScaleTarget, tuple[str, ...]] = {}
        """The uids of the AgentDeployments that have each target."""
        self._adopters_changed: set[str] = set()
        self._writers = ForeignWriters()
        self._subscribers = Subscribers()
        self._unsubscribe = store.subscribe(self._record_changed)
        self.ownership_changed()

    def subscribe(self, changed: Callable[[str], None]) -> Callable[[], None]:
        """Call `changed` with the uid of each AgentDeployment whose live state changes. Return how to unsubscribe."""
        return self._subscribers.add(changed)

    def ownership_changed(self) -> None:
        """Drop the namespaces for which `owns` has become false. The next `list` reads the new ones."""
        for record in self._store.snapshot():
            self._record_changed(record.uid)

    async def list(
        self,
        records: Sequence[AgentDeploymentRecord],
        *,
        now: float,
        pods_for: Collection[str] = (),
        patience_seconds: float = inf,
    ) -> dict[str, LiveState]:
        """Return the live state by AgentDeployment uid. It waits only for what has never been read.

        Args:
            records: The objects to read.
            now: Unix seconds.
            pods_for: Uids of the objects whose pods are needed even if their workload is not changing.
            patience_seconds: How long to wait. If it is finite, the result omits the objects whose reads continue.
        """
        until = time.monotonic() + patience_seconds
        others = [record.uid for record in records if record.adopts and not record.target.is_deployment]
        if others:
            self._adopters_changed.update(await self.sources.discover(self._needs_of(others), until))
            self._follow_selectors()
        await self.sources.sync(until)
        if others:
            for uid in await self.sources.read_scales(self._needs_of(others), until):
                if uid in self._tracked:
                    self._adopters_changed.add(uid)
                else:
                    self.sources.scales.forget(uid)
        if self._follow_selectors():
            await self.sources.sync(until)
            self._follow_selectors()
        waiting = self.sources.waiting(self._needs_of(others)) if until < inf else ()
        complete = (record for record in records if record.uid not in waiting)
        return {record.uid: self._live(record, now, show_pods=record.uid in pods_for) for record in complete}

    def current(self, record: AgentDeploymentRecord, now: float) -> LiveState:
        """Return the live state of an object that has been listed before, with its pods and without waiting."""
        return self._live(record, now, show_pods=True)

    def rival(self, record: AgentDeploymentRecord) -> ConflictFacts | None:
        """Return the conflict with another AgentDeployment or autoscaler that the caches show now, if any."""
        tracked = self._tracked.get(record.uid)
        return None if tracked is None else self._rival(record, tracked, _autoscalers(tracked.needs))

    def scaled(self, uid: str, replicas: int) -> None:
        """Record the operator's own replica write, so that a different count at the next read counts as foreign.

        Args:
            uid: Uid of the AgentDeployment.
            replicas: The count that was written.
        """
        self._writers.scaled(uid, replicas)

    def close(self) -> None:
        """Stop all watches."""
        self._unsubscribe()
        self.sources.close()

    def _needs_of(self, uids: Collection[str]) -> dict[str, Needs]:
        return {uid: self._tracked[uid].needs for uid in uids if uid in self._tracked}

    def _record_changed(self, uid: str) -> None:
        record, tracked = self._store.get(uid), self._tracked.get(uid)
        if record is None or record.spec is None or record.deleting or not self._owns(record.namespace):
            if tracked is not None:
                self._forget(uid)
        elif tracked is None or tracked.generation != record.generation:
            self._track(record)

    def _source_changed(self, uid: str) -> None:
        self._tracked[uid].pods_changed = True
        record = self._store.get(uid)
        if record is not None and record.adopts:
            self._adopters_changed.add(uid)
        self._subscribers.notify(uid)

    def _follow_selectors(self) -> bool:
        """Update the pod queries of adopted workloads that have changed, and return whether there were any."""
        changed, self._adopters_changed = self._adopters_changed, set()
        records = [record for uid in changed if uid in self._tracked and (record := self._store.get(uid)) is not None]
        for record in records:
            self._track(record)
        return bool(records)

    def _track(self, record: AgentDeploymentRecord) -> None:
        uid, needs, (target, _) = record.uid, self.sources.needs(record), scale_targets(record)
        for source in needs:
            source.cache.want(source.query, uid)
        before = self._tracked.get(uid)
        self._tracked[uid] = _Tracked(record.generation, needs, target, before.pods if before else _Pods())
        if before is not None:
            for source in set(before.needs) - set(needs):
                source.cache.release(source.query, uid)
        if before is None or before.target != target:
            if before is not None:
                self._unclaim(before.target, uid)
            self._set_claims(target, (*self._claims.get(target, ()), uid), uid)

    def _forget(self, uid: str) -> None:
        tracked = self._tracked.pop(uid)
        for source in tracked.needs:
            source.cache.release(source.query, uid)
        self._unclaim(tracked.target, uid)
        self._writers.forget(uid)
        self.sources.scales.forget(uid)

    def _unclaim(self, target: ScaleTarget, uid: str) -> None:
        self._set_claims(target, tuple(each for each in self._claims[target] if each != uid), uid)

    def _set_claims(self, target: ScaleTarget, uids: tuple[str, ...], cause: str) -> None:
        if uids:
            self._claims[target] = uids
        else:
            del self._claims[target]
        for uid in uids:
            if uid != cause:
                self._subscribers.notify(uid)

    def _live(self, record: AgentDeploymentRecord, now: float, *, show_pods: bool) -> LiveState:
        tracked = self._tracked.get(record.uid)
        if record.spec is None or tracked is None:
            return LiveState(known=False)
        needs = tracked.needs
        if needs.ref != record.target:
            return LiveState(known=False)  # The spec has changed since the caller read it.
        workloads, settings = self.sources.workload(record.uid, needs), needs.settings.read()
        workload, config_map = next(iter(workloads.values), None), next(iter(settings.values), None)
        if (problem := self._unsupported(needs, workload)) is not None:
            return LiveState(known=False, problems=(problem,))
        views: tuple[View[Any], ...] = (
            workloads,
            settings,
            *(x.read() for x in (needs.standby, needs.standby_pods) if x),
        )
        if workload is not None:
            views += self._update_pods(tracked, workload)
            workload = with_pods(workload, tracked.pods.pods, tracked.pods.template) if record.adopts else workload
        failed, loaded = [view.error for view in views if view.error is not None], all(view.loaded for view in views)
        if not loaded or (failed and (workload is None or _any_forbidden(failed))):
            return LiveState(known=False, problems=(unreadable_workload(needs.ref, failed),) if failed else ())
        if workload is not None and workload.owned and workload.controller != record.uid:
            workload = replace(workload, owned=False)
        autoscalers = _autoscalers(needs)
        conflict = self._conflict(record, tracked, workload, autoscalers, now)
        container = choices.container(record.spec) or ""
        if workload is not None and (
            not container or (not record.adopts and container not in workload.template.containers)
        ):
            # The template has just renamed the container; pods have the old name until the update.
            container = workload.template.agent(settings_name(record))
        named_pods = self._has_named_pods(tracked)
        show_pods = show_pods or not named_pods or record.spec.disruption_protection is not None
        standby = _standby(record, needs)
        show_pods = workload is not None and (show_pods or workload.changing or bool(standby and standby.is_running))
        return LiveState(
            workload=workload,
            configmap=config_map,
            floor_copy=next(iter(needs.floor_copy.read().values), None),
            predecessor_floor_copy=_newest(needs.predecessor_floor_copies),
            base=base_file(record, needs.base.read()) if needs.base is not None and base_name(record) else None,
            pods=tracked.pods.pods if show_pods else (),
            pods_known=show_pods,
            release_pods=tracked.pods.of_release,
            oom_kills=tracked.pods.oom_kills,
            named_pods=named_pods,
            peer_service_version=_version(needs.peer_service.read()) if needs.peer_service is not None else None,
            standby=standby,
            affinity=_affinity(record, needs, workload),
            preserving_services=tuple(needs.preserving_services.read().values) if needs.preserving_services else (),
            conflict=conflict,
            hidden_autoscalers=autoscalers.forbidden,
            hpa_bounds=autoscalers.bounds,
            mesh=tracked.pods.mesh if workload is not None and workload.template.gate_image else None,
            problems=tuple(problems(record, workload, config_map, container)),
            container=container,
            adopted=record.adopts,
            settings_mounted=workload is not None and container in workload.template.readers(settings_name(record)),
            limits=tracked.pods.limits.of(workload) if workload is not None else {},
            unread=unreadable(failed).message if failed else autoscalers.unread,
        )

    def _unsupported(self, needs: Needs, workload: Workload | None) -> Problem | None:
        """Return why the target cannot be scaled at all, or None."""
        if needs.workload is None and isinstance(why := self.sources.discovery.of(needs.ref), UnscalableKindError):
            return unsupported(str(why))
        return no_selector(workload) if workload is not None and needs.pods is None else None

    def _update_pods(self, tracked: _Tracked, workload: Workload) -> tuple[View[Any], ...]:
        """Bring `tracked.pods` up to date, and return the query results that it depends on."""
        needs = tracked.needs
        assert needs.pods is not None
        pods = needs.pods.read()
        replica_sets = needs.replica_sets.read() if needs.replica_sets is not None else None
        if tracked.pods_changed and pods.loaded and (replica_sets is None or replica_sets.loaded):
            before = tracked.pods if tracked.pods.workload == workload.uid else _Pods()
            sets = None if replica_sets is None else replica_sets.values
            found = pods_among(workload, pods.values, sets if workload.rolling_out else None)
            known = workload.template.is_known
            inferred = NO_TEMPLATE if known else inferred_template(workload, pods.values, before.template)
            tracked.pods_changed = False
            tracked.pods = _Pods(
                workload.uid,
                found,
                limits=before.limits.after(workload, found),
                mesh=worst_mesh_proxy(found, before.mesh),
                template=inferred,
                has_namesake=any((pod.owner_kind, pod.owner_name) == ("Rollout", workload.name) for pod in pods.values),
                oom_kills=tuple(kill for pod in found for kill in pod.killed_at.items()),
                of_release=release_pods(workload, pods.values, sets or (), inferred),
            )
        return (pods,) if replica_sets is None else (pods, replica_sets)

    def _has_named_pods(self, tracked: _Tracked) -> bool:
        """Return whether pod names identify the workload. A Rollout names its pods as a Deployment does."""
        ref = tracked.needs.ref
        if not ref.is_deployment or len(ref.name) > MAX_NAME_LENGTH or tracked.pods.has_namesake:
            return False
        return ScaleTarget(tracked.target.namespace, *ROLLOUT, ref.name) not in self._claims

    def _conflict(
        self,
        record: AgentDeploymentRecord,
        tracked: _Tracked,
        workload: Workload | None,
        autoscalers: _Autoscalers,
        now: float,
    ) -> ConflictFacts | None:
        conflict = self._rival(record, tracked, autoscalers)
        if conflict is None and not autoscalers.loaded:
            conflict = stored_conflict(record)
        if conflict is not None or not sets_replicas(record):
            # These writes are expected. If they counted, they would delay scale-out after the operator takes over.
            self._writers.forget(record.uid)
            return conflict
        if workload is None:
            return None
        is_auto = replicas_mode(record) == "Auto"
        return self._writers.conflict(record.uid, workload, now, idle_seconds_of(record), is_auto=is_auto)

    def _rival(
        self, record: AgentDeploymentRecord, tracked: _Tracked, autoscalers: _Autoscalers
    ) -> ConflictFacts | None:
        claims = self._claims[tracked.target]
        conflict = shared_conflict(record, filter(None, map(self._store.get, claims))) if len(claims) > 1 else None
        return (
            conflict
            or autoscaler_conflict(record, autoscalers.found)
            or unscaled_conflict(record, autoscalers.disabled)
        )


def _standby(record: AgentDeploymentRecord, needs: Needs) -> StandbyFacts | None:
    """Return the standby, or None for a service that does not sleep."""
    if needs.standby is None or needs.standby_pods is None:
        return None
    deployment = next(iter(needs.standby.read().values), None)
    if deployment is None:
        return StandbyFacts()
    is_marked = not deployment.has_controller and deployment.selector == f"{LABEL}={record.name}"
    if not may_manage(record, deployment.controller, is_marked=is_marked):
        return StandbyFacts(deployment, is_foreign=True)
    pods = owned_by(deployment, needs.standby_pods.read().values)
    alive, terminating = (tuple(x.facts for x in pods if x.facts.terminating is each) for each in (False, True))
    return StandbyFacts(deployment, alive, deployment.replicas > 0, terminating=terminating)


def _affinity(record: AgentDeploymentRecord, needs: Needs, workload: Workload | None) -> Affinity | None:
    """Return why a shared queue must move no run, or None. During a short outage, the last known Services count."""
    if needs.sticky_services is None:
        return None
    services = needs.sticky_services.read()
    if isinstance(services.error, Forbidden):
        return Affinity(sentence(str(services.error)), is_assumed=True)
    if not services.loaded:
        return Affinity("The operator has not been able to list them yet.", is_assumed=True)
    label_sets = [] if workload is None else [workload.template.labels, workload.selected_labels]
    if not record.adopts:  # The first settings are written before the Deployment.
        metadata = record.spec_raw["template"].get("metadata") or {}
        label_sets.append({**(metadata.get("labels") or {}), NAME_LABEL: record.name})
    return affinity_among(services.values, label_sets)


def _newest(source: Source[ConfigMapFacts] | None) -> ConfigMapFacts | None:
    found = source.read().values if source is not None else ()
    return max(found, key=lambda each: version_number(each.resource_version), default=None)


def _version(found: View[str]) -> str | None:
    return next(iter(found.values), "") if found.error is None else None


def _any_forbidden(errors: Sequence[KubeError]) -> bool:
    return any(isinstance(error, Forbidden) for error in errors)


def _autoscalers(needs: Needs) -> _Autoscalers:
    found: dict[ScaleTarget, str] = {}
    forbidden: dict[str, str] = {}
    disabled = ""
    bounds: tuple[int, int] | None = None
    unread, loaded = "", True
    for kind, target, source in needs.autoscalers:
        view = source.read()
        if isinstance(view.error, NotFound):
            continue  # The cluster does not have this kind.
        for each in sorted(view.values, key=lambda each: each.name, reverse=True):
            if each.is_active:
                found[target] = f"{kind} {target.namespace}/{each.name}"
            elif target.kind == needs.ref.kind:
                disabled = f"{kind} {target.namespace}/{each.name}"
                bounds = each.bounds or bounds
        if isinstance(view.error, Forbidden):
            forbidden[kind] = sentence(str(view.error))
        elif view.error is not None:
            unread, loaded = unread or sentence(str(view.error)), loaded and view.loaded
    return _Autoscalers(found, disabled, bounds, unread, loaded, " ".join(forbidden.values()))
