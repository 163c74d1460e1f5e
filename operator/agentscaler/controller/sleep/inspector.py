"""Reads what sleep needs beyond the watches and Prometheus: the reports of gates, and the standby's neighbors."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agentscaler.controller.sleep import wake
from agentscaler.controller.sleep.gate_client import GateClient
from agentscaler.controller.sleep.neighbor_cache import NeighborCache
from agentscaler.controller.sleep.standby_fit import NO_GATE, Fit, fit, lacks_labels
from agentscaler.controller.sleep.standby_view import polled_addresses, standby_of
from agentscaler.controller.sleep.state import SleepState
from agentscaler.controller.status.facts import Inputs
from agentscaler.core.model import values
from agentscaler.core.model.observation import Observation
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import Forbidden, sentence


class SleepInspector:
    """`on_report` is called with the uid of an object when the report of its standby changes."""

    def __init__(self, api: KubeApi, on_report: Callable[[str], None]) -> None:
        self._gate_client = GateClient(on_report)
        self._neighbors = NeighborCache(api)

    async def inspect(self, inputs: Inputs, observation: Observation, state: SleepState) -> Inputs:
        """Add the state of the standby, and while it waits to take over, the idle time of the agent's pods."""
        facts, uid = inputs.live.standby, inputs.record.uid
        if not inputs.live.known or (facts is None and state.observation is None):
            return inputs
        state.observation = observation if facts is not None and facts.is_running else None
        polls = self._gate_client.follow(uid, polled_addresses(inputs, facts) if facts else ())
        if facts is None:
            return inputs
        standby = standby_of(inputs, facts, polls, state.standby_problem)
        labels, clash = await self._fit(inputs, is_urgent=bool(standby.request))
        standby = replace(
            standby,
            clash=clash,
            may_block_pod=wake.may_be_blocked(inputs),
            has_new_template=wake.has_new_template(inputs),
            wake_failure=wake.wake_failure(inputs),
        )
        pods = [pod.address for pod in inputs.live.pods if not pod.terminating]
        is_heard = any(poll.report is not None for poll in polls.values())
        if standby.ready_at is not None and is_heard and not standby.request and pods and all(pods):
            standby = replace(standby, idle_seconds=await self._gate_client.idle_seconds(pods))
        reports = (polls[pod.address].report for pod in facts.pods if pod.address)
        followed = tuple(each.backends for each in reports if each and each.backends)
        return values.replace(
            inputs,
            standby=standby,
            standby_labels=labels,
            is_wake_failure_final=wake.is_failure_final(inputs),
            has_head_start=wake.has_head_start(inputs),
            followed_backends=followed,
        )

    async def dismiss_standby(self, address: str, pod_uid: str) -> None:
        """Send a dismissal for the apply stage, which has no client for pods."""
        await self._gate_client.dismiss(address, pod_uid)

    def forget(self, uid: str) -> None:
        """Stop polling the standby of an object."""
        self._gate_client.follow(uid, ())

    async def close(self) -> None:
        """End all polls."""
        await self._gate_client.close()

    async def _fit(self, inputs: Inputs, *, is_urgent: bool) -> Fit:
        """Return how a standby fits. A parked request does not wait for a read."""
        workload, policy = inputs.live.workload, inputs.policy.replicas.sleep if inputs.policy is not None else None
        if workload is not None and not workload.template.gate_image:
            return Fit(None, NO_GATE)
        if workload is None or policy is None:
            return Fit(None)
        if not is_urgent:
            lacks = lacks_labels(workload, inputs.live.standby)
            await self._neighbors.refresh(workload.namespace, inputs.now, inputs.record.created_at, lacks_labels=lacks)
        neighbors = self._neighbors.last(workload.namespace)
        if isinstance(neighbors, Forbidden):
            return Fit(None, sentence(str(neighbors)))
        if neighbors is None:
            return Fit(None)
        record = inputs.record
        return fit(record.name, workload, neighbors, shares_queue=inputs.shares_queue, is_adopted=record.adopts)
