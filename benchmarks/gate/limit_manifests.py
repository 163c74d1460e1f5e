"""The pods of the benchmark of CPU limits. All run `streaming.py` in the operator's image."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from agentscaler.api.gate import Gate
from agentscaler.kube.manifests.owned_objects import SETTINGS_FILE, SETTINGS_PATH
from agentscaler.sidecar.container import add_gate
from benchmarks.gate import streaming
from benchmarks.gate.tokens import write_certificate
from harness.kind import workload
from harness.kind.cluster import KindCluster
from harness.kind.workload import HARDENED, PORT

_PROGRAM_PATH = "/benchmark"
"""Where pods mount the ConfigMap with the program and the provider's certificate."""
_CERTIFICATE = f"{_PROGRAM_PATH}/provider.pem"
_GATE = {"providers": ["openai"], "shareQueue": False}

Body = dict[str, Any]


def surroundings(cluster: KindCluster, workers: int) -> list[Body]:
    """Return the program, the gates' settings, the provider and the clients' pod."""
    image = cluster.images.operator
    program = {
        "streaming.py": Path(streaming.__file__).read_text(),
        "provider.pem": write_certificate(cluster.directory, "DNS:provider").read_text(),
    }
    settings = {SETTINGS_FILE: json.dumps({"generation": 1, "workers": {"maxConcurrent": workers}})}
    provider = _pod("provider", image, command("provider", "0.0.0.0", PORT, f"--certificate={_CERTIFICATE}"))
    provider["spec"]["containers"][0]["readinessProbe"] = {"tcpSocket": {"port": PORT}, "periodSeconds": 2}
    return [
        _object("ConfigMap", "program", data=program),
        _object("ConfigMap", "settings", data=settings),
        _object("Service", "provider", spec={"selector": {"app": "provider"}, "ports": [{"port": PORT}]}),
        provider,
        _pod("clients", image, ["sleep", "infinity"]),
    ]


def gated_pod(name: str, image: str, resources: Body) -> Body:
    """Return an agent's pod with a gate. No operator manages it."""
    pod = _agent_pod(name, image, resources)
    spec = pod["spec"]
    spec["volumes"].append({"name": "settings", "configMap": {"name": "settings"}})
    mount = {"name": "settings", "mountPath": SETTINGS_PATH}
    add_gate(spec, spec["containers"][0], Gate.model_validate(_GATE), image, mount, name=name)
    return pod


def agent_deployment(name: str, image: str, resources: Body, workers: int) -> Body:
    """Return an AgentDeployment with one such pod and a constant worker limit."""
    spec = _agent_pod(name, image, resources)["spec"]
    tuning = {"replicas": {"min": 1, "max": 1}, "workers": {"min": workers, "max": workers, "initial": workers}}
    return workload.agent_deployment(name, {"spec": spec}, gate=_GATE, tuning=tuning)


def command(role: str, host: str, port: int, *options: str) -> list[str]:
    """Return the command that runs one role of `streaming` in a pod."""
    return ["python3", f"{_PROGRAM_PATH}/streaming.py", role, host, str(port), *options]


def _agent_pod(name: str, image: str, resources: Body) -> Body:
    pod = _pod(name, image, command("agent", "0.0.0.0", PORT))
    variables = {"OPENAI_BASE_URL": f"https://provider:{PORT}/v1", "SSL_CERT_FILE": _CERTIFICATE}
    pod["spec"]["containers"][0] |= {
        "resources": resources,
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "ports": [{"name": "http", "containerPort": PORT}],
        # It passes through the gate, and has the default timeout of one second.
        "readinessProbe": {"httpGet": {"path": "/health", "port": "http"}, "periodSeconds": 2},
    }
    return pod


def _pod(name: str, image: str, argv: Sequence[str]) -> Body:
    container = {
        "name": name,
        "image": image,
        "command": list(argv),
        "resources": {"requests": {"cpu": "50m"}},
        "securityContext": HARDENED,
        "volumeMounts": [{"name": "program", "mountPath": _PROGRAM_PATH}],
    }
    volumes = [{"name": "program", "configMap": {"name": "program"}}]
    return _object("Pod", name, spec={"containers": [container], "volumes": volumes})


def _object(kind: str, name: str, **content: Body) -> Body:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": {"app": name}}, **content}
