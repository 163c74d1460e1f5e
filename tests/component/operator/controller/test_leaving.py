"""An adopted Deployment with a gate, whose AgentDeployment is renamed or deleted."""

from __future__ import annotations

import json

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler_cli.inject.workloads import Options, inject
from tests.support.controller.gated import with_a_port


async def test_renaming_names_the_old_settings_and_deleting_warns_on_the_deployment(stage):
    labels = {"app": "one"}
    manifest = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "one", "namespace": stage.namespace},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, **with_a_port()}},
    }
    stage.cluster.apply(inject(json.dumps(manifest), Options(["one"]))[0].text())
    stage.apply(scaleTargetRef={"name": "one"}, gate={})
    await stage.tick(2)

    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    stage.apply("two", scaleTargetRef={"name": "one"}, gate={})
    await stage.until(lambda: stage.condition("Delivered", "two").get("reason") == "NotMounted", "NotMounted")
    assert "ConfigMap one-settings, not those in two-settings" in stage.condition("Delivered", "two")["message"]
    assert "GateUnmanaged" not in dict(stage.events())

    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(stage.namespace, "two")).raise_for_status()
    await stage.tick()
    assert "GateUnmanaged" in stage.cluster.kubectl("describe", "deployment/one", "-n", stage.namespace).stdout
