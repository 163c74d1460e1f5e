"""The gate that a pod template has, and how it differs from `spec.gate`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from agentscaler.api.gate import Gate
from agentscaler.api.quantity import parse_quantity
from agentscaler.sidecar.args import AGENT_PORT, NO_ARGS, OPTIONS, GateArgs
from agentscaler.sidecar.egress import PROVIDERS
from agentscaler.sidecar.peers import service_name

CONTAINER: Final = "agentscaler-gate"
_OF_EVERY_IMAGE: Final = frozenset({"drainSeconds", "image", "resources", "securityContext", "imagePullSecrets"})

Body = dict[str, Any]


def sidecar_of(pod: Mapping[str, Any]) -> Body:
    """Return the gate's container in a pod spec, or an empty dict if there is none."""
    return next((each for each in pod.get("initContainers") or () if each.get("name") == CONTAINER), {})


def image_of(pod: Mapping[str, Any]) -> str:
    """Return the image of the gate in a pod spec, or an empty string if it has no gate."""
    return str(sidecar_of(pod).get("image") or "")


def args_of(pod: Mapping[str, Any]) -> GateArgs:
    """Return the arguments of the gate in a pod spec, or `NO_ARGS` if it has no gate."""
    words = sidecar_of(pod).get("args")
    return GateArgs.parse(words) if words else NO_ARGS


def container_fields(pod: Mapping[str, Any]) -> str:
    """Return the gate's settings that are not arguments, for `difference`. Text takes the least memory."""
    sidecar = sidecar_of(pod)
    found = {name: sidecar.get(name) for name in ("image", "resources", "securityContext")}
    return json.dumps(found | {"imagePullSecrets": pod.get("imagePullSecrets")}) if sidecar else ""


@dataclass(frozen=True, slots=True)
class Difference:
    """The fields of `spec.gate` that a gate does not follow."""

    updatable: tuple[str, ...] = ()
    """`agentscaler gate --patch` applies these."""
    structural: tuple[str, ...] = ()
    """These change the agent's container too, so the gate must be added again to the original manifest."""

    @property
    def fields(self) -> tuple[str, ...]:
        """All of them."""
        return (*self.structural, *self.updatable)

    @property
    def needs_current_image(self) -> bool:
        """Whether following the spec takes arguments that an older gate may not know."""
        return not _OF_EVERY_IMAGE.issuperset(self.fields)


NO_DIFFERENCE: Final = Difference()


def wanted_args(running: GateArgs, gate: Gate, name: str) -> GateArgs:
    """Return the arguments that the spec of the AgentDeployment `name` asks of a running gate."""
    wanted = GateArgs.from_spec(gate, service_name(name), running.listen_port)
    # Without the field, the drain may have the length of a preStop hook that the gate has replaced.
    return wanted.with_options(running, ["drain_seconds"]) if gate.drain_seconds is None else wanted


def difference(running: GateArgs, container: str, gate: Gate, name: str) -> Difference:
    """Compare a gate with the spec.

    Args:
        running: The gate's arguments.
        container: From `container_fields`; empty to compare only the arguments.
        gate: `spec.gate`.
        name: The name of the AgentDeployment.
    """
    structural = list(_routing(running, gate))
    updatable = [OPTIONS[each].spec_field for each in running.difference(wanted_args(running, gate, name))]
    if "cache" in updatable:  # It changes the default resources.
        structural.append("cache")
    updatable = [each for each in updatable if each.partition(".")[0] not in structural]
    return Difference((*updatable, *(_container(container, gate) if container else ())), tuple(structural))


def _routing(running: GateArgs, gate: Gate) -> Iterator[str]:
    needs_inbound = gate.configures_inbound or gate.providers is None
    if needs_inbound if running.no_inbound else gate.inbound is False:
        yield "inbound"
    elif running.agent_port is not None:
        is_moved = running.agent_port == AGENT_PORT != gate.port
        if is_moved != (gate.port_variable is not None):
            yield "portVariable"
        if gate.port not in {None, running.listen_port if is_moved else running.agent_port}:
            yield "port"
    wanted = {each.lower() for each in gate.providers or ()}
    serves_defaults = running.egress_listen is not None and not running.providers
    if not (wanted <= PROVIDERS.keys() if serves_defaults else wanted == running.provider_urls.keys()):
        yield "providers"


def _container(text: str, gate: Gate) -> Iterator[str]:
    """Yield the fields that the spec sets and the container does not follow. The others are the user's to edit."""
    if (gate.image, gate.resources, gate.security_context, gate.image_pull_secrets) == (None,) * 4:
        return
    found = json.loads(text)
    if gate.image not in {None, found["image"]}:
        yield "image"
    if gate.resources is not None and _quantities(gate.resources) != _quantities(found["resources"] or {}):
        yield "resources"
    if gate.security_context is not None and gate.security_context != (found["securityContext"] or {}):
        yield "securityContext"
    if any({"name": each.name} not in (found["imagePullSecrets"] or ()) for each in gate.image_pull_secrets or ()):
        yield "imagePullSecrets"


def _quantities(resources: Mapping[str, Any]) -> object:
    """Return comparable resources. The API server stores 0.5 as 500m."""
    try:
        return {
            (section, name): parse_quantity(value)
            for section in ("requests", "limits")
            for name, value in (resources.get(section) or {}).items()
        }
    except (ValueError, AttributeError):  # The API server rejects these with a better message.
        return resources
