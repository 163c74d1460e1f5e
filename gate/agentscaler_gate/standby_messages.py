"""The messages between the operator, a standby and the gates. Pure.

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
DISMISS_PATH, UID_HEADER = "/dismiss", "Agentscaler-Pod-Uid"
"""A POST with the pod's uid in that header tells a terminating standby that it blocks the pod for which it waits."""
CHECK_METHOD, CHECK_PATH, CHECK_HEADER = "OPTIONS", "/.agentscaler/standby", "Agentscaler-Gate"
"""The request with which a standby checks that it reaches a gate, and the header of the gate's own response."""
IDLE_METRIC: Final = "agent_idle_seconds"
_MAX_REQUEST_LENGTH: Final = 100


@dataclass(frozen=True, slots=True)
class Backends:
    """The gates of the agent's pods."""

    ready: tuple[Address, ...] = ()
    starting: tuple[Address, ...] = ()
    workers: int | None = None
    """The most runs to send to one pod at a time, because more pods are on their way; None for no limit."""
    has_failed: bool = False
    """Whether the first pod does not start. A `Report` leaves this out, because older standbys do not know it."""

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
            ready, starting = (tuple(map(Address.parse, value[name])) for name in ("ready", "starting"))
            workers = None if value["workers"] is None else max(int(value["workers"]), 1)
            return cls(ready, starting, workers, has_failed=value.get("failed") is True)
        except (ValueError, TypeError, KeyError, AttributeError):
            return None


@dataclass(frozen=True, slots=True)
class Report:
    """What a standby tells the operator."""

    request: str = ""
    """The first request that found no pod; empty once a pod has started and nothing is held."""
    runs: int = 0
    """The number of held runs."""
    is_cut_off: bool = False
    """Whether it has failed to reach every ready pod."""
    backends: str = ""
    """The annotation that it follows; empty until it has read one."""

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
    return "".join(each if " " <= each <= "~" else "?" for each in request[:_MAX_REQUEST_LENGTH])
