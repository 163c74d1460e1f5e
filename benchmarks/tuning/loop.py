"""The real `decide` for a service with one pod. Rates are computed from scrapes, in place of Prometheus."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler_cli.terminal.manifest import policy_of

INTERVAL_SECONDS: Final = 15
_CONTAINER: Final = {"name": "agent", "image": "agent", "ports": [{"name": "http", "containerPort": 8000}]}


class Loop:
    """Call `rates` and `decide` once in each interval."""

    def __init__(
        self, gate: Mapping[str, Any] | None, tuning: Mapping[str, Any], window_seconds: int, limit_bytes: int = 2**30
    ) -> None:
        self._target = Target(1, 1, memory_limit_bytes=limit_bytes)
        spec = {"template": {"spec": {"containers": [_CONTAINER]}}, "tuning": {"replicas": {"max": 1}, **tuning}}
        self._policy = policy_of({"spec": {**spec, **({"gate": gate} if gate else {})}})
        self._state, self._now, self._window_seconds = ControllerState(), 1.8e9, window_seconds
        self._scrapes: deque[Mapping[str, float]] = deque(maxlen=window_seconds // INTERVAL_SECONDS + 1)

    def rates(self, counters: Mapping[str, float]) -> dict[str, float]:
        """Record a scrape, and return the rate of each counter over the window."""
        self._scrapes.append(counters)
        return {name: (count - self._scrapes[0][name]) / self._window_seconds for name, count in counters.items()}

    def decide(self, values: Mapping[str, float]) -> Settings:
        """Return the settings for these signals."""
        now = self._now = self._now + INTERVAL_SECONDS
        signals = {SignalName(name): Signal(float(value), Health.FRESH, now) for name, value in values.items()}
        decision = decide(self._policy, self._target, Observation(now, signals), self._state, now)
        self._state = decision.state
        return decision.settings
