"""The next step on the way to mode Auto. It follows from the live state, so the user can ask again after each step.

Invariant: a printed command never lowers the replica count, and never removes the gate of another workload.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from agentscaler.api.conditions import ConditionType, Reason, find_condition
from agentscaler.files.manifest_objects import Body, at, name_of, namespace_of, title
from agentscaler.files.yaml_files import dumped
from agentscaler.kube.read.autoscalers import HANDED_OVER, is_active
from agentscaler.sidecar.running import sidecar_of
from agentscaler_cli.terminal.notes import Note
from agentscaler_cli.workload import in_place
from agentscaler_cli.workload.model import AUTOSCALER_ANNOTATION, HTTP_SCALED_OBJECT, Workload
from agentscaler_cli.workload.owner import owner_of
from agentscaler_cli.workload.ports import PORT_NAME, UnnamedPort, pod_ports, unnamed_services
from agentscaler_cli.workload.single_copy import rollout_outage

_EXPORT: Final = "agds.yaml"
_SET_AUTO: Final = "set spec.tuning.replicas.mode to Auto in the manifest of the AgentDeployment, and apply it"


@dataclass(frozen=True)
class Adoption:
    """A workload with the AgentDeployment that it has, or is about to get."""

    workload: Workload
    agent_deployment: Body
    context: str | None = None
    """The value of `--context`, which the printed commands need too."""

    @property
    def mode(self) -> str:
        """The mode of the replicas."""
        return str(at(self.agent_deployment, "spec", "tuning", "replicas", "mode") or "Auto")

    @property
    def has_gate(self) -> bool:
        """Whether the pod template has a gate."""
        return bool(sidecar_of(at(self.workload.body, "spec", "template", "spec") or {}))

    @property
    def lacks_gate(self) -> bool:
        """Whether the spec has a gate that the pods lack."""
        return at(self.agent_deployment, "spec", "gate") is not None and not self.has_gate

    @property
    def absent_autoscaler(self) -> str:
        """The autoscaler that `adopt` has converted, if it is gone. In mode Auto, `inject` removes it."""
        converted = at(self.agent_deployment, "metadata", "annotations", AUTOSCALER_ANNOTATION)
        return "" if self.workload.autoscalers else str(converted or "")

    @property
    def keeps_replicas(self) -> bool:
        """Whether `inject` leaves `replicas` in the manifest."""
        return self.mode == "Recommend" and not self.workload.autoscalers and not self.absent_autoscaler

    @cached_property
    def deployed_together(self) -> list[Adoption]:
        """This one, and the other adopted workloads of its Helm release."""
        siblings = self.workload.siblings
        return [self, *(Adoption(each, each.agent_deployment) for each in siblings if each.agent_deployment)]

    def command(self, words: str) -> str:
        """Return a command of kubectl or agentscaler, for the namespace and the cluster of the workload."""
        context = f" --context {shlex.quote(self.context)}" if self.context else ""
        return f"{words} --namespace {namespace_of(self.workload.body)}{context}"

    def handover(self, *options: str) -> str:
        """Return the command `handover` for the workload."""
        return self.command(" ".join(["agentscaler handover", self.workload.argument, *options]))


def next_step(of: Adoption) -> Note | None:
    """Return the first step that is not done yet, or None if the operator scales the workload or is not meant to."""
    return next(filter(None, (rule(of) for rule in _RULES)), None)


def _restore_autoscaler(of: Adoption) -> Note | None:
    autoscalers = of.workload.autoscalers if of.mode != "Auto" else ()
    handed_over = next((each for each in autoscalers if at(each, "metadata", "annotations", HANDED_OVER)), None)
    if handed_over is None:
        return None
    return _note(f"The mode is {of.mode}, so enable {title(handed_over)} again.", of.handover("--undo"))


def _bring_back_autoscaler(of: Adoption) -> Note | None:
    if of.mode != "Recommend" or not of.absent_autoscaler:
        return None
    text = (
        f"Nothing scales {title(of.workload.body)}, because {of.absent_autoscaler} is gone. If that is intended, "
        f"remove the annotation {AUTOSCALER_ANNOTATION} from the AgentDeployment. If `agentscaler inject` has removed "
        "it, this command brings it back."
    )
    return _release(of, text)


def _add_gate(of: Adoption) -> Note | None:
    workload = of.workload
    if not of.lacks_gate:
        return None
    if workload.owner.controller:
        return Note(
            f"{workload.owner.controller} owns {title(workload.body)}, and would remove a gate. Omit spec.gate."
        )
    text = "Add the gate, which replaces all pods once."
    if _unnamed_port_step(of) is UnnamedPort.NAME:
        text = "Name the agent's port, which replaces all pods once. A second rollout then adds the gate."
    for each in of.deployed_together:
        if each.lacks_gate and each is not of:
            text += f" The same release also prepares the gate of {title(each.workload.body)}."
        if each.lacks_gate and (cause := rollout_outage(each.workload.body)):
            text += f" This causes an outage of {title(each.workload.body)}, which {cause}."
    text += (
        " Prometheus must scrape the gates, for example through agents.podMonitor in the operator's chart. Clients "
        "will connect to port 15080 of the pods, so add that port to any network or mesh policy that is not among the "
        "workload's manifests."
    )
    return _release(of, text)


def _become_ready(of: Adoption) -> Note | None:
    conditions = at(of.agent_deployment, "status", "conditions") or ()
    ready = find_condition(conditions, ConditionType.READY, Reason.INTERNAL_ERROR)
    if ready is None or ready.status or of.mode != "Recommend":
        return None
    return Note(f"The dry run records nothing until the object is Ready, so first fix {ready.reason}. {ready.message}")


def _switch(of: Adoption) -> Note | None:
    if of.mode == "Off":
        return None
    if obstacle := controller_obstacle(of.workload):
        return Note(obstacle)
    rest = _after_mode_auto(of)
    if of.mode == "Auto":
        return rest
    compare = of.command(f"agentscaler compare {name_of(of.agent_deployment)} --since 7d")
    text = f"Let the dry run continue until `{compare}` says that the service is ready."
    if rest is None:
        return Note(f"{text} To switch, {_SET_AUTO}.")
    if of.workload.owner.gitops_tool and of.workload.manifest_sets_replicas:  # Its sync would fight the operator.
        return Note(f"{text} {rest.text}", rest.block)
    # Unlike the steps that it prints, this command does no harm if the user runs it too early.
    return _note(f"{text} To switch, {_SET_AUTO}. Then run this command, which prints any further step.", of.handover())


_RULES: Final[tuple[Callable[[Adoption], Note | None], ...]] = (
    _restore_autoscaler,
    _bring_back_autoscaler,
    _add_gate,
    _become_ready,
    _switch,
)


def controller_obstacle(workload: Workload) -> str:
    """Return the steps for an active autoscaler that a controller would enable again, or ""."""
    for autoscaler in filter(is_active, workload.autoscalers):
        owner = owner_of(autoscaler)
        ownership = f"{owner.controller} owns {title(autoscaler)}, and its controller would undo a change."
        if owner.controller_kind == HTTP_SCALED_OBJECT:
            return (
                f"{ownership} The proxy of KEDA's HTTP add-on rejects the requests of this service once "
                f"{owner.controller} is gone. To switch, {_SET_AUTO}. Route the requests directly to your Service. "
                f"Only then remove {owner.controller} from your manifests and from the cluster."
            )
        if owner.controller:
            return (
                f"{ownership} To switch, {_SET_AUTO}. Then configure {owner.controller} so that it neither creates an "
                "autoscaler nor sets the replica count. If it has no such setting, do not switch."
            )
    return ""


def _after_mode_auto(of: Adoption) -> Note | None:
    """Return what keeps the operator from setting the count for good."""
    if by_hand := _remove_replicas(of) or edit_autoscaler(of.workload):
        return by_hand
    if active := next(filter(is_active, of.workload.autoscalers), None):
        text = f"This command disables {title(active)}. Leave it in your manifests or in the chart."
        return _note(text, of.handover())
    return None


def _remove_replicas(of: Adoption) -> Note | None:
    workload = of.workload
    owner = workload.owner
    if not workload.manifest_sets_replicas:
        return None
    problem = f"The manifest of {title(workload.body)} sets replicas, so each release would reset the count."
    if owner.is_plain_helm:
        return _release(of, f"{problem} This command removes that field and any autoscaler.")
    if owner.gitops_tool:
        text = (
            f"{problem} To switch, suspend the sync of {owner.gitops_tool}, and run this command. In Git, remove the "
            "field, and set the replicas to mode Auto. Then resume the sync. For a chart, see docs/how-to/gitops.md."
        )
    else:
        text = f"{problem} Run this command, remove the field from the manifest, and apply it."
    again = " Finally, run the command again to disable the autoscaler." if workload.autoscalers else ""
    return _note(text + again, of.handover())


def edit_autoscaler(workload: Workload) -> Note | None:
    """Return the change for the manifest of an autoscaler, if its next release would undo a change in the cluster."""
    for autoscaler in filter(is_active, workload.autoscalers):
        if any(workload.manifest_value(autoscaler, *path) is not None for path in in_place.fields(autoscaler)):
            return Note(
                f"The manifest of {title(autoscaler)} states a field that `handover` would change, so a release would "
                "undo that. When the AgentDeployment is in mode Auto and Ready, merge these fields into "
                "that manifest or into the chart's values.",
                dumped(in_place.disabling(autoscaler)),
            )
    return None


def _release(of: Adoption, text: str) -> Note:
    """Return the step that deploys the workload through `inject`, with the AgentDeployments as they are by then."""
    if stale := _stale_count(of):
        return stale
    owner = of.workload.owner
    losing_replicas = [
        each.workload.argument
        for each in of.deployed_together
        if each.workload.manifest_sets_replicas and not each.keeps_replicas
    ]
    commands = [of.command(f"agentscaler handover {' '.join(losing_replicas)}")] if losing_replicas else []
    commands.append(f"{of.command('kubectl get agd')} -o yaml > {_EXPORT}")
    inject = ["inject", f"--agent-deployment={_EXPORT}", *_unnamed_port_options(of)]
    if owner.gitops_tool:
        text += " Suspend the sync first." * bool(losing_replicas)
        text += f" MANIFEST is what {owner.gitops_tool} applies. To commit the output, see docs/how-to/gitops.md."
        commands.append(f"agentscaler {' '.join(inject)} -o transformers < MANIFEST")
    elif owner.release:
        text += (
            " CHART is the chart that you have installed. Helm 4 first needs the plugin in helm-plugin/. Every later "
            "upgrade needs the same post-renderer."
        )
        commands.append(_helm_upgrade(of, inject))
    else:
        text += " MANIFEST is a file with the workload and its Service."
        # The other form of `kubectl apply` would keep the old port beside the new one, which the API server rejects.
        apply = of.command(f"kubectl apply{' --server-side' * owner.applies_server_side} -f -")
        commands.append(f"agentscaler {' '.join(inject)} < MANIFEST | {apply}")
    return _note(text, " && ".join(commands))


def _stale_count(of: Adoption) -> Note | None:
    """Precede a release that would change the count of a workload. Helm 4 would fail halfway instead."""
    changes = {
        title(each.body): f"{title(each.body)} has {each.replicas} replicas, and its manifest sets {stated}."
        for each in (of.workload, *of.workload.siblings)
        if isinstance(stated := each.manifest_value(each.body, "spec", "replicas"), int) and stated != each.replicas
    }
    freed = {title(each.workload.body) for each in of.deployed_together if not each.keeps_replicas}
    if changes.keys() <= freed:
        return None
    # The user's own release may lack `inject`, so it would reset the freed workloads too.
    return Note(
        f"The next step is a release, which would change a replica count. {' '.join(changes.values())} First put each "
        "present count into your manifest or into the chart's values, and deploy them together."
    )


def _helm_upgrade(of: Adoption, inject: list[str]) -> str:
    owner = of.workload.owner
    # Without a version, Helm would also upgrade the chart.
    version = at(of.workload.revision, "chart", "metadata", "version") or "DEPLOYED_VERSION"
    namespace = next(iter(owner.release_namespaces), namespace_of(of.workload.body))
    words = ["helm", "upgrade", owner.release, "CHART", "--version", version, "--namespace", namespace]
    words += ["--kube-context", of.context] if of.context else []
    words += ["--reuse-values", "--post-renderer", "agentscaler"]
    return shlex.join([*words, *(word for each in inject for word in ("--post-renderer-args", each))])


def _unnamed_port_options(of: Adoption) -> Iterator[str]:
    """Yield an option for each workload that needs one. A common one could remove a gate, or route too early."""
    for each in of.deployed_together:
        if step := _unnamed_port_step(each):
            yield f"--unnamed-port={name_of(each.workload.body)}={step}"


def _unnamed_port_step(of: Adoption) -> UnnamedPort | None:
    workload = of.workload
    body = workload.body
    if any(each.get("name") == PORT_NAME for each in pod_ports(body)):
        return UnnamedPort.ROUTE if of.has_gate or _is_rolled_out(body) else UnnamedPort.NAME
    if not of.lacks_gate or at(of.agent_deployment, "spec", "gate", "portVariable"):
        return None
    spec = of.agent_deployment["spec"]
    stated = Workload(body, workload.lister, spec.get("container"), at(spec, "gate", "port"))
    return UnnamedPort.NAME if unnamed_services(body, stated.agent, stated.port, workload.services) else None


def _is_rolled_out(workload: Body) -> bool:
    status = workload.get("status") or {}
    is_observed = str(status.get("observedGeneration")) == str(workload["metadata"].get("generation"))
    return is_observed and status.get("updatedReplicas", 0) == status.get("replicas", 0)


def _note(text: str, command: str) -> Note:
    return Note(text, f"$ {command}")
