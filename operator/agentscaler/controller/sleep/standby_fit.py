"""Chooses the labels of a standby, and finds what would take it for a pod of the agent anyway. Pure.

A standby must be selected by the same Services and NetworkPolicies as the agent's pods, and by nothing that counts
those pods. It keeps the labels that matter to neither, because policies that the operator cannot read may need them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from agentscaler.kube.manifests.standby import LABEL
from agentscaler.kube.read.live_state import StandbyFacts
from agentscaler.kube.read.neighbors import Neighbors, Service
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.watch.selector import Selector
from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler.sidecar.container import ADMIN_PORT_NAME

NO_GATE: Final = "The pods have no gate, so the standby cannot hand requests over. Add the gate to the pod template."
_NO_HISTORY: Final = (
    "A broken rollout during sleep would leave no working version, because the Deployment keeps no old ReplicaSet. Set "
    "its revisionHistoryLimit to 1 or more."
)
_EXCLUDE: Final = f"Add {{key: {LABEL}, operator: DoesNotExist}} to the matchExpressions of its selector."
_FOR_SCRAPES: Final = re.compile("metrics|prometheus|telemetry")


class Fit(NamedTuple):
    """How a standby fits into its namespace."""

    labels: Mapping[str, str] | None
    """The agent's labels that it gets; None while that is unknown."""
    clash: str = ""
    """Why no standby may run, with the remedy."""


def fit(name: str, workload: Workload, neighbors: Neighbors, *, shares_queue: bool, is_adopted: bool = False) -> Fit:
    """Return how the standby of the AgentDeployment `name` fits."""
    labels = dict(workload.template.labels)
    services = [x for x in neighbors.services if not x.is_generated and x.selector.items() <= labels.items()]
    counting = [(Selector.parse(each), _affinity_clash(each)) for each in workload.affinity_selectors]
    counting += [(each.selector, _budget_clash(each.name)) for each in neighbors.budgets]
    # Without a Service, nothing shows by which labels clients find the pods.
    if services and neighbors.policy_selectors is not None:
        needed = {key for each in services for key in each.selector}
        needed |= {term.key for each in neighbors.policy_selectors for term in each.terms}
        needed |= set(workload.selected_labels if shares_queue else ())
        # The Deployment's own selector comes last. `kubectl logs deployment/NAME` uses it.
        for selector in (*(each for each, _ in counting), Selector.parse(workload.selector)):
            spare = [term.key for term in selector.terms if not term.negated and term.key not in needed]
            if spare and selector.matches({**labels, LABEL: name}):
                labels.pop(spare[0], None)
    counted = (why for selector, why in counting if selector.matches({**labels, LABEL: name}))
    clash = next(_port_clashes(workload, services), "") or next(counted, "")
    return Fit(labels, clash or (_NO_HISTORY if is_adopted and _loses_last_version(workload) else ""))


def _loses_last_version(workload: Workload) -> bool:
    """Without a surge, an awake service would not keep its old pod either."""
    return not workload.keeps_history and workload.max_surge not in {"0", "0%"}


def lacks_labels(workload: Workload, standby: StandbyFacts | None) -> bool:
    """Return whether a standby runs without one of the agent's labels."""
    running = standby.deployment if standby is not None and standby.is_running else None
    return running is not None and not workload.template.labels.keys() <= running.template.labels.keys()


def _port_clashes(workload: Workload, services: Sequence[Service]) -> Iterator[str]:
    args = workload.template.gate_args
    for service in services:
        for port in service.ports:
            is_scraped = port.target == ADMIN_PORT or _FOR_SCRAPES.search(f"{port.name} {port.target}")
            if port.target == args.agent_port:
                yield (
                    f"Service {service.name} sends requests past the gate, so they would not wake the service. Use the "
                    "name of the agent's port as its targetPort."
                )
            elif port.target not in {args.listen_port, workload.gate_port_name, ADMIN_PORT_NAME} and not is_scraped:
                yield (
                    f"Service {service.name} also uses port {port.target} of the pods, which is closed during sleep. "
                    "Remove that port from the Service. If it serves only metrics, put `metrics` in its name."
                )


def _budget_clash(name: str) -> str:
    return f"PodDisruptionBudget {name} would count the standby as a pod of the agent. {_EXCLUDE}"


def _affinity_clash(selector: str) -> str:
    return f"The required pod affinity or anti-affinity rule for `{selector}` would apply to the standby. {_EXCLUDE}"
