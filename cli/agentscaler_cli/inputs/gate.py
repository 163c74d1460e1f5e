"""The last resort for an HTTP service: a gate that only measures, and the command that adds it."""

from __future__ import annotations

import re
import shlex
from typing import Final

from agentscaler.api.crd import KIND
from agentscaler.files.manifest_objects import at, helm_release, name_of, namespace_of, title
from agentscaler.files.yaml_files import dumped
from agentscaler.sidecar.running import sidecar_of
from agentscaler_cli.adopt.ingress import why_not
from agentscaler_cli.adopt.notes import Note
from agentscaler_cli.adopt.switch import controller_of, gitops_tool
from agentscaler_cli.inject import workloads
from agentscaler_cli.inject.port_name import UnnamedPort
from agentscaler_cli.inject.stream import InjectError
from agentscaler_cli.inputs.advice import Advice, found
from agentscaler_cli.inputs.queues import without_queue
from agentscaler_cli.inputs.subject import Subject

_FIELDS: Final[dict[str, object]] = {"gate": {}}
_OTHERS: Final = "other-agds.yaml"
_MAX_NAMES: Final = 5
_CHART_VERSION: Final = re.compile(r".+?-(v?\d+\.\d+\.\d+.*)")
_PRECONDITIONS: Final = Note(
    "Before that, export AGENTSCALER_GATE_IMAGE with the operator's image, and have Prometheus scrape the gates, for "
    "example with agents.podMonitor in the operator's chart. Clients will connect to port 15080 of the pods, so add "
    "that port to any network or mesh policy that is not among the workload's manifests."
)


def already_added(subject: Subject) -> Advice | None:
    """Return the advice for pods that have a gate."""
    if not subject.agent or not sidecar_of(subject.workload["spec"]["template"]["spec"]):
        return None
    return Advice((found("the gate that the pods have. Copy its options to spec.gate."),), _FIELDS)


def for_requests(subject: Subject) -> Advice:
    """Return the gate, or else why the workload cannot have one."""
    if subject.worker_sign:
        return without_queue(subject)
    seen = _seen(subject)
    choice = found(f"a gate, which is a sidecar proxy that measures requests. {seen}")
    controller = controller_of(subject.workload)
    if controller.get("kind") == KIND:  # The operator writes the pod template itself.
        return Advice((choice,), _FIELDS)
    if controller:
        owner = f"{controller['kind']} {controller['name']}"
        return Advice((found(f"none. {seen} {owner} owns {title(subject.workload)}, and would remove a gate."),))
    if refusal := _refusal(subject, UnnamedPort.ROUTE):
        return Advice((found(f"none. {seen} The pods cannot have a gate: {refusal}"),))
    return Advice((choice, _steps(subject), _PRECONDITIONS), _FIELDS)


def _seen(subject: Subject) -> str:
    names = sorted(subject.survey.names or ())
    seen = "Prometheus shows no metrics of the pods' work."
    if names:
        seen = (
            f"The operator recognizes none of the pods' metrics, such as {', '.join(names[:_MAX_NAMES])}. If some of "
            "them measure runs, you can name those in spec.signals.overrides instead."
        )
    if subject.survey.answering_pods:
        seen += " Many exporters create their metrics with the first request, so look again if the pods have had none."
    return f"{seen} {why_not(subject.draft.ingress_metric)}" if subject.draft.ingress_metric else seen


def _refusal(subject: Subject, unnamed_port: UnnamedPort | None) -> str:
    """Return the error with which `agentscaler inject` would reject the live objects, or ""."""
    spec = {"scaleTargetRef": subject.draft.spec["scaleTargetRef"], **_FIELDS}
    adopting = {"kind": KIND, "metadata": subject.draft.metadata, "spec": spec}
    manifests = "---\n".join(map(dumped, [subject.workload, *subject.services]))
    try:
        workloads.inject(manifests, workloads.Options(agent_deployments=[adopting], unnamed_port=unnamed_port))
    except InjectError as error:
        return str(error)
    return ""


def _steps(subject: Subject) -> Note:
    workload = subject.workload
    file = f"{subject.draft.metadata['name']}-agd.yaml"
    text = (
        f"While the workers are in mode Recommend, the gate limits nothing. Save the AgentDeployment as {file}, and "
        "apply it. Then add the gate, which replaces all pods once. "
    )
    if tool := gitops_tool(workload):
        text += f"Commit the output as a kustomize Component for {tool}: see docs/how-to/adopt-a-deployment.md. "
    elif helm_release(workload):
        text += "Helm 4 first needs the plugin in helm-plugin/. CHART is the chart that you have installed. "
    if gitops_tool(workload) or not helm_release(workload):
        text += "MANIFEST is a file with the workload and its Service. "
    options = [f"--agent-deployment={file}"]
    place = f"--namespace {namespace_of(workload)}"
    # `inject` removes `replicas` from the manifest, which would otherwise reset the count.
    preparations = [
        f"agentscaler handover --deployment {each['kind'].lower()}/{name_of(each)} {place}"
        for each in (workload, *subject.siblings.values())
    ]
    if subject.siblings:
        text += "Every upgrade must also name the release's other AgentDeployments, or it resets their workloads. "
        preparations.append(f"kubectl get agd {' '.join(subject.siblings)} {place} -o yaml > {_OTHERS}")
        options.append(f"--agent-deployment={_OTHERS}")
    commands = [_command(subject, *options)]
    if _refusal(subject, None):
        text += "The agent's port has no name, so this takes two rollouts. Wait until the first is complete."
        commands = [_command(subject, *options, f"--unnamed-port={each}") for each in UnnamedPort]
    commands[0] = " && ".join([*preparations, commands[0]])
    return Note(text, "\n".join(f"$ {each}" for each in commands))


def _command(subject: Subject, *options: str) -> str:
    """Return the command that passes the workload's manifests through `agentscaler inject` with some options."""
    workload = subject.workload
    place = f"--namespace {namespace_of(workload)}"
    inject = f"agentscaler inject {' '.join(options)}"
    if gitops_tool(workload):
        return f"{inject} -o kustomize < MANIFEST"
    release = helm_release(workload)
    if release is None:
        # The other form of `kubectl apply` would keep the old port beside the new one, which the API server rejects.
        owners = at(workload, "metadata", "managedFields") or ()
        is_server_side = any((each.get("manager"), each.get("operation")) == ("kubectl", "Apply") for each in owners)
        return f"{inject} < MANIFEST | kubectl apply {'--server-side ' * is_server_side}{place} -f -"
    # Without a version, Helm would also upgrade the chart. The label has `_` in place of `+`.
    version = _CHART_VERSION.fullmatch(at(workload, "metadata", "labels", "helm.sh/chart") or "")
    chart = f"CHART --version {version[1].replace('_', '+')}" if version else "CHART"
    renderer = " ".join(f"--post-renderer-args {each}" for each in ("inject", *options))
    return f"helm upgrade {shlex.quote(release)} {chart} {place} --reuse-values --post-renderer agentscaler {renderer}"
