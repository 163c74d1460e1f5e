"""Keeps a Service from targeting a port name that its running pods lack.

A Service reaches the gate through the name of the agent's port, and has no endpoint in a pod without that name. If the
manifest names the port, the pods of earlier releases have the name too. Otherwise the manifests do not show whether any
pods are running, or whether an earlier run of the command has given them a name. The user has to say so.

Invariant: the Service and the pods never get the name in the same step, unless the user states that this is safe. The
name is always `gate`, so that the pods of every earlier release with a gate have it.
"""

from __future__ import annotations

from collections.abc import Sequence

from agentscaler.files.manifest_objects import Body, title
from agentscaler.sidecar.running import args_of, sidecar_of
from agentscaler_cli.inject.stream import InjectError
from agentscaler_cli.workload.ports import PORT_NAME, UnnamedPort, numeric_services, pod_ports, tcp_ports


def settle_name(
    workload: Body, agent: Body, port: int | None, objects: Sequence[Body], step: UnnamedPort | None
) -> str:
    """Name the agent's port if a Service needs that, in place.

    Args:
        workload: The object with the pod template.
        agent: The agent's container.
        port: The port on which the agent receives requests, if any.
        objects: All objects of the manifests.
        step: The user's choice.

    Returns:
        A warning if the traffic must stay as it is until the pods have the name, or else an empty string.

    Raises:
        InjectError: A Service needs the name, and the user has not chosen a step.
    """
    services = numeric_services(workload, port, objects)
    pod = workload["spec"]["template"]["spec"]
    if sidecar_of(pod):  # The declaration of the port has moved to the gate's number.
        number: int | None = args_of(pod).listen_port
        ports = pod_ports(workload)
    else:
        number = port
        ports = tcp_ports(agent)
    declared = [each for each in ports if each["containerPort"] == number]
    if not services or (declared and declared[0].get("name")):
        return ""
    if step is None:
        raise InjectError(
            f"{title(services[0])} must target a port name to reach the gate, but port {port} of {title(workload)} has "
            "no name, so the Service would lose the pods that are running. If no pods are running, or if they already "
            f"have a port named {PORT_NAME} from this command, add --unnamed-port=route. Otherwise deploy once with "
            "--unnamed-port=name, wait until that rollout is complete, and use --unnamed-port=route from then on."
        )
    if declared:
        declared[0]["name"] = PORT_NAME
    else:
        agent["ports"] = [*(agent.get("ports") or ()), {"name": PORT_NAME, "containerPort": number}]
    if step is UnnamedPort.ROUTE:
        return ""
    return (
        f"{title(workload)} gets the port name {PORT_NAME}, but no traffic passes through a gate yet. When this "
        "rollout is complete, deploy with --unnamed-port=route."
    )
