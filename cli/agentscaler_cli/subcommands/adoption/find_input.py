"""The part of `agentscaler adopt` that asks Prometheus, with the operator's own queries."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Final

from agentscaler.api.spec import parse_spec
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.policy.choices import DEFAULT_FRAMEWORK
from agentscaler.policy.resolve import resolve
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.survey import Survey, SurveyError
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.prometheus import ServerOptions, Servers
from agentscaler_cli.access.service import pod_pattern
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.inputs.advice import apply
from agentscaler_cli.inputs.search import advise, read_workload
from agentscaler_cli.terminal.errors import CliError

_SCRAPE_SECONDS: Final = 15
"""A survey has no rate, so it does not depend on the real interval."""


def add_input(cluster: Cluster, draft: Draft, url: str | None, config: Path | None) -> None:
    """Look for the input of a draft's workload, and write it into the draft.

    Raises:
        CliError: The workload does not exist, or Prometheus has not answered.
        KubeError: A request to the API server failed.
    """
    spec = parse_spec(draft.spec)
    assert spec.scale_target_ref is not None
    server = Servers(cluster, ServerOptions(url, config, _SCRAPE_SECONDS)).of(spec)
    namespace = draft.metadata.get("namespace") or cluster.namespace
    ref = WorkloadRef.of(spec.scale_target_ref)
    workload = read_workload(cluster, namespace, ref)
    latency = resolve(spec).policy.objectives.latency
    request = SignalRequest(
        uid=draft.source,
        namespace=namespace,
        workload=ref.name,
        server=server.name,
        preset=DEFAULT_FRAMEWORK,
        latency_target_seconds=latency.target_seconds if latency is not None else None,
        pods=pod_pattern(cluster, namespace, ref),
    )
    try:
        survey = asyncio.run(_survey(server, request))
    except SurveyError as error:
        raise CliError(
            f"cannot read from Prometheus what the pods of {ref} export ({error}): check --prometheus or --config. "
            "Without both, the command converts only the autoscaler"
        ) from error
    apply(advise(cluster, draft, workload, survey), draft)


async def _survey(server: Server, request: SignalRequest) -> Survey:
    collector = Collector({server.name: server}, PRESETS)
    try:
        return await collector.survey(request, time.time())
    finally:
        await collector.close()
