"""The agent's readiness, as seen in the kubelet's probes that pass through the gate. No I/O.

With the shared queue, gates forward waiting runs (agent requests) directly to the gates of other pods. They thus also
reach pods that the Service leaves out because they are not ready. An agent that listens but is not ready would fail
those runs at once, so it would always have a free worker and attract every queued run. A gate therefore takes no runs
from other gates while its agent fails its readiness probe.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

FAILURE_SECONDS: Final = 60.0
"""How long a failed probe counts.

It has to expire, because any client can imitate a failed probe. In a pod without real probes, no success would follow.
"""


def is_probe(method: str, headers: Mapping[str, str]) -> bool:
    """Return whether a request is a probe. The kubelet connects directly, and only readiness probes use the gate."""
    from_kubelet = headers.get("User-Agent", "").startswith("kube-probe/")
    # Any client can send that user agent. One that comes through an Ingress or another proxy is not the kubelet.
    return from_kubelet and method == "GET" and "X-Forwarded-For" not in headers and "Forwarded" not in headers


class Readiness:
    """The result of the probe that ended last. `clock` is monotonic, in seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._was_probed = False
        self._failed_at = -math.inf

    @property
    def ready(self) -> bool:
        """Whether the agent has not failed its probe. An agent that has never been probed counts as ready."""
        return self._clock() >= self._failed_at + FAILURE_SECONDS

    @contextmanager
    def probe(self, status: Callable[[], int | None]) -> Iterator[None]:
        """Track one probe. At its end, `status` returns the agent's status code, or None if it did not respond."""
        if not self._was_probed:  # as for the kubelet, a pod with a probe is not ready before its first success
            self._was_probed = True
            self._failed_at = self._clock()
        try:
            yield
        finally:
            has_passed = (status() or 0) in range(200, 400)  # the kubelet's rule
            self._failed_at = -math.inf if has_passed else self._clock()
