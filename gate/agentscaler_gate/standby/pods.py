"""Chooses the pod of the agent to which the standby forwards a request. No I/O.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, and keeps
them waiting until the operator has started pods. It learns the addresses of those pods from a list that the operator
writes. DNS is the fallback, for example while the operator is down.

Example: 20 runs wait, and the operator requests 3 pods with 8 workers each. The first ready pod gets 8 runs. The other
12 stay in the standby, because in that pod's own queue they could not use the two pods that are still starting. Once
all 3 pods are ready, the operator lifts the limit, and each remaining run goes to the pod with the fewest runs.
"""

from __future__ import annotations

import time
from collections import Counter
from typing import Final

from agentscaler_gate.standby_messages import Backends
from agentscaler_gate.transport.address import Address

_SKIP_SECONDS: Final = 0.25
"""How long a pod gets no requests after it has not accepted a connection. It is short, as there may be no other pod."""


class Pods:
    """What one standby knows about the agent's pods.

    Attributes:
        listed: The operator's list of the pods, or None until the standby has read one.
        from_dns: The pods that DNS names as ready, and that the standby has reached.
    """

    def __init__(self) -> None:
        self.listed: Backends | None = None
        self.from_dns: tuple[Address, ...] = ()
        self._runs_in_flight: Counter[Address] = Counter()
        """The runs that the standby has forwarded and that have not ended, by pod."""
        self._skipped_until: dict[Address, float] = {}

    @property
    def relies_on_dns(self) -> bool:
        """Whether DNS has found ready pods, and the operator lists none."""
        return bool(self.from_dns) and not (self.listed and self.listed.ready)

    def follow(self, listed: Backends) -> None:
        """Use the operator's list of pods. If it has changed, forget the pods from DNS, which may have terminated."""
        if listed != self.listed:
            self.listed = listed
            self.from_dns = ()

    def skip(self, pod: Address) -> None:
        """Record that a pod has not accepted a connection, so that it is not usable for a moment."""
        now = time.monotonic()
        self._skipped_until = {address: until for address, until in self._skipped_until.items() if until > now}
        self._skipped_until[pod] = now + _SKIP_SECONDS

    def usable(self) -> list[Address]:
        """Return the ready pods that are not being skipped. Use those from DNS only if no listed pod is usable."""
        now = time.monotonic()
        ready_in_list = () if self.listed is None else self.listed.ready
        # The operator's list is usually newer than DNS, and comes with the limit for each pod.
        for ready in (ready_in_list, self.from_dns):
            if usable := [pod for pod in ready if self._skipped_until.get(pod, now) <= now]:
                return usable
        return []

    def choose(self, *, needs_worker: bool) -> Address | None:
        """Return the usable pod with the fewest runs in flight, or None if the request has to wait.

        With `needs_worker`, the request also has to wait if that pod has as many runs as the operator's list allows.
        """
        pod = min(self.usable(), key=self._runs_in_flight.__getitem__, default=None)
        if pod is None or not needs_worker:
            return pod
        max_runs = None if self.listed is None else self.listed.workers
        is_full = max_runs is not None and self._runs_in_flight[pod] >= max_runs
        return None if is_full else pod

    def run_started(self, pod: Address) -> None:
        """Record that the standby is forwarding a run to a pod."""
        self._runs_in_flight[pod] += 1

    def run_ended(self, pod: Address) -> None:
        """Record the end of a forwarded run."""
        self._runs_in_flight -= Counter([pod])  # this form also removes the entry of a pod without runs
