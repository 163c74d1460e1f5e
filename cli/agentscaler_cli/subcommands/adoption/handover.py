"""`agentscaler handover`: prepares a running workload for a manifest without `replicas`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

import typer

from agentscaler.files.manifest_objects import Body, at, helm_release, name_of, title
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.inject.handover import metadata_without_replicas, revision_without_replicas
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.options import Kubeconfig, Namespace

_API: Final = {"deployment": "apps/v1", "statefulset": "apps/v1", "rollout": "argoproj.io/v1alpha1"}
_ATTEMPTS: Final = 5


def handover(
    *,
    deployment: Annotated[str, typer.Option(metavar="[KIND/]NAME", help="Deployment, StatefulSet or Rollout.")],
    namespace: Namespace = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the changes without making them.")] = False,
    kubeconfig: Kubeconfig = None,
) -> None:
    """Keep a running workload's replica count when replicas is removed from its manifest.

    Run it once, before the first upgrade with `agentscaler inject`. Otherwise that upgrade resets the count to 1. The
    command removes replicas from the stored revisions of the workload's Helm release, from kubectl's last applied
    configuration and from managedFields. It does not restart or scale pods.
    """
    try:
        with Cluster(kubeconfig) as cluster:
            path, workload = _find(cluster, namespace or cluster.namespace, deployment)
            # All revisions are converted before the first write, so that an unreadable one changes nothing.
            revisions = list(_revisions(cluster, workload))
            changed = [place for place, _, _ in revisions]
            for _, secret, patch in () if dry_run else revisions:
                cluster.patch(secret, patch)
            if metadata_without_replicas(workload) if dry_run else _release_field(cluster, path):
                changed.append(f"the record of applied fields of {title(workload)}")
    except KubeError as error:
        fail(cli_error(error))
    except CliError as error:
        fail(error)
    for place in changed:
        print(f"{'Would remove' if dry_run else 'Removed'} replicas from {place}.")
    if not changed:
        print(f"Nothing to change: no manifest that Helm or kubectl has applied sets replicas of {title(workload)}.")
    if release := helm_release(workload):
        print(
            f"The chart of Helm release {release} can still reset the count: most charts set replicas once their "
            "autoscaling is off. Leave that value as it is, and deploy every release through `agentscaler inject`."
        )


def _find(cluster: Cluster, namespace: str, wanted: str) -> tuple[str, Body]:
    kind, _, name = wanted.rpartition("/")
    kinds = [each for each in _API if not kind or kind.lower().removesuffix("s") == each]
    if not kinds or not name:
        raise CliError(f"--deployment {wanted}: expected NAME or KIND/NAME, with one of {', '.join(_API)}", exit_code=2)
    for each in kinds:
        path = f"/apis/{_API[each]}/namespaces/{namespace}/{each}s/{name}"
        try:
            return path, cluster.raw(path)
        except NotFound:
            continue
    raise CliError(f"no {' or '.join(kinds)} named {name} in namespace {namespace}: check the name and --namespace")


def _revisions(cluster: Cluster, workload: Body) -> Iterator[tuple[str, str, Body]]:
    """Yield the description, the path and the patch of each Helm revision that sets the workload's replicas."""
    release = helm_release(workload)
    namespace = at(workload, "metadata", "annotations", "meta.helm.sh/release-namespace")
    if not release or not namespace:
        return
    # By default, Flux stores a release beside its HelmRelease, which can be in another namespace.
    of_flux = at(workload, "metadata", "labels", "helm.toolkit.fluxcd.io/namespace")
    for storage in filter(None, (namespace, of_flux)):
        path = f"/api/v1/namespaces/{storage}/secrets"
        if secrets := cluster.raw(path, {"labelSelector": f"owner=helm,name={release}"})["items"]:
            break
    else:
        raise CliError(
            f"namespace {namespace} has no Secret of Helm release {release}, and other storage is not supported: "
            "upgrade at a quiet time instead, and restore the count with `kubectl scale`"
        )
    for secret in secrets:
        place = f"revision {at(secret, 'metadata', 'labels', 'version')} of Helm release {release}"
        try:
            stored = revision_without_replicas(at(secret, "data", "release") or "", workload)
        except ValueError as error:
            raise CliError(f"cannot read {place} ({error}): check Secret {name_of(secret)} with Helm") from error
        if stored is not None:
            unchanged = {"resourceVersion": secret["metadata"]["resourceVersion"]}
            yield place, f"{path}/{name_of(secret)}", {"metadata": unchanged, "data": {"release": stored}}


def _release_field(cluster: Cluster, path: str) -> bool:
    """Remove `replicas` from the workload's records of applied fields, and return whether they had it."""
    for _ in range(_ATTEMPTS):
        workload = cluster.raw(path)
        if not (changes := metadata_without_replicas(workload)):
            return False
        try:
            cluster.patch(path, {"metadata": {**changes, "resourceVersion": workload["metadata"]["resourceVersion"]}})
        except Conflict:  # its controller wrote the status in the meantime
            continue
        return True
    raise CliError(f"{title(workload)} keeps changing: run the command again when its rollout has finished")
