"""What gates tell of the agents behind them, as conditions in words. Pure but for its own notes."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.api.gate import Gate
from agentscaler.core.observation import Health, Observation, SignalName
from agentscaler.kube.manifests.owned_objects import gate_advice
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.watch.store import AgentDeploymentRecord

NOT_SCRAPED: Final = (
    str(Reason.NOT_SCRAPED),
    (
        "Prometheus is not scraping the gate sidecars. Set agents.podMonitor.enabled=true in the Helm chart, "
        "or add a scrape job."
    ),
)
LOOKS: Final = 20
"""So many of the latest looks count: a caller that is not always connected is seen in some of them only."""
ENOUGH: Final = 3
"""So many of them say that something is so, or it is not told."""
LEAST: Final = 10.0
"""Runs or calls in ten minutes, or since the line is there, below which they tell nothing."""
_WINDOW_SECONDS: Final = 600.0
_MOST: Final = 0.5
_RATES: Final = (
    (SignalName.REQUEST_RATE_60, 60),
    (SignalName.REQUEST_RATE_120, 120),
    (SignalName.REQUEST_RATE_300, 300),
    (SignalName.REQUEST_RATE_600, 600),
)

_BYPASSED = ConditionType.BYPASSED
_UNUSED = ConditionType.LINE_UNUSED
_BACKGROUND = ConditionType.RUNS_IN_BACKGROUND
_SO: Final = (
    Condition(
        _BYPASSED,
        True,
        Reason.DIRECT_CONNECTIONS,
        "Clients connect directly to the agent's port, so the gate cannot limit or count their runs. Use the port's "
        "name as the targetPort of the Service, or set gate.portVariable. A Prometheus that scrapes the agent's "
        "port also counts as such a client.",
    ),
    Condition(
        _UNUSED,
        True,
        Reason.NO_CALLS,
        "Runs complete, but no model provider call passes through the gate's egress proxy. The agent's client library "
        "probably ignores the base URL in its environment. Pass that URL to the client in code, or remove "
        "gate.providers.",
    ),
    Condition(
        _BACKGROUND,
        True,
        Reason.CALLS_OUTSIDE_RUNS,
        "Most model provider calls start while no run is in flight. The agent responds early and continues in the "
        "background, where the worker limit does not apply. Make it respond when the work is done, or scale it with "
        "tuning.replicas.externalDemand.",
    ),
)
_NOT_SO: Final = (
    Condition(_BYPASSED, False, Reason.THROUGH_GATE, "Clients connect through the gate."),
    Condition(_UNUSED, False, Reason.THROUGH_GATE, "Model provider calls pass through the gate."),
    Condition(_BACKGROUND, False, Reason.CALLS_WITHIN_RUNS, "The agent does its work before it responds."),
)


class GateHistory:
    """What the gates of one object have shown lately."""

    def __init__(self) -> None:
        """Know nothing yet."""
        self._looks: defaultdict[ConditionType, deque[bool]] = defaultdict(lambda: deque(maxlen=LOOKS))
        self._line_since: float | None = None

    def look(self, gate: Gate, observation: Observation) -> None:
        """Take in one observation."""
        if gate.providers is None:
            self._line_since = None
        elif self._line_since is None and observation.value(SignalName.PROVIDER_CALL_RATE) is not None:
            self._line_since = observation.evaluated_at
        for kind, seen in _seen(gate, observation, self._line_since):
            self._looks[kind].append(seen)

    def tell(self, live: LiveState) -> LiveState:
        """What is live, with a condition for each thing that is clear by now; others stay as status has them."""
        found = [each for each in _SO if sum(self._looks[each.type]) >= ENOUGH]
        found += [each for each in _NOT_SO if len(self._looks[each.type]) >= ENOUGH and not any(self._looks[each.type])]
        return replace(live, problems=(*live.problems, *found))


def _seen(gate: Gate, observation: Observation, line_since: float | None) -> Iterator[tuple[ConditionType, bool]]:
    """What this moment speaks for or against; nothing where it is silent."""
    bypassing = observation.value(SignalName.BYPASSING)
    if bypassing is not None:
        yield _BYPASSED, bypassing > 0
    calls = observation.value(SignalName.PROVIDER_CALL_RATE)
    if gate.providers is None or calls is None or line_since is None:
        return
    # Calls that a provider refuses for their key or content are not counted, and runs fail with them.
    well = (observation.value(SignalName.ERROR_RATIO) or 0.0) < _MOST
    if calls > 0 or (well and _runs_since(observation, line_since) >= LEAST):
        yield _UNUSED, calls == 0
    outside = observation.value(SignalName.OUTSIDE_CALL_RATE)
    if outside is not None and calls * _WINDOW_SECONDS >= LEAST:
        yield _BACKGROUND, outside > _MOST * calls


def _runs_since(observation: Observation, since: float) -> float:
    """Runs in the longest window that begins after a moment: those from before a line was there tell nothing of it."""
    age = observation.evaluated_at - since
    return max(((observation.value(name) or 0.0) * window for name, window in _RATES if window <= age), default=0.0)


def still_meant(conditions: Iterable[Mapping[str, Any]], gate: Gate | None) -> list[Mapping[str, Any]]:
    """Conditions of status without those of a gate, or of its line, that is there no more."""
    gone = {_BYPASSED} if gate is None else set()
    gone |= {_UNUSED, _BACKGROUND} if gate is None or gate.providers is None else set()
    return [each for each in conditions if each.get("type") not in gone]


def lacks_gate(record: AgentDeploymentRecord, live: LiveState) -> bool:
    """Whether an adopted Deployment still has to get the gate that its AgentDeployment speaks of."""
    wanted = record.adopts and record.spec is not None and record.spec.gate is not None
    return wanted and live.deployment is not None and not live.deployment.gate_image


def named(observation: Observation, record: AgentDeploymentRecord, live: LiveState) -> Observation:
    """The observation, with what is wrong named by what the gate lacks.

    Gates export all that is needed: where nothing is known of any, there is none, or it is the scrape that is missing.
    """
    if lacks_gate(record, live):
        return replace(observation, problems=((str(Reason.NO_GATE), gate_advice(record)), *observation.problems))
    if observation.signal(SignalName.TARGETS).health is not Health.EMPTY:
        return observation
    found = tuple(
        (NOT_SCRAPED if reason == Reason.SIGNALS_EMPTY else (reason, why)) for reason, why in observation.problems
    )
    return replace(observation, problems=found)
