"""The writes of sleep, before and after that of the replica count."""

from __future__ import annotations

from agentscaler.controller.sleep import label, last_version
from agentscaler.controller.sleep.standby_writer import Dismiss, StandbyWriter
from agentscaler.controller.sleep.state import SleepState
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.core.model.values import replace
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.read.workload import Workload


class SleepWriter:
    """Its methods update `state` in place, and never raise a `KubeError`."""

    def __init__(self, api: KubeApi, gate_image: str, dismiss: Dismiss) -> None:
        self._api = api
        self._standby = StandbyWriter(api, gate_image, dismiss)

    async def before_scaling(
        self, inputs: Inputs, outcome: Outcome, workload: Workload, state: SleepState
    ) -> tuple[Outcome, Workload | None]:
        """Return the outcome and the workload to scale, which is None if scaling must wait for the next pass."""
        if label.is_due(inputs, workload):
            if (labeled := await label.add(self._api, inputs, workload, state)) is None:
                return outcome, None
            outcome, workload = _with_write(outcome), labeled
        # Kubernetes divides a scale-out among the versions that have pods, so the old one has to start first.
        is_burst = 0 < workload.replicas < (outcome.scale_to or 0)
        if is_burst and await last_version.start_if_due(self._api, inputs, state, is_burst=True):
            return _with_write(outcome), None
        return outcome, workload

    async def after_scaling(self, inputs: Inputs, outcome: Outcome, state: SleepState) -> Outcome:
        """Make the standby, the version from before sleep and the label follow the decision."""
        written = inputs.live.standby is not None and await self._standby.write(inputs, outcome, state)
        if {"deployment", "scale"}.isdisjoint(outcome.writes):  # Otherwise the version that was read is outdated.
            written |= await last_version.start_if_due(self._api, inputs, state)
            written |= await label.remove_if_over(self._api, inputs, state)
        return _with_write(outcome) if written else outcome


def _with_write(outcome: Outcome) -> Outcome:
    return replace(outcome, writes=(*outcome.writes, "standby"))
