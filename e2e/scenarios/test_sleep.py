"""Unmodified services sleep behind their own Service, and a request wakes them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support.mcp_client import McpClient
from e2e.support.sleeping import Sleeper
from e2e.support.steps import change, condition
from e2e.support.targets import wait, wait_decided
from e2e.support.together import long_side_by_side, with_agents
from harness.kind import agents

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


@long_side_by_side
def test_a_fastapi_agent_sleeps_and_wakes(cluster: KindCluster, namespace: str) -> None:
    name = "sleepy"
    service = Sleeper(cluster, namespace, name, cluster.images.fastapi)
    service.until_asleep()
    for path in ("/health", "/metrics", "/robots.txt"):
        service.call(path)
    wait_decided(cluster, namespace, name)
    assert not service.pods(standby=False)

    began, ended = service.call("/run", "{}")
    print(f"{name}: the first response took {ended - began:.1f} s")
    # The standby still runs, and the selector of the Deployment excludes it.
    cluster.kubectl("logs", f"--namespace={namespace}", f"deployment/{name}", "--container=agent")
    after = cluster.agent_deployment(namespace, name)
    assert any("POST /run from Python-urllib woke" in each["summary"] for each in after["status"]["records"])

    wait(lambda: service.call("/run", "{}") and not service.pods(standby=True), "the end of the standby")
    service.until_asleep()

    # Without its standby, the service could not be woken.
    cluster.kubectl("scale", f"--namespace={namespace}", f"deployment/{name}-standby", "--replicas=0")
    wait(lambda: service.pods(standby=False), "a pod")
    change(cluster, namespace, name, {"tuning": {"replicas": {"min": 1}}})
    wait(lambda: not service.pods(standby=True) and not condition(cluster, namespace, name, "Sleeping"), "no standby")
    service.call("/run", "{}")


@with_agents("mcp")
@long_side_by_side
def test_an_mcp_server_sleeps_and_a_session_outlives_the_standby(cluster: KindCluster, namespace: str) -> None:
    name, image = "tools", agents.image("mcp")
    service = Sleeper(cluster, namespace, name, image, shareQueue=True)
    service.until_asleep()
    (standby,) = service.pods(standby=True)

    client = McpClient(cluster, namespace, "client", image, name)
    (pod,) = wait(lambda: service.pods(standby=False), "a pod")
    client.continues_on(pod["metadata"]["name"])
    wait(lambda: all("deletionTimestamp" in x["metadata"] for x in service.pods(standby=True)), "the standby to stop")
    client.continues_on(pod["metadata"]["name"])

    client.stop()
    service.until_asleep()
    assert [each["metadata"]["uid"] for each in service.pods(standby=True)] != [standby["metadata"]["uid"]]
