"""The messages between the operator, a standby and the gates. Pure.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, and
*parks* them (keeps them waiting) until a pod is ready. The operator polls the standby's `Report` to learn that a pod is
needed. It then starts pods, and gives their addresses to the standby as `Backends`.

Invariant: a standby learns where to send requests only from an annotation of its own pod, which the kubelet writes to a
file, and from DNS. Its admin port takes no address, so a client that can reach it cannot redirect requests.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

from agentscaler_gate.transport.address import Address

REPORT_PATH: Final = "/wake"
"""Returns the `Report`. With the parameter `seen`, it waits until the report differs from that text."""
REPORT_SECONDS: Final = 50.0
"""The longest such wait."""
DISMISS_PATH: Final = "/dismiss"
"""With a POST to this path, the operator tells a terminating standby to stop waiting for a pod, and to exit.

The operator does so if the standby occupies the quota or the node capacity that the awaited pod needs.
"""
UID_HEADER: Final = "Agentscaler-Pod-Uid"
"""The header of that POST, which must contain the uid of the standby's pod."""
CHECK_METHOD: Final = "OPTIONS"
"""The method of the request with which a standby checks that it can reach a pod's gate."""
CHECK_PATH: Final = "/.agentscaler/standby"
"""The path of that request."""
CHECK_HEADER: Final = "Agentscaler-Gate"
"""The response header that shows that the gate itself has answered that request."""
IDLE_METRIC: Final = "agent_idle_seconds"
"""The gate's metric from which the operator reads for how long a pod has not been used."""
_MAX_REQUEST_LENGTH: Final = 100
"""The most characters in the description of a request."""


@dataclass(frozen=True, slots=True)
class Backends:
    """The operator's list of the agent's pods. Each address is that of a pod's gate."""

    ready: tuple[Address, ...] = ()
    """The pods that are ready."""
    starting: tuple[Address, ...] = ()
    """The pods that have an address, but are not ready yet."""
    workers: int | None = None
    """The most runs that the standby may send to one pod at a time, or None for no limit.

    The operator sets it while further pods are starting, so that the first ready pod does not get all parked runs.
    """
    has_failed: bool = False
    """Whether the first pod fails to start. `Report.backends` omits it, as the standbys of 0.7.0 do."""

    def encode(self) -> str:
        """Return the value of the annotation."""
        ready = sorted(map(str, self.ready))
        starting = sorted(map(str, self.starting))
        failed = {"failed": True} if self.has_failed else {}
        return json.dumps({"ready": ready, "starting": starting, "workers": self.workers, **failed})

    @classmethod
    def decode(cls, text: str) -> Backends | None:
        """Parse the annotation. Return None if it is missing or invalid."""
        try:
            value = json.loads(text)
            ready = tuple(map(Address.parse, value["ready"]))
            starting = tuple(map(Address.parse, value["starting"]))
            workers = None if value["workers"] is None else max(int(value["workers"]), 1)
            return cls(ready, starting, workers, has_failed=value.get("failed") is True)
        except (ValueError, TypeError, KeyError, AttributeError):
            return None


@dataclass(frozen=True, slots=True)
class Report:
    """What a standby tells the operator."""

    request: str = ""
    """A description of the first request that found no pod. It asks the operator to start one.

    It is empty again once a pod is ready and no request is parked.
    """
    runs: int = 0
    """The number of parked runs."""
    is_cut_off: bool = False
    """Whether the standby cannot reach any of the ready pods, for example because of a NetworkPolicy."""
    backends: str = ""
    """The encoded `Backends` that the standby currently uses, or an empty string until it has read them."""

    def encode(self) -> str:
        """Return the response body."""
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str | bytes) -> Report | None:
        """Parse a response body. Return None if it is not from a standby."""
        try:
            value = json.loads(text)
        except (ValueError, RecursionError):
            return None
        match value:
            case {"request": str(request), "runs": int(runs), "is_cut_off": bool(is_cut_off)} if 0 <= runs < 2**31:
                return cls(printable(request), runs, is_cut_off, str(value.get("backends", "")))
        return None


def printable(request: str) -> str:
    """Shorten and clean the description of a request. A client has chosen it, and it ends up on terminals."""
    return "".join(character if " " <= character <= "~" else "?" for character in request[:_MAX_REQUEST_LENGTH])
