"""The live state when some LISTs fail, and how adopted Deployments are read."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.kube.client.api import Listing
from agentscaler.kube.client.errors import Forbidden, KubeError, Throttled, TooLarge
from agentscaler.kube.client.paths import (
    CONFIG_MAPS,
    DEPLOYMENTS,
    HORIZONTAL_POD_AUTOSCALERS,
    SCALED_OBJECTS,
    Resource,
    access,
)
from agentscaler.kube.manifests.owned_objects import config_map, deployment, owner_of
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import AgentDeploymentRecord, project
from tests.api_corpus import owned

HPAS = HORIZONTAL_POD_AUTOSCALERS


def record(name: str = "one", **changes: Any) -> AgentDeploymentRecord:
    metadata = {"uid": name, "namespace": "ns", "name": name, "generation": 1, "resourceVersion": "1"}
    return project({"metadata": metadata, "spec": owned(), **changes})


def adopting(name: str) -> AgentDeploymentRecord:
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": f"of-{name}"}
    return record(name, spec={"scaleTargetRef": reference})


class Api:
    """A fake API client for a namespace with one managed object. Reads of single kinds can be made to fail."""

    def __init__(self) -> None:
        stored = {"uid": "u", "resourceVersion": "7", "generation": 1}
        made = deployment(record(), replicas=2)
        made["metadata"] |= stored
        settings = config_map(record(), owner_of(record()), {"tuning.json": '{"generation":4}'})
        settings["metadata"] |= stored
        self.bodies: dict[str, list[Any]] = {DEPLOYMENTS.plural: [made], CONFIG_MAPS.plural: [settings]}
        self.errors: dict[str, KubeError] = {}
        self.asked: list[tuple[str, dict[str, str]]] = []

    def refuse(self, resource: Resource, kind: type[KubeError] = Throttled) -> None:
        self.errors[resource.plural] = kind("try later", access=access("GET", resource.path()))

    async def list(self, path: str, *, keep: Any, **how: str) -> Listing:
        kind = path.rpartition("/")[2]
        self.asked.append((kind, how))
        if kind in self.errors:
            raise self.errors[kind]
        return Listing([kept for body in self.bodies.get(kind, ()) if (kept := keep(body)) is not None], "9")


class World:
    def __init__(self) -> None:
        self.api = Api()
        self.targets = Targets(self.api)  # type: ignore[arg-type]  # it only lists

    async def read(self, *records: AgentDeploymentRecord) -> LiveState:
        asked = records or (record(),)
        return (await self.targets.list(asked, now=0.0))[asked[0].uid]


@pytest.mark.parametrize("kind", [DEPLOYMENTS, CONFIG_MAPS])
async def test_last_known_state_is_used_while_a_read_fails(kind: Resource) -> None:
    world = World()
    world.api.refuse(kind)
    first = await world.read()
    assert (first.known, first.deployment) == (False, None), "a partial read is not used as the live state"
    world.api.errors.clear()
    seen = await world.read()
    assert (seen.known, seen.unread) == (True, "")
    world.api.refuse(kind)
    then = await world.read()
    assert (then.deployment, then.configmap, then.problems) == (seen.deployment, seen.configmap, ())
    assert (then.unread, then.target(restart_delivery=False).remembered) == ("Try later.", True)
    world.api.refuse(kind, Forbidden)
    assert not (await world.read()).known, "a missing permission is reported at once"


async def test_deleted_objects_do_not_reappear_when_a_read_fails() -> None:
    world = World()
    await world.read()
    world.api.bodies.clear()
    assert (await world.read()).deployment is None
    world.api.refuse(DEPLOYMENTS)
    assert not (await world.read()).known


async def test_stored_conflict_is_kept_until_autoscalers_are_listed() -> None:
    stored = {"type": ConditionType.CONFLICT, "status": "True", "reason": "ForeignAutoscaler", "message": "HPA x"}
    world, conflicting = World(), record(status={"conditions": [stored]})
    world.api.refuse(HPAS)
    for _ in range(3):
        live = await world.read(conflicting)
        assert live.conflict is not None
        assert (live.conflict.reason, live.conflict.message) == (Reason.FOREIGN_AUTOSCALER, "HPA x")
        assert live.unread
    world.api.errors.clear()
    live = await world.read(conflicting)
    assert (live.conflict, live.unread) == (None, "")


async def test_first_read_detects_a_target_that_keda_scaled_to_zero() -> None:
    """KEDA's HPA reports ScalingActive=False for a target without pods, so only the ScaledObject shows the conflict."""
    world = World()
    scaled = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "one"}}
    hpa = {
        "metadata": {"namespace": "ns", "name": "h", "labels": {"app.kubernetes.io/managed-by": "keda-operator"}},
        "spec": scaled,
        "status": {"conditions": [{"type": "ScalingActive", "status": "False", "reason": "ScalingDisabled"}]},
    }
    world.api.bodies[HPAS.plural] = [hpa]
    world.api.bodies[SCALED_OBJECTS.plural] = [{"metadata": {"namespace": "ns", "name": "queue"}, "spec": scaled}]
    live = await world.read()
    assert live.conflict is not None
    assert "ScaledObject ns/queue" in live.conflict.message


async def test_a_template_may_rename_its_container() -> None:
    """No problem may block the write that renames it. Until that write, the old container's limits apply."""
    world, spec = World(), owned()
    spec["template"]["spec"]["containers"][0]["name"] = "renamed"
    renamed = record(spec=spec)
    live = await world.read(renamed)
    assert (live.container, live.settings_mounted, live.problems) == ("agent", True, ())
    made = deployment(renamed, replicas=2)
    made["metadata"] |= {"uid": "u", "resourceVersion": "8", "generation": 2}
    world.api.bodies[DEPLOYMENTS.plural] = [made]
    live = await world.read(renamed)
    assert (live.container, live.settings_mounted, live.problems) == ("renamed", True, ())


@pytest.mark.parametrize(("count", "lists"), [(20, 20), (21, 1)])
async def test_few_adopted_deployments_are_read_by_name(count: int, lists: int) -> None:
    world = World()
    await world.read(*(adopting(f"a{number}") for number in range(count)))
    asked = [how for kind, how in world.api.asked if kind == DEPLOYMENTS.plural and "label_selector" not in how]
    assert len(asked) == lists
    if lists == 1:
        assert asked == [{"resource_version": ""}], "a paginated list"
    else:
        assert {how["field_selector"] for how in asked} == {f"metadata.name=of-a{number}" for number in range(count)}


async def test_labeled_objects_without_an_agent_deployment_are_not_parsed() -> None:
    world = World()
    world.api.bodies[CONFIG_MAPS.plural].append({"metadata": {"namespace": "ns", "name": "unrelated"}})
    assert (await world.read()).configmap is not None


async def test_failed_read_by_name_concerns_only_its_object() -> None:
    class Crowded(Api):
        async def list(self, path: str, *, keep: Any, **how: str) -> Listing:
            if path.endswith(CONFIG_MAPS.plural) and how.get("field_selector") != "metadata.name=one-settings":
                kind = Throttled if "field_selector" in how else TooLarge
                raise kind("no", access=access("GET", path))
            return await super().list(path, keep=keep, **how)

    lives = await Targets(Crowded()).list([record(), record("two")], now=0.0)  # type: ignore[arg-type]  # it only lists
    assert lives["one"].configmap is not None
    assert (lives["one"].known, lives["two"].known) == (True, False)
