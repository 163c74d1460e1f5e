"""Reads the runs of a release's own pods, which only a release without a proof needs."""

from __future__ import annotations

import dataclasses
from typing import Final

from agentscaler.controller.observe.pod_names import pattern_of_template
from agentscaler.controller.status.facts import Inputs
from agentscaler.core.estimators.demand import first_run
from agentscaler.core.model.values import replace
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest

COLD_SECONDS: Final = 60.0
"""The first requests of a pod are often slow, because it loads code and opens connections. They would pass as runs."""


async def with_release_runs(inputs: Inputs, request: SignalRequest, collector: Collector) -> Inputs:
    """Add the runs of the release's pods, if they could prove it now.

    An unused service can stay without a proof for months, and so can one that hides its work. Neither costs a query.
    """
    policy = inputs.policy
    live = inputs.live
    if policy is None or inputs.blocker is not None or not live.release_pods.names:
        return inputs
    is_proven = first_run.is_proven(live.target(restart_delivery=False), inputs.previous_state)
    if is_proven or not first_run.may_have_runs(policy, inputs.observation):
        return inputs
    pods = live.release_pods
    pattern = "|".join(sorted({pattern_of_template(*pod) for pod in pods.names}))
    # Before any proof, requests bring back the found pods. A pod that was woken for one run must prevent that.
    warm_at = pods.ready_at + COLD_SECONDS if first_run.has_had_proof(inputs.previous_state) else 0.0
    since = max(pods.since, warm_at)
    runs = await collector.release_runs(dataclasses.replace(request, pods=pattern), since, inputs.now)
    return replace(inputs, release_runs=runs)
