"""Reads what `agentscaler compare` judges: the record, the latency and the errors, and the live objects."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from math import ceil, isfinite, nan
from typing import Final

from agentscaler.core.model.policy import Objectives
from agentscaler.core.model.runs import quick_seconds
from agentscaler.files.manifest_objects import Body, at, helm_release
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler.kube.watch.store import project
from agentscaler.kube.workloads.discovery import resource_of
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.signals.query.promql import as_label, quote
from agentscaler.telemetry.object_trials import RECOMMENDED_REPLICAS, REPLICAS, WORK_VISIBLE
from agentscaler_cli.access.archive import Archive, Period
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.access.outcomes import read_outcomes
from agentscaler_cli.access.service import Service
from agentscaler_cli.compare.differences import Difference
from agentscaler_cli.compare.manifests import replicas_source
from agentscaler_cli.compare.objectives import DEFAULT_QUANTILE, judge_errors, judge_latency
from agentscaler_cli.compare.readiness import Present
from agentscaler_cli.compare.record import MAX_PAUSE_SECONDS, Finding, Record, Scrape, record_of
from agentscaler_cli.compare.result import JudgedDifference

STEP_SECONDS: Final = 15
"""The resolution of the record. An HPA changes the count at most this often."""


def read_record(archive: Archive, of: Service, now: float, seconds: float) -> Record:
    """Read the record of the period that ends with the last whole step.

    Raises:
        CliError: A query failed.
    """
    end = now - now % STEP_SECONDS
    start = end - STEP_SECONDS * ceil(seconds / STEP_SECONDS)
    # The last scrape before the period tells how it began.
    when = Period(start - MAX_PAUSE_SECONDS, end, STEP_SECONDS)
    return record_of(_scrapes(archive, of, when), start, end, STEP_SECONDS)


def _scrapes(archive: Archive, of: Service, when: Period) -> Iterator[Scrape]:
    # Two replicas of the operator can both export an object while the leader changes. The cautious value counts.
    visible = _scraped_values(archive, of, when, "min", WORK_VISIBLE)
    actual = _scraped_values(archive, of, when, "max", REPLICAS)
    recommended = _scraped_values(archive, of, when, "max", RECOMMENDED_REPLICAS)
    for step in range(when.steps):
        if isfinite(visible[step]) and isfinite(actual[step]):
            count = int(recommended[step]) if isfinite(recommended[step]) else None
            finding = Finding(int(actual[step]), count, is_work_visible=visible[step] == 1)
            yield Scrape(when.start + step * when.step_seconds, finding)


def _scraped_values(archive: Archive, of: Service, when: Period, aggregation: str, metric: str) -> array[float]:
    """Return the value that was scraped within each step, or NaN.

    A plain selector would repeat the last value of a stopped operator for five minutes, beside that of its successor.
    """
    namespace = quote(of.namespace)
    common = [
        f"name={quote(of.name)}",
        *(f"{as_label(name)}={quote(value)}" for name, value in archive.server.matchers),
    ]
    # A scrape job without `honor_labels` renames the object's namespace label.
    spellings = (f'namespace={namespace},exported_namespace=""', f"exported_namespace={namespace}")
    selectors = (f"{metric}{{{','.join([spelling, *common])}}}" for spelling in spellings)
    scraped = " or ".join(f"last_over_time({selector}[{when.step_seconds}s])" for selector in selectors)
    values = array("d", [nan]) * when.steps
    for step, _, value in archive.samples(f"{aggregation}({scraped})", when):
        values[step] = float(value)
    return values


def read_clients(archive: Archive, objectives: Objectives, difference: Difference) -> JudgedDifference:
    """Read and judge the latency and the errors of the runs that ended during a difference.

    Raises:
        CliError: A query failed.
    """
    step_seconds = archive.server.window(60)
    steps = ceil((difference.end - difference.start) / step_seconds)
    outcomes = read_outcomes(archive, Period(difference.end - steps * step_seconds, difference.end, step_seconds))
    objective = objectives.latency
    quick = quick_seconds(objective.target_seconds if objective else None)
    latency_seconds = outcomes.latency_seconds(objective.quantile if objective else DEFAULT_QUANTILE, None, quick)
    bounds = [bound for bound, _ in outcomes.histogram()]
    is_work_visible = difference.is_work_visible
    return JudgedDifference(
        difference,
        judge_latency(latency_seconds, bounds, objective, is_work_visible=is_work_visible),
        judge_errors(outcomes.error_ratio(None, quick), objectives.error_ratio, is_work_visible=is_work_visible),
    )


def read_present(cluster: Cluster, of: Service) -> Present:
    """Read the object's status, and find out who sets the `replicas` of its workload.

    Raises:
        CliError: The API server refused a request or did not respond.
    """
    body = cluster.get(of.namespace, of.name)
    target = project(body).target
    try:
        workload = _workload(cluster, of.namespace, target)
        helm_revision = _deployed_revision(cluster, workload)
    except KubeError as error:
        raise cli_error(error) from error
    return Present(
        mode=of.policy.replicas.mode,
        status=body.get("status") or {},
        workload=f"{target.kind.lower()}/{target.name}",
        namespace=of.namespace,
        helm_release=helm_release(workload),
        replicas_source=replicas_source(workload, helm_revision),
    )


def _workload(cluster: Cluster, namespace: str, target: WorkloadRef) -> Body:
    """Return the workload. One that does not exist is empty, and the status reports that."""
    try:
        resource = DEPLOYMENTS if target.is_deployment else resource_of(target, cluster.raw(target.discovery_path))
        return cluster.raw(resource.path(namespace, target.name))
    except NotFound:
        return {}


def _deployed_revision(cluster: Cluster, workload: Body) -> str | None:
    """Return what Helm has stored about the deployed revision, or None if there is none or the user may not read it."""
    release = helm_release(workload)
    if release is None:
        return None
    path = f"/api/v1/namespaces/{workload['metadata']['namespace']}/secrets"
    try:
        secrets = cluster.raw(path, {"labelSelector": f"owner=helm,name={release},status=deployed"})["items"]
    except Forbidden:
        return None
    return next((at(secret, "data", "release") for secret in secrets), None)
