"""Finds the named workloads in manifests, adds the gate to them and leaves their replicas to the operator."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from agentscaler import __version__
from agentscaler.api.crd import KIND
from agentscaler.api.gate import Gate
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.api.target import DEFAULT_KIND
from agentscaler.files.manifest_objects import (
    WORKLOADS,
    Body,
    at,
    closest,
    name_of,
    namespace_of,
    same_namespace,
    title,
)
from agentscaler.kube.manifests.owned_objects import WORKERS_KEY, equip, settings_name
from agentscaler.kube.manifests.template_identity import drain_facts_of
from agentscaler.kube.watch.store import AgentDeploymentRecord, project
from agentscaler.policy.choices import workers_variable
from agentscaler.policy.mapping import may_recognize, own_overrides
from agentscaler.policy.resolve import resolve
from agentscaler.sidecar.container import GateError
from agentscaler.sidecar.egress import bypass_warning
from agentscaler.sidecar.env_from import needed_config_maps, unread_warning
from agentscaler.sidecar.no_limit import set_first_limit
from agentscaler.sidecar.running import args_of, sidecar_of
from agentscaler.sidecar.shutdown import GRACE_FIELD, add_grace_period, drain_facts, prepare_drain
from agentscaler_cli.inject import affinity, suitability, termination
from agentscaler_cli.inject.gate_patch import unfollowed
from agentscaler_cli.inject.index import Index
from agentscaler_cli.inject.port_name import settle_name
from agentscaler_cli.inject.replica_count import AUTOSCALERS, release_count
from agentscaler_cli.inject.stream import InjectError, Stream
from agentscaler_cli.inject.traffic import POLICY_KINDS, client_address_problem, route_to_gate
from agentscaler_cli.workload.model import AUTOSCALER_ANNOTATION, targets
from agentscaler_cli.workload.ports import UnnamedPort, served_port, services_of, tcp_ports
from agentscaler_cli.workload.single_copy import CLAIM, shared_claim
from agentscaler_cli.workload.traffic import agent_of, worker_sign

DEFAULT_IMAGE: Final = f"agentscaler.dev/operator:{__version__}"

_AGENT_SETTINGS: Final = ("workers", "cache", "circuitBreaker")
_WITHOUT_VALUES: Final = ({"mode": "Recommend"}, {"mode": "Off"})
_KINDS: Final = (
    *WORKLOADS,
    *AUTOSCALERS,
    KIND,
    "Service",
    "DaemonSet",
    *POLICY_KINDS,
    *suitability.KINDS,
    CLAIM,
)
_NAMED: Final = (*WORKLOADS, "DaemonSet", "ConfigMap", CLAIM)
_NAMING: Final = (*AUTOSCALERS, KIND, *suitability.KINDS)


@dataclass(frozen=True, slots=True)
class Options:
    """What to inject, and where."""

    names: Sequence[str] = ()
    """Workloads as NAME or KIND/NAME. If empty, those that the AgentDeployments refer to."""
    namespace: str | None = None
    agent_deployments: Sequence[Body] = ()
    """They take precedence over those in the manifests."""
    image: str | None = None
    """The gate's image, unless `spec.gate.image` is set."""
    grace_seconds: int | None = None
    unnamed_port: Mapping[str, UnnamedPort] = field(default_factory=dict)
    """By the name of the workload. The entry for "" applies to all others."""

    def port_step(self, workload: Body) -> UnnamedPort | None:
        """Return the user's choice for a port without a name."""
        return self.unnamed_port.get(name_of(workload), self.unnamed_port.get(""))


def inject(text: str, options: Options) -> tuple[Stream, list[str]]:
    """Return the edited manifests and the warnings about them.

    Raises:
        InjectError: A workload is missing, ambiguous or cannot have the gate, or its AgentDeployment is invalid.
        LimitError: The manifests exceed a limit.
    """
    stream = Stream(text, _KINDS)
    objects = [*stream.objects(), *(stream.others(("ConfigMap",)) if "envFrom" in text else ())]
    adopting = Index([*options.agent_deployments, *(each for each in objects if each["kind"] == KIND)], naming=(KIND,))
    index = Index(objects, named=_NAMED, naming=_NAMING)
    routing = Index(affinity.routing_objects(stream), naming=affinity.NAMING_KINDS)
    warnings: list[str] = []
    for name in options.names or _adopted_names(adopting.objects, index):
        workload = _find(name, options, index)
        try:
            candidates = adopting.naming([workload])
            record = _record(workload, candidates, options)
            owner = _template_owner(workload, index)
            near = index.near(owner)
            warnings += _inject(owner, record, near, options, wait_is_outage=termination.wait_is_outage(workload))
            autoscalers = [
                each for each in index.naming([workload]) if each["kind"] in AUTOSCALERS and _refers_to(each, workload)
            ]
            has_autoscaler = any(
                _refers_to(each, workload) and at(each, "metadata", "annotations", AUTOSCALER_ANNOTATION)
                for each in candidates
            )
            warnings += release_count(stream, workload, autoscalers, record, has_autoscaler=has_autoscaler)
            warnings += affinity.mark_services(owner, near, routing.naming(services_of(owner, near)))
        except GateError as error:
            raise InjectError(f"{title(workload)}: {error}") from error
        except (AttributeError, KeyError, TypeError) as error:  # manifests have no schema until they are applied
            raise InjectError(
                f"{title(workload)} or an object that refers to its port has a missing field or a value of the wrong "
                f"type ({error}): find it with `kubectl apply --dry-run=server`"
            ) from error
    return stream, list(dict.fromkeys(warnings))


def _adopted_names(adopting: Sequence[Body], index: Index) -> list[str]:
    """Return the workloads of the AgentDeployments. An export from the cluster can include those of other releases."""

    def is_foreign(body: Body) -> bool:
        named = index.called(str(_reference(body).get("name")))
        return bool(at(body, "metadata", "uid")) and not any(targets(body, each) for each in named)

    # If none fits, the search for the first one reports that.
    wanted = [each for each in adopting if not is_foreign(each)] or adopting
    names = [f"{_kind(ref)}/{ref.get('name')}" for each in wanted if (ref := _reference(each))]
    if not names:
        raise InjectError("no workload is selected: pass --deployment NAME, or an AgentDeployment with scaleTargetRef")
    return list(dict.fromkeys(names))


def _find(wanted: str, options: Options, index: Index) -> Body:
    namespace = options.namespace
    kind, _, name = wanted.rpartition("/")
    kinds = [each for each in WORKLOADS if not kind or kind.lower().removesuffix("s") == each.lower()]
    if not kinds:
        raise InjectError(f"{wanted}: the kind {kind} is not supported: use one of {', '.join(WORKLOADS)}")
    found = [each for each in index.called(name) if each["kind"] in kinds and name_of(each) == name]
    found = [each for each in found if not namespace or namespace_of(each) in {"", namespace}]
    if len(found) > 1:
        raise InjectError(
            f"{wanted} matches {' and '.join(map(title, found))}: select one with KIND/NAME or --namespace"
        )
    if not found:
        workloads = [title(each) for each in index.objects if each["kind"] in WORKLOADS]
        place = f" in namespace {namespace}" if namespace else ""
        choice = "pass --deployment with" if options.names else "pass an AgentDeployment whose scaleTargetRef names"
        remedy = (
            f"{choice} one of these: {closest(name, workloads)}"
            if workloads
            else "pipe rendered manifests into the command, such as the output of `helm template`"
        )
        raise InjectError(f"the input has no {' or '.join(kinds)} named {name}{place}: {remedy}")
    return found[0]


def _reference(body: Body) -> Body:
    reference = at(body, "spec", "scaleTargetRef")
    return reference if isinstance(reference, dict) else {}


def _kind(reference: Body) -> str:
    return str(reference.get("kind") or DEFAULT_KIND)


def _refers_to(body: Body, workload: Body) -> bool:
    return targets(body, workload) and same_namespace(body, workload)


def _record(workload: Body, adopting: Sequence[Body], options: Options) -> AgentDeploymentRecord:
    """Return the workload's AgentDeployment. Without one, assume `gate: {}` and the workload's name."""
    body = next((each for each in adopting if _refers_to(each, workload)), None)
    meant = options.agent_deployments if options.names else adopting
    if body is None and (elsewhere := next((each for each in meant if targets(each, workload)), None)):
        raise InjectError(
            f"{title(elsewhere)} is in another namespace than {title(workload)}: render the manifests for its "
            f"namespace, such as with `helm template --namespace {namespace_of(elsewhere)}`, or correct its "
            "metadata.namespace"
        )
    if body is None and options.agent_deployments and len(options.names) == 1:
        raise InjectError(
            f"{', '.join(map(title, options.agent_deployments))} does not refer to {title(workload)}: correct its "
            "spec.scaleTargetRef"
        )
    source = body or {"metadata": {"name": name_of(workload)}}
    uid = str(at(source, "metadata", "uid") or "")
    metadata = {"name": name_of(source), "namespace": namespace_of(workload), "uid": uid, "resourceVersion": ""}
    record = project({**source, "metadata": metadata})
    if body is None:
        return replace(record, spec=AgentDeploymentSpec.model_construct(gate=Gate()))
    if record.invalid or not record.name:
        raise InjectError(f"{title(body)} is not valid: {record.invalid or 'metadata.name: set a name'}")
    return record


def _inject(
    owner: Body, record: AgentDeploymentRecord, objects: Sequence[Body], options: Options, *, wait_is_outage: bool
) -> Iterator[str]:
    pod = at(owner, "spec", "template", "spec")
    if not at(pod, "containers"):
        raise InjectError(f"{title(owner)} has no spec.template.spec.containers: pass a complete manifest, not a patch")
    if options.grace_seconds is not None:
        pod[GRACE_FIELD] = options.grace_seconds
    had_gate = bool(sidecar_of(pod))
    if had_gate:
        _update_shutdown(pod, record, wait_is_outage=wait_is_outage)
        yield f"{title(owner)} already has a gate, which keeps its options. To change them, start from the original."
        if record.spec_raw and (names := unfollowed(pod, record)):
            yield f"The gate of {title(owner)} does not follow {names}."
        if advice := settle_name(
            owner, _agent(owner, record), args_of(pod).agent_port, objects, options.port_step(owner)
        ):
            yield advice
        else:
            yield from route_to_gate(owner, objects)
    else:
        yield from _equip(owner, record, objects, options, wait_is_outage=wait_is_outage)
    if problem := client_address_problem(owner, services_of(owner, objects)):
        if not had_gate:
            raise GateError(problem)
        yield f"{title(owner)}: {problem} Finally, add the gate again, starting from the original manifest."
    if (claim := shared_claim(owner, objects)) and at(dict(record.spec_raw), "tuning", "replicas", "max") != 1:
        yield f"{claim.problem} Move that state out of the pod, or set tuning.replicas.max to 1."
    yield from termination.drain_warnings(owner, pod)
    if warning := termination.short_grace_warning(pod):
        yield f"{title(owner)}: {warning} The option --grace-seconds does that."


def _template_owner(workload: Body, index: Index) -> Body:
    """Return the object with the pod template. A Rollout can take it from a Deployment."""
    reference = at(workload, "spec", "workloadRef")
    if reference is None:
        return workload
    try:
        return _find(f"{reference['kind']}/{reference['name']}", Options(namespace=namespace_of(workload)), index)
    except InjectError:
        raise InjectError(
            f"{title(workload)} takes its pod template from {reference['kind']} {reference['name']}: add that "
            "Deployment to the input"
        ) from None


def _equip(
    owner: Body, record: AgentDeploymentRecord, objects: Sequence[Body], options: Options, *, wait_is_outage: bool
) -> Iterator[str]:
    assert record.spec is not None
    pod, agent, gate = owner["spec"]["template"]["spec"], _agent(owner, record), record.spec.gate
    _pass_worker_count(owner, agent, record)
    drain = drain_facts_of(record, wait_is_outage=wait_is_outage)
    if gate is None and not _has_agent_settings(record):
        add_grace_period(pod, None, drain.job_seconds)
        return
    if gate is None:
        equip(pod, agent, record, "", drain=drain)
        yield (
            f"AgentDeployment {record.name} has no spec.gate, so {title(owner)} gets its settings but no gate. That "
            "replaces the pods once. If the agent reads no settings, set workers, cache and circuitBreaker in "
            "spec.tuning to `{mode: Recommend}`."
        )
        return
    if gate.port is None and gate.inbound is not False and (port := served_port(owner, agent, objects)) is not None:
        gate = gate.model_copy(update={"port": port})
    if gate.inbound is not False:
        yield from _check_suitability(owner, agent, gate.port, objects, record)
    moves_port = gate.inbound is not False and gate.port_variable is None
    if moves_port and (advice := settle_name(owner, agent, gate.port, objects, options.port_step(owner))):
        yield advice
        return
    image = gate.image or options.image or at(dict(record.status), "gate", "image")
    if not image and record.uid:  # The operator's own image is the only one that the cluster is known to have.
        raise InjectError(
            f"the operator has not reported the gate's image for AgentDeployment {record.name} yet: follow "
            f"`agentscaler status {record.name}`, and export the object again, or pass the image with --image"
        )
    if not image:
        yield f"The gate's image is {DEFAULT_IMAGE}. If your cluster cannot pull it, pass the operator's with --image."
    beside = (each for each in objects if each["kind"] == "ConfigMap" and same_namespace(each, owner))
    record = replace(record, spec=record.spec.model_copy(update={"gate": gate}))
    config_maps = {name_of(each): each.get("data") or {} for each in beside}
    equip(pod, agent, record, image or DEFAULT_IMAGE, config_maps, drain=drain)
    set_first_limit(pod, record.spec)
    if not record.spec_raw:
        yield (
            f"No AgentDeployment was given for {title(owner)}, so its gate ignores your spec.gate. Pass the file with "
            "--agent-deployment."
        )
    unread = unread_warning(needed_config_maps(owner["spec"]["template"], gate), config_maps)
    yield from filter(None, (unread, bypass_warning(args_of(pod), gate.providers or ())))
    yield from route_to_gate(owner, objects)


def _has_agent_settings(record: AgentDeploymentRecord) -> bool:
    """Return whether the operator has values for the agent itself: tuned ones, stated ones, or a framework's file."""
    assert record.spec is not None
    if may_recognize(record.spec) and "inFlight" in own_overrides(record.spec):
        return False  # A mapped gauge without a configured setting, as `adopt` prints it.
    tuning = record.spec_raw.get("tuning") or {}
    has_values = any(tuning.get(name) not in _WITHOUT_VALUES for name in _AGENT_SETTINGS)
    return has_values or resolve(record.spec).preset.adapter is not None


def _update_shutdown(pod: Body, record: AgentDeploymentRecord, *, wait_is_outage: bool) -> None:
    """Adapt a pod spec that has a gate to its current grace period and containers, in place."""
    assert record.spec is not None
    # Without an AgentDeployment, the gate's own variables are the only source of `spec.jobs`.
    kept = drain_facts(pod)._replace(wait_is_outage=wait_is_outage)
    facts = drain_facts_of(record, wait_is_outage=wait_is_outage) if record.spec_raw else kept
    add_grace_period(pod, record.spec.gate, facts.job_seconds)
    prepare_drain(pod, facts)


def _pass_worker_count(owner: Body, agent: Body, record: AgentDeploymentRecord) -> None:
    """Set `tuning.workers.variable` from the settings. The operator restarts only Deployments when it changes."""
    if (name := workers_variable(record.spec)) and owner["kind"] == "Deployment":
        source = {"configMapKeyRef": {"name": settings_name(record), "key": WORKERS_KEY}}
        # It comes first, so that the other variables can refer to it.
        others = [each for each in agent.get("env") or () if each["name"] != name]
        agent["env"] = [{"name": name, "valueFrom": source}, *others]


def _check_suitability(
    owner: Body, agent: Body, port: int | None, objects: Sequence[Body], record: AgentDeploymentRecord
) -> Iterator[str]:
    """Refuse a port that needs HTTP/2 or TLS, and the default gate for a queue worker. An explicit one only warns."""
    port = port or next((each["containerPort"] for each in tcp_ports(agent)), None)
    if port is not None:
        yield from suitability.check_protocol(owner, agent, port, objects)
    sign = worker_sign(owner, agent, port, objects)
    if sign and not record.spec_raw:  # no AgentDeployment was given
        raise InjectError(
            f"container {agent['name']} of {title(owner)} {sign}: pass its AgentDeployment with --agent-deployment, "
            "and set spec.gate.port there, or omit spec.gate if it is a queue worker"
        )
    if sign and port is not None and at(dict(record.spec_raw), "gate", "port") is None:
        yield (
            f"Container {agent['name']} of {title(owner)} {sign}. A queue worker would keep taking jobs while the "
            "gate delays its SIGTERM: set spec.gate.inbound to false, or omit spec.gate. Otherwise set spec.gate.port."
        )


def _agent(owner: Body, record: AgentDeploymentRecord) -> Body:
    stated = record.spec_raw.get("container")
    if agent := agent_of(owner, stated):
        return agent
    names = ", ".join(each["name"] for each in owner["spec"]["template"]["spec"]["containers"])
    raise InjectError(
        f"{title(owner)} has no container {stated}: set spec.container of AgentDeployment {record.name} to one of "
        f"{names}"
    )
