"""Turns the arguments of a command into objects, with one meaning in all commands.

An argument is `NAME`, `KIND/NAME` or `NAMESPACE/NAME`. If its first part could be either, the namespace wins if it
exists. For example, `deploy/web` is the object `web` in the namespace `deploy`, or else the Deployment `web`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from agentscaler.api.crd import KIND
from agentscaler.files.manifest_objects import WORKLOADS, Body, name_of, namespace_of
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound
from agentscaler.kube.watch.store import project
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.terminal.errors import CliError

_SHORT_NAMES: Final = {
    KIND: "agd",
    "Deployment": "deploy",
    "StatefulSet": "sts",
    "Rollout": "ro",
    "HorizontalPodAutoscaler": "hpa",
    "ScaledObject": "so",
}
_KINDS: Final = {
    word: kind for kind, short in _SHORT_NAMES.items() for word in (short, kind.lower(), f"{kind.lower()}s")
}


class Named(NamedTuple):
    """What an argument names."""

    namespace: str
    kind: str | None
    """None if the argument leaves it open."""
    name: str


@dataclass(frozen=True, slots=True)
class Selection:
    """The arguments and options that select objects, as in kubectl.

    Raises:
        CliError: They contradict each other.
    """

    names: Sequence[str] = ()
    namespace: str | None = None
    all_namespaces: bool = False
    selector: str | None = None

    def __post_init__(self) -> None:
        if self.names and self.all_namespaces:
            raise CliError("a name cannot be combined with --all-namespaces: select the namespace with -n", exit_code=2)
        if self.names and self.selector is not None:
            raise CliError("a name cannot be combined with --selector: pass only one of them", exit_code=2)

    @property
    def is_single(self) -> bool:
        """Whether it names exactly one object."""
        return len(self.names) == 1

    def place(self, cluster: Cluster) -> str:
        """Return the namespace to list, or "" for all of them."""
        return "" if self.all_namespaces else self.namespace or cluster.namespace


def kind_of(word: str) -> str | None:
    """Return the kind for a word such as `deploy`, `Deployment` or `deployments.apps`."""
    return _KINDS.get(word.lower().partition(".")[0])


def named(cluster: Cluster, argument: str, namespace: str | None) -> Named:
    """Interpret one argument.

    Args:
        cluster: The cluster.
        argument: The argument.
        namespace: The value of `--namespace`.

    Raises:
        CliError: The argument is malformed, or contradicts that option.
    """
    first, _, name = argument.rpartition("/")
    default = namespace or cluster.namespace
    kind = kind_of(first)
    if not name or "/" in first or (first and kind is None and namespace not in {None, first}):
        raise CliError(f"{argument}: expected NAMESPACE/NAME, or NAME or KIND/NAME with --namespace", exit_code=2)
    if kind is not None and first != default and (namespace or not _namespace_exists(cluster, first)):
        return Named(default, kind, name)
    return Named(first or default, None, name)


def agent_deployment(cluster: Cluster, argument: str, namespace: str | None) -> Body:
    """Return the AgentDeployment that an argument names, or the one that scales the workload that it names.

    Raises:
        CliError: There is none, or a request failed.
    """
    wanted = named(cluster, argument, namespace)
    if wanted.kind in {None, KIND}:
        return cluster.get(wanted.namespace, wanted.name)
    if wanted.kind not in WORKLOADS:
        raise CliError(f"{argument}: name the AgentDeployment or its workload, not the autoscaler", exit_code=2)
    if found := scaling(cluster.list(wanted.namespace), wanted.kind, wanted.name):
        return found
    raise CliError(
        f"no AgentDeployment in namespace {wanted.namespace} scales {wanted.kind} {wanted.name}: create one with "
        f"`agentscaler adopt {argument}`"
    )


def scaling(bodies: Sequence[Body], kind: str, name: str) -> Body | None:
    """Return the AgentDeployment that scales a workload. Of several, the operator follows the oldest."""
    found = (each for each in bodies if (target := project(each).target).kind == kind and target.name == name)
    return min(found, key=lambda each: each["metadata"]["creationTimestamp"], default=None)


def agent_deployments(cluster: Cluster, selection: Selection) -> list[Body]:
    """Return the selected AgentDeployments, each once. Without names, those are all that match the options.

    Raises:
        CliError: A named one does not exist, or a request failed.
    """
    if not selection.names:
        return cluster.list(selection.place(cluster), selection.selector)
    found = (agent_deployment(cluster, each, selection.namespace) for each in selection.names)
    return list({(namespace_of(each), name_of(each)): each for each in found}.values())


def _namespace_exists(cluster: Cluster, name: str) -> bool:
    try:
        cluster.raw(f"/api/v1/namespaces/{name}")
    except (NotFound, Forbidden):
        return False
    except KubeError as error:
        raise cli_error(error) from error
    return True
