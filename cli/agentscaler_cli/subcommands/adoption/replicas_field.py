"""The part of `agentscaler handover` that prepares a workload for a manifest without `replicas`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from agentscaler.files.manifest_objects import Body, at, name_of, namespace_of, title
from agentscaler.kube.client.errors import Conflict
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.inject.handover import metadata_without_replicas, revision_without_replicas
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.workload.model import Workload
from agentscaler_cli.workload.reader import path_of

_ATTEMPTS: Final = 5


def release_replicas(cluster: Cluster, workload: Workload, *, is_dry_run: bool) -> Iterator[str]:
    """Remove `replicas` from every record of an earlier manifest, and yield a line for each.

    Raises:
        CliError: A revision of the Helm release cannot be read.
        KubeError: A request failed.
    """
    body = workload.body
    # All revisions are converted before the first write, so that an unreadable one changes nothing.
    revisions = list(_revisions(workload))
    changed = [place for place, _, _ in revisions]
    for _, secret, patch in () if is_dry_run else revisions:
        cluster.patch(secret, patch)
    if metadata_without_replicas(body) if is_dry_run else _release_field(cluster, body):
        changed.append(f"the record of applied fields of {title(body)}")
    for place in changed:
        yield f"{'Would remove' if is_dry_run else 'Removed'} replicas from {place}."
    if not changed:
        yield f"Nothing to change in the manifests that Helm or kubectl has stored for {title(body)}."


def _revisions(workload: Workload) -> Iterator[tuple[str, str, Body]]:
    """Yield the description, the path and the patch of each Helm revision that sets the workload's replicas."""
    owner = workload.owner
    secrets = workload.helm_secrets()
    if owner.release_namespaces and not secrets:
        raise CliError(
            f"namespace {owner.release_namespaces[0]} has no Secret of Helm release {owner.release}, and other storage "
            "is not supported: upgrade at a quiet time instead, and restore the count with `kubectl scale`"
        )
    for secret in secrets:
        place = f"revision {at(secret, 'metadata', 'labels', 'version')} of Helm release {owner.release}"
        try:
            stored = revision_without_replicas(secret, workload.body)
        except ValueError as error:
            raise CliError(f"cannot read {place} ({error}): check Secret {name_of(secret)} with Helm") from error
        if stored is not None:
            unchanged = {"resourceVersion": secret["metadata"]["resourceVersion"]}
            path = path_of("Secret", namespace_of(secret), name_of(secret))
            yield place, path, {"metadata": unchanged, "data": {"release": stored}}


def _release_field(cluster: Cluster, body: Body) -> bool:
    """Remove `replicas` from the workload's records of applied fields, and return whether they had it."""
    path = path_of(body["kind"], namespace_of(body), name_of(body))
    for _ in range(_ATTEMPTS):
        workload = cluster.raw(path)
        if not (changes := metadata_without_replicas(workload)):
            return False
        try:
            cluster.patch(path, {"metadata": {**changes, "resourceVersion": workload["metadata"]["resourceVersion"]}})
        except Conflict:  # its controller wrote the status in the meantime
            continue
        return True
    raise CliError(f"{title(body)} keeps changing: run the command again when its rollout has finished")
