"""The gate as a part of a pod: a native sidecar, and what changes at the agent's container for it. Pure.

Callers come to the gate because it takes over a port of the agent, in one of two ways. Either the port's *name* moves:
Services look a named `targetPort` up among the ports that containers declare, whoever listens there. Or, with
`portVariable`, the gate takes the port itself and the agent is told another one.

At the end of a pod both containers get their `preStop` hooks at once: the gate's begins the drain, the agent's keeps
SIGTERM from the agent until the last run has ended. The gate itself ends after the agent, as native sidecars do.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from agentscaler.api.gate import Gate
from agentscaler.kube.manifests.gate_line import LINE_PORT, Line, LineError, lead

CONTAINER: Final = "agentscaler-gate"
DOOR_PORT: Final = 15_080
ADMIN_PORT: Final = 15_091
"""Not 15090, nor another port that Istio's proxy takes in each pod of its mesh."""
ADMIN_PORT_NAME: Final = "agentscaler"
AGENT_PORT: Final = 18_080
"""Where an agent listens that is told its port."""

_PROBES: Final = ("startupProbe", "livenessProbe", "readinessProbe")
_HTTP2: Final = re.compile(r"(grpc|h2c|http2)(-(?!web$).*)?")
"""Names of ports at which callers begin with HTTP/2, as service meshes and Ingresses read them; gRPC-Web does not."""
_TLS: Final = re.compile(r"https(-.*)?")
_RESOURCES: Final = {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}}
"""No limit of CPU: a throttled proxy makes every caller wait."""

Body = dict[str, Any]


class GateError(ValueError):
    """A pod that cannot have a gate; the text names the field and the mend."""


def add_gate(pod: Body, agent: Body, gate: Gate, image: str, settings: Body) -> None:
    """Put a gate into the pod of a template, in place.

    Args:
        pod: `spec` of the pod template.
        agent: The agent's container in it.
        gate: What the user wants of it.
        image: Of the gate.
        settings: Mount of the ConfigMap with `tuning.json`; the pod has its volume.

    Raises:
        GateError: This pod cannot have one.
    """
    port = _port(agent, gate)
    _check(pod, agent, port, gate)
    line = _line(agent, gate)
    if gate.port_variable is not None:
        door, behind = port, AGENT_PORT
        others = [each for each in agent.get("env") or () if each["name"] != gate.port_variable]
        # First, since others may refer to it: GUNICORN_CMD_ARGS for one.
        agent["env"] = [{"name": gate.port_variable, "value": str(AGENT_PORT)}, *others]
    else:
        door, behind = DOOR_PORT, port
    _keep_probes(agent, port, behind)
    agent["ports"] = _ports(agent, port, door)
    hook = {"httpGet": {"path": "/drained", "port": ADMIN_PORT}}
    agent["lifecycle"] = {**(agent.get("lifecycle") or {}), "preStop": hook}
    pod["initContainers"] = [
        *(pod.get("initContainers") or ()),
        _sidecar(pod, gate, image, [settings, *line.mounts], line, door=door, behind=behind),
    ]


def check_version(told: Mapping[str, Any]) -> None:
    """Refuse a gate where an init container that goes on running would keep the agent from its start for ever.

    Args:
        told: What the API server answers at `/version`; some write the minor one as `29+`.

    Raises:
        GateError: Kubernetes has no native sidecars.
    """
    major, minor = (int(str(told[part]).rstrip("+")) for part in ("major", "minor"))
    if (major, minor) < (1, 29):
        raise GateError(
            f"spec.gate needs the native sidecars of Kubernetes 1.29, and this is {major}.{minor}: upgrade it, or "
            "leave spec.gate out and have the agent export the contract itself"
        )


def image_of(pod: Mapping[str, Any]) -> str:
    """Image of the gate in a pod; empty where there is none."""
    found = (each.get("image") for each in pod.get("initContainers") or () if each.get("name") == CONTAINER)
    return str(next(found, None) or "")


def _line(agent: Body, gate: Gate) -> Line:
    if gate.providers is None:
        return Line((), (), ())
    try:
        return lead(agent, gate.providers)
    except LineError as error:
        field = "providers" if gate.written_line is None else "line"
        raise GateError(f"spec.gate.{field}: {error}") from None


def _port(agent: Body, gate: Gate) -> int:
    if gate.port is not None:
        return gate.port
    for each in agent.get("ports") or ():
        if each.get("protocol", "TCP") == "TCP":
            return int(each["containerPort"])
    raise GateError(
        f"spec.gate.port: container {agent['name']} declares no port: write the one where the agent listens"
    )


def _check(pod: Body, agent: Body, port: int, gate: Gate) -> None:
    if pod.get("hostNetwork"):
        raise GateError(
            "spec.template.spec.hostNetwork: pods of one node would want the same ports for their gates: "
            "take hostNetwork out, or leave spec.gate out and have the agent export the contract itself"
        )
    if (agent.get("lifecycle") or {}).get("preStop"):
        raise GateError(
            f"spec.template: container {agent['name']} has a preStop hook, and the gate needs that place: take it out; "
            "the gate keeps the agent alive until its last run has ended"
        )
    _check_protocol(agent, port)
    taken = {ADMIN_PORT, DOOR_PORT if gate.port_variable is None else AGENT_PORT}
    taken |= {LINE_PORT} if gate.providers is not None else set()
    if port in taken:
        raise GateError(f"spec.gate.port: {port} is the gate's own port: have the agent listen at another one")
    for container in _containers(pod):
        if container["name"] == CONTAINER:
            raise GateError(f"spec.template: {CONTAINER} is the name of the gate's own container: rename yours")
        for each in container.get("ports") or ():
            if each.get("containerPort") in taken or each.get("name") == ADMIN_PORT_NAME:
                raise GateError(
                    f"spec.template: container {container['name']} declares port {each.get('name', '')} "
                    f"{each['containerPort']}, which is the gate's: choose another port and name"
                )
    if gate.port_variable is not None and port < 1024:
        raise GateError(
            f"spec.gate.portVariable: the gate is not root and cannot take port {port}: leave portVariable out, and "
            "name the port in your Service's targetPort"
        )


def _check_protocol(agent: Body, port: int) -> None:
    for speaks, protocol, ours in ((_speaks_http2, "gRPC or HTTP/2", "HTTP/1.1"), (_speaks_tls, "TLS", "plain HTTP")):
        if speaks(agent, port):
            raise GateError(
                f"spec.gate: container {agent['name']} speaks {protocol} at port {port}, and the gate {ours}: name a "
                f"port for {ours} in spec.gate.port, or leave spec.gate out and have the agent export the contract "
                "itself"
            )


def _speaks_http2(agent: Body, port: int) -> bool:
    """Whether the template tells so; what a Service says by `appProtocol` is not seen here."""
    probed = {((agent.get(probe) or {}).get("grpc") or {}).get("port") for probe in _PROBES}
    return port in probed or any(_HTTP2.fullmatch(name) for name in _names(agent, port))


def _speaks_tls(agent: Body, port: int) -> bool:
    """Whether the template tells so, by the port's name or by what the kubelet asks there."""
    names = _names(agent, port)
    asked = [(agent.get(probe) or {}).get("httpGet") or {} for probe in _PROBES]
    probed = {each.get("port") for each in asked if each.get("scheme") == "HTTPS"}
    return bool(probed & {port, str(port), *names}) or any(_TLS.fullmatch(name) for name in names)


def _names(agent: Body, port: int) -> set[str]:
    """Names of a port."""
    return {each["name"] for each in agent.get("ports") or () if each.get("containerPort") == port and "name" in each}


def _containers(pod: Body) -> Iterator[Body]:
    yield from pod.get("initContainers") or ()
    yield from pod["containers"]


def _ports(agent: Body, port: int, door: int) -> Sequence[Body]:
    """What the agent's container declares: the name of its port leads to the door.

    The gate's ports stand here and not at the gate, since Services of Kubernetes before 1.32 and many a PodMonitor do
    not find the names that an init container declares.
    """
    ports = [dict(each) for each in agent.get("ports") or ()]
    moved = [each for each in ports if each.get("containerPort") == port and each.get("protocol", "TCP") == "TCP"]
    for each in moved:
        each["containerPort"] = door
    if not moved:
        ports.append({"name": "gate", "containerPort": door})
    return [*ports, {"name": ADMIN_PORT_NAME, "containerPort": ADMIN_PORT}]


def _keep_probes(agent: Body, port: int, behind: int) -> None:
    """Let the kubelet's questions go to the agent itself, by the number where it listens."""
    hooks = dict(agent.get("lifecycle") or {})
    for owner, keys in ((agent, _PROBES), (hooks, tuple(hooks))):
        for key in keys:
            probe = dict(owner.get(key) or {})
            for kind in ("httpGet", "tcpSocket"):
                if kind in probe and probe[kind].get("port") in {port, str(port), *_names(agent, port)}:
                    probe[kind] = {**probe[kind], "port": behind}
                    owner[key] = probe
    if hooks:
        agent["lifecycle"] = hooks


def _sidecar(pod: Body, gate: Gate, image: str, mounts: Sequence[Body], line: Line, *, door: int, behind: int) -> Body:
    runs = gate.runs
    args = ["gate", f"--agent=http://127.0.0.1:{behind}", f"--door=:{door}", f"--admin=:{ADMIN_PORT}"]
    args += [f"--run-method={method}" for method in (runs.methods if runs else None) or ()]
    args += [f"--run-path={path}" for path in (runs.paths if runs else None) or ()]
    args += line.args
    security: Body = {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": True,
        "runAsNonRoot": True,
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    if (pod.get("securityContext") or {}).get("runAsUser") == 0:
        security["runAsUser"] = 65_532  # where the pod says nothing, the image or the cluster chooses
    return {
        "name": CONTAINER,
        "image": image,
        "restartPolicy": "Always",
        "args": args,
        **({"env": list(line.env)} if line.env else {}),
        "startupProbe": _asks("/livez", periodSeconds=1, failureThreshold=60),
        "readinessProbe": _asks("/readyz", periodSeconds=2),
        "lifecycle": {"preStop": {"exec": {"command": ["agentscaler", "gate", "--drain", f"--admin=:{ADMIN_PORT}"]}}},
        "resources": gate.resources if gate.resources is not None else _RESOURCES,
        "securityContext": security,
        "volumeMounts": list(mounts),
    }


def _asks(path: str, **pace: int) -> Body:
    return {"httpGet": {"path": path, "port": ADMIN_PORT}, "timeoutSeconds": 5, **pace}
