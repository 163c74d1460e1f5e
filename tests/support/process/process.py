"""Runs `agentscaler run` as a process, and grants it RBAC permissions."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import requests

from agentscaler.kube.client.permissions import RULES
from harness.cluster import ControlPlane
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, wait_until
from tests.support import ROOT
from tests.support.chart.rbac import is_allowed
from tests.support.forked import ForkedProcess

SLOW_SECONDS = WAIT_TIMEOUT_SECONDS
TEMPLATE = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}


class Running:
    """A process of `agentscaler run`."""

    def __init__(
        self,
        directory: Path,
        kubeconfig: Path,
        *arguments: str,
        program: str = "",
        environ: Mapping[str, str] | None = None,
        prometheus: str = "http://127.0.0.1:9",
    ) -> None:
        directory.mkdir(exist_ok=True)
        self.log = directory / "operator.log"
        start = ["-c", program] if program else ["-m", "agentscaler"]
        argv = [sys.executable, *start, "run", "--kubeconfig", str(kubeconfig), "--port", "0"]
        servers = ["--prometheus", f"default={prometheus}"] if prometheus else []
        self.log.write_bytes(b"")
        self.process = ForkedProcess(
            [*argv, *servers, "--tick-seconds", "1", *arguments],
            self.log,
            env={"PYTHONPATH": str(ROOT / "operator"), "AGENTSCALER_HEALTH_ADDRESS": "127.0.0.1", **(environ or {})},
        )
        self.process.start()

    @property
    def lines(self) -> list[dict[str, Any]]:
        """The complete JSON lines that it has logged so far."""
        text = self.log.read_text().rpartition("\n")[0]
        return [json.loads(line) for line in text.splitlines() if line.startswith("{")]

    def logged(self, message: str) -> dict[str, Any]:
        def find() -> dict[str, Any] | None:
            return next((line for line in self.lines if line["message"] == message), None)

        return wait_until(find, SLOW_SECONDS, f"the log line {message!r}")

    def get(self, path: str) -> requests.Response:
        return requests.get(f"http://127.0.0.1:{self.logged('serving')['port']}{path}", timeout=REQUEST_SECONDS)

    def metric(self, name: str) -> float:
        """Return the sum of a metric's series. The name may be followed by all labels of one series."""
        lines = self.get("/metrics").text.splitlines()
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))

    def summary(self) -> str:
        """Return its state and the end of its log, because CI keeps only the output of a failed test."""
        code = self.process.returncode
        lines = [_brief(line) for line in self.log.read_text().splitlines()[-30:]]
        return "\n".join([f"The operator {'is running' if code is None else f'exited with {code}'}. Its log:", *lines])

    def exit_code(self) -> int:
        wait_until(lambda: not self.process.alive, SLOW_SECONDS, "the operator's exit")
        return self.process.returncode


def _brief(line: str) -> str:
    with suppress(ValueError, KeyError, TypeError):
        entry = json.loads(line)
        return f"{entry['time']} {entry['record']['name']}: {entry['record']['decision']['summary']}"
    return line[:400]


@contextmanager
def running(directory: Path, kubeconfig: Path, *arguments: str, **options: Any) -> Iterator[Running]:
    operator = Running(directory, kubeconfig, *arguments, **options)
    try:
        yield operator
    except Exception as error:
        error.add_note(operator.summary())
        raise
    finally:
        operator.process.kill()


def agent(namespace: str, name: str) -> dict[str, Any]:
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"template": TEMPLATE},
    }


def allow(cluster: ControlPlane, namespace: str, rules: list[dict[str, Any]]) -> Path:
    """Return the kubeconfig of a ServiceAccount that has exactly these rules in the namespace."""
    api = "rbac.authorization.k8s.io"
    subject = {"kind": "ServiceAccount", "name": "operator", "namespace": namespace}
    metadata = {"name": "operator", "namespace": namespace}
    cluster.apply(
        [
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata},
            {"apiVersion": f"{api}/v1", "kind": "Role", "metadata": metadata, "rules": rules},
            {
                "apiVersion": f"{api}/v1",
                "kind": "RoleBinding",
                "metadata": metadata,
                "roleRef": {"apiGroup": api, "kind": "Role", "name": "operator"},
                "subjects": [subject],
            },
        ]
    )
    until_applied(cluster, namespace, rules)
    return cluster.user_kubeconfig(namespace, "operator")


def until_applied(
    cluster: ControlPlane, namespace: str, rules: list[dict[str, Any]], account: str = "operator"
) -> None:
    """Wait until the authorizer, which sees roles with a delay, allows exactly these of the operator's permissions."""
    given = {(rule["apiGroups"][0], rule["resources"][0], verb) for rule in rules for verb in rule["verbs"]}

    def may(group: str, resource: str, verb: str) -> bool:
        kind, _, subresource = resource.partition("/")
        attributes = {
            "namespace": namespace,
            "verb": verb,
            "group": group,
            "resource": kind,
            "subresource": subresource,
        }
        return is_allowed(cluster, f"system:serviceaccount:{namespace}:{account}", attributes)

    for rule in RULES:
        for verb in rule.verbs:
            permission = (rule.group, rule.resource, verb)
            wait_until(
                lambda permission=permission: may(*permission) is (permission in given),
                SLOW_SECONDS,
                f"the rule on {permission}",
            )  # type: ignore[misc]  # a loop's own value


def as_rbac(without: str = "") -> list[dict[str, Any]]:
    return [
        {"apiGroups": [rule.group], "resources": [rule.resource], "verbs": list(rule.verbs)}
        for rule in RULES
        if rule.resource != without
    ]


def exists(cluster: ControlPlane, path: str) -> bool:
    return cluster.request("GET", path).ok
