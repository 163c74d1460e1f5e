"""Two copies of a service get the same random actions, and only one may sleep. Both must serve the same requests.

The API server, its controllers and the reconcile loop are real. The standby is a model that parks a request until a
pod is ready, as `gate/test_standby.py` shows of the real one. A client retries while the Service has no endpoint.
"""

from __future__ import annotations

import random
from contextlib import ExitStack

import pytest

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, REPLICA_SETS
from harness.administrator import is_true
from harness.kubelet_status import STARTUP_ANNOTATION
from tests.support.controller.sleep_stage import Sleeper, version
from tests.support.controller.stage import Stage
from tests.support.effort import FULL, seeds

ROUNDS = 3 if FULL else 2
ACTIONS = ("rollout", "broken_rollout", "spec_error", "quota", "eviction", "manual_scale", "restart")
NO_GOOD_POD, NO_QUOTA = "only a broken version is started", "the standby takes the quota"


def is_excepted(failure, actions, *, adopted):
    if failure == NO_GOOD_POD:
        # Kubernetes starts the new template of an adopted Deployment first, and its pod takes the only free quota.
        return adopted and "broken_rollout" in actions and "quota" in actions
    # The pod can only start once the standby has gone, and the request that it parked goes with it.
    return failure == NO_QUOTA and "quota" in actions


class Copy(Sleeper):
    def __init__(self, stage, *, adopted, least):
        super().__init__(stage, adopted=adopted, least=least)
        self.adopted, self.number, self.undo = adopted, 1, ExitStack()

    def rollout(self, *, is_broken=False):
        self.number += 1
        template = version(f"agent:{self.number}", is_broken=is_broken)
        if self.adopted:
            template["metadata"]["annotations"]["version"] = str(self.number)
            self.stage.merge(self.deployment_path, {"spec": {"template": {"metadata": template["metadata"]}}})
        else:
            self.change(template=template)

    def broken_rollout(self):
        self.rollout(is_broken=True)
        self.undo.callback(self.rollout)

    def spec_error(self):
        self.undo.enter_context(self.unknown_field())

    def quota(self):
        self.limit_pods(1)
        self.undo.callback(self.limit_pods, 100)

    def eviction(self):
        for pod in (self.pods() or self.pods(standby=True))[:1]:
            self.delete_pod(pod)

    def manual_scale(self):
        self.stage.merge(f"{self.deployment_path}/scale", {"spec": {"replicas": 1}}, manager="kubectl")

    async def request(self, actions=()):
        """Return the exception by which a request fails, or an empty string. Any other failure is a timeout."""

        def excepted():
            return [each for each in self.failure() if is_excepted(each, actions, adopted=self.adopted)]

        await self.until(lambda: excepted() or any(is_true(x, "Ready") for x in self.stage.pods("app")), "a route")
        self.gates.request = "" if self.serving() else "POST /run"
        (failure,) = await self.until(lambda: [""] if self.serving() else excepted(), "a response")
        self.gates.request = ""
        return failure

    def failure(self):
        sets = self.stage.get(REPLICA_SETS.path(self.stage.namespace))["items"]
        own = [x for x in sets if x["spec"]["replicas"] and x["metadata"]["ownerReferences"][0]["name"] == "one"]
        startups = {x["metadata"].get("annotations", {}).get(STARTUP_ANNOTATION, "0") for x in self.pods()}
        if startups and "0" not in startups:
            return [NO_GOOD_POD]
        is_refused = any(is_true(each, "ReplicaFailure") for each in own)
        return [NO_QUOTA] if is_refused and not self.pods() and self.pods(standby=True) else []

    async def recover(self):
        """Undo what was broken, and wait for one ready pod of the current template."""
        self.undo.close()

        def is_done():
            made, status = self.stage.deployment(), self.stage.status()
            counts = [made["status"].get(key) for key in ("replicas", "updatedReplicas", "readyReplicas")]
            is_current = self.adopted or self.serving() == [f"agent:{self.number}"]
            is_seen = made["status"].get("observedGeneration") == made["metadata"]["generation"]
            return counts == [1, 1, 1] and is_current and is_seen and status.get("readyReplicas")

        await self.stage.tick()
        await self.until(is_done, "one ready pod")
        self.stage.now += 900  # Writes by hand no longer count toward a conflict.


@pytest.fixture
async def other(cluster, namespace):
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": f"{namespace}-awake"}})
    stage = Stage(cluster, f"{namespace}-awake")
    yield stage
    stage.close()
    for resource in (AGENT_DEPLOYMENTS, DEPLOYMENTS):
        cluster.request("DELETE", resource.path(stage.namespace))


@pytest.mark.parametrize("seed", seeds(8))
async def test_a_request_that_an_awake_copy_serves_is_served_by_one_that_sleeps(stage, other, seed):
    chance, adopted = random.Random(seed), bool(seed % 2)
    sleeper, awake = copies = Copy(stage, adopted=adopted, least=0), Copy(other, adopted=adopted, least=1)
    with ExitStack() as stack:
        for each in copies:
            stack.callback(each.undo.close)
        for _ in range(ROUNDS):
            for each in copies:
                await each.recover()
            await sleeper.sleep()
            actions = chance.sample(ACTIONS, 3)
            if "quota" in actions and "eviction" in actions:
                actions.remove("eviction")  # In a rollout, chance would decide which version gets the free quota.
            for action in actions:
                passes = chance.randrange(3)
                for each in copies:
                    getattr(each, action)()
                    await each.stage.tick(passes)
            assert await awake.request() == ""
            print(seed, actions)
            print(await sleeper.request(actions) or "served")
            for each in reversed(copies):  # Their patches are nested.
                each.undo.close()
