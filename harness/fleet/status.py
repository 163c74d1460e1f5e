"""The pod status that the fleet reports when the process's state differs from the simulated kubelet's report."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from harness.fleet.pod import Pod


@dataclass(frozen=True)
class Exit:
    """How a process exited on its own."""

    code: int
    out_of_memory: bool
    at: str
    """A Kubernetes timestamp."""


@dataclass(frozen=True)
class Condition:
    """The container state that a kubelet would report."""

    ready: bool
    restarts: int = 0
    waiting: str = ""
    """Why no process is running, or empty if one is."""
    last_exit: Exit | None = None


def timestamp() -> str:
    """Return the current time as a Kubernetes timestamp."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def status_patch(pod: Pod, condition: Condition) -> dict[str, Any]:
    """Return a strategic merge patch for the pod's status."""
    now = timestamp()
    status = "True" if condition.ready else "False"
    container: dict[str, Any] = {
        "name": pod.container.name,
        "image": pod.container.image,
        "imageID": "",
        "ready": condition.ready,
        "restartCount": condition.restarts,
        "state": {"waiting": {"reason": "CreateContainerConfigError", "message": condition.waiting}}
        if condition.waiting
        else {"running": {"startedAt": now}},
    }
    if condition.last_exit is not None:
        reason = "OOMKilled" if condition.last_exit.out_of_memory else "Error"
        container["lastState"] = {
            "terminated": {"exitCode": condition.last_exit.code, "reason": reason, "finishedAt": condition.last_exit.at}
        }
    reasons = {} if condition.ready else {"reason": "ContainersNotReady"}
    return {
        "metadata": {"uid": pod.uid},  # makes the patch fail (409) on a later pod of the same name
        "status": {
            "conditions": [
                {"type": kind, "status": status, "lastTransitionTime": now, **reasons}
                for kind in ("Ready", "ContainersReady")
            ],
            "containerStatuses": [container],
        },
    }
