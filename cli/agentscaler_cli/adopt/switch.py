"""The steps from a trial to the switch. They depend on who owns the autoscaler, because its owner recreates it."""

from __future__ import annotations

from typing import Final

from agentscaler.files.manifest_objects import Body, at, helm_release, name_of, namespace_of, title
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.adopt.http_scaled_object import HTTP_SCALED_OBJECT

_AUTO: Final = "tuning.replicas.mode to Auto"
_GITOPS_MARKS: Final = {
    "argocd.argoproj.io/tracking-id": "Argo CD",
    "argocd.argoproj.io/instance": "Argo CD",
    "helm.toolkit.fluxcd.io/name": "Flux",
    "kustomize.toolkit.fluxcd.io/name": "Flux",
}
"""The labels and annotations that these tools put on their objects."""


def add_switch_steps(draft: Draft, source: Body) -> None:
    """Add the steps after which the operator scales the workload.

    Args:
        draft: The AgentDeployment.
        source: The autoscaler, or the workload itself if it has none.
    """
    compare = f"agentscaler compare {draft.metadata['name']}{_namespace_option(source)} --since 7d"
    draft.next_steps.append(f"Apply this file to start a trial. Switch only when `{compare}` says so.")
    controller = controller_of(source)
    if HTTP_SCALED_OBJECT in {source["kind"], controller.get("kind")}:
        draft.next_steps.append(_http_add_on_step(source, controller))
    elif controller:
        draft.next_steps.append(_controller_step(source, controller))
    elif tool := gitops_tool(source):
        draft.next_steps.append(_gitops_step(draft, source, tool))
    elif release := _helm_release(source):
        draft.next_steps += _helm_steps(draft, source, release)
    else:
        draft.next_steps.append(_manual_step(draft, source))


def _http_add_on_step(source: Body, controller: Body) -> str:
    owner = f"{HTTP_SCALED_OBJECT} {controller.get('name') or name_of(source)}"
    ownership = f"{owner} owns {title(source)}, and would recreate it. " if controller else ""
    return (
        f"{ownership}The proxy of KEDA's HTTP add-on rejects the requests of this service once {owner} is gone. To "
        f"switch, set {_AUTO} and apply this file. Route the requests directly to your Service. Only then remove "
        f"{owner} from your manifests and from the cluster."
    )


def _controller_step(source: Body, controller: Body) -> str:
    owner = f"{controller.get('kind')} {controller.get('name')}"
    return (
        f"{owner} owns {title(source)}, and its controller would undo a change or a deletion. To switch, configure "
        f"{owner} so that it neither creates an autoscaler nor sets the replica count. Then set {_AUTO}. If it has no "
        "such setting, do not switch."
    )


def _gitops_step(draft: Draft, source: Body, tool: str) -> str:
    return (
        f"{tool} manages {title(source)}, so a change in the cluster would not last. {_chart_warning(draft, source)}"
        f"To switch, suspend the sync and run `{_handover(draft, source)}`. Set {_AUTO}. Commit this file with the "
        "output of `agentscaler inject --agent-deployment FILE -o kustomize`, and resume the sync. See "
        "docs/how-to/gitops.md."
    )


def _helm_steps(draft: Draft, source: Body, release: str) -> list[str]:
    switch = (
        f"{release} manages {title(source)}, so a change in the cluster would not last. {_chart_warning(draft, source)}"
        f"To switch, run `{_handover(draft, source)}`. Set {_AUTO}, and apply this file."
    )
    upgrades = (
        "Then pass `--post-renderer agentscaler --post-renderer-args inject --post-renderer-args "
        "--agent-deployment=FILE` to every `helm upgrade`. FILE must have all AgentDeployments of the release, or the "
        "upgrade resets the others' workloads. Helm 4 first needs the plugin in helm-plugin/. See "
        "docs/how-to/migrate-from-hpa-or-keda.md."
    )
    return [switch, upgrades]


def _manual_step(draft: Draft, source: Body) -> str:
    steps = (
        f"If the workload's manifest sets replicas, run `{_handover(draft, source)}` and remove that field. To "
        f"switch, set {_AUTO} and apply this file."
    )
    if _is_workload(draft, source):
        return steps
    if source["kind"] == "ScaledObject":
        return f"{steps} Then pause {title(source)} with the annotation autoscaling.keda.sh/paused=true."
    return f"{steps} Then delete {title(source)}."


def _chart_warning(draft: Draft, source: Body) -> str:
    if _is_workload(draft, source):
        return ""
    return "Leave autoscaling on in the chart's values, because most charts otherwise reset the replica count. "


def _handover(draft: Draft, source: Body) -> str:
    target = draft.spec["scaleTargetRef"]
    return f"agentscaler handover --deployment {target['kind'].lower()}/{target['name']}{_namespace_option(source)}"


def _namespace_option(source: Body) -> str:
    return f" --namespace {namespace_of(source)}" if namespace_of(source) else ""


def _is_workload(draft: Draft, source: Body) -> bool:
    return bool(source["kind"] == draft.spec["scaleTargetRef"]["kind"])


def controller_of(source: Body) -> Body:
    """Return the reference to the object that controls the source, or an empty mapping."""
    owners = at(source, "metadata", "ownerReferences")
    controllers = (each for each in (owners if isinstance(owners, list) else ()) if at(each, "controller") is True)
    found: Body = next(controllers, {})
    return {name: str(found.get(name)) for name in ("kind", "name")} if found else {}


def gitops_tool(source: Body) -> str | None:
    """Return the GitOps tool that manages an object, if there is one."""
    for mark, tool in _GITOPS_MARKS.items():
        if at(source, "metadata", "labels", mark) or at(source, "metadata", "annotations", mark):
            return tool
    return None


def _helm_release(source: Body) -> str | None:
    """Describe the release. The output of `helm template` has only the label, and not the release's name."""
    if name := helm_release(source):
        return f"Helm release {name}"
    return "A Helm chart" if at(source, "metadata", "labels", "app.kubernetes.io/managed-by") == "Helm" else None
