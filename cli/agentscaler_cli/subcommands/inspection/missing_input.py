"""The end of `status` and `explain` for a service without a usable input: the answer that `adopt` would give."""

from __future__ import annotations

from typing import Final

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.files.manifest_objects import Body, at, name_of, namespace_of
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.watch.store import project
from agentscaler.policy import choices
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.operator_records import survey
from agentscaler_cli.adopt.draft import AdoptError
from agentscaler_cli.adopt.live import convert_workload
from agentscaler_cli.inputs.advice import as_patch
from agentscaler_cli.inputs.search import advise
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.notes import Note, plain_lines
from agentscaler_cli.workload.reader import Reader

_WITHOUT_SERIES: Final = (Reason.WRONG_FRAMEWORK, Reason.SIGNALS_EMPTY, Reason.TARGETS_DOWN)


def input_lines(cluster: Cluster, body: Body, *, url: str | None, service: str, may_be_down: bool) -> list[str]:
    """Return the input that a service should get, or nothing if it has one.

    Args:
        cluster: The cluster.
        body: The AgentDeployment.
        url: The operator's URL. If set, it is used instead of the Service.
        service: The operator's Service, as `NAMESPACE/NAME:PORT`.
        may_be_down: Whether the operator has just failed to respond. It is then not asked again.
    """
    if not _lacks_input(body):
        return []
    namespace = namespace_of(body)
    target = project(body).target
    command = f"$ agentscaler adopt {namespace}/{target.name}"
    if may_be_down:
        return plain_lines([Note("This command looks for an input without the operator:", command)])
    try:
        exported = survey(cluster, namespace, name_of(body), url=url, service=service)
        reader = Reader(cluster)
        found = reader.read(namespace, target)
        if found is None:  # The conditions report that.
            return []
        workload = reader.of(found, body["spec"])
        advice = advise(cluster, convert_workload(workload), workload, exported)
    except (AdoptError, CliError, KubeError) as error:
        return plain_lines([Note(f"The search for an input has failed: {error}. This command repeats it:", command)])
    fields = dict(advice.fields)
    if exported.exporter is not None and not fields and at(body, "spec", "framework"):
        # The operator looks for an exporter only without a framework.
        fields["framework"] = None
    removal = " Remove each field that is null here." if None in fields.values() else ""
    block = [Note(f"Add this to the AgentDeployment.{removal}", as_patch(fields))] if fields else []
    return plain_lines([*advice.notes, *block])


def _lacks_input(body: Body) -> bool:
    """Return whether the operator finds no series of the load, and has never had a source for them."""
    conditions = at(body, "status", "conditions") or ()
    available: Body = next((each for each in conditions if each["type"] == ConditionType.METRICS_AVAILABLE), {})
    if available.get("status") != "False" or available["reason"] not in _WITHOUT_SERIES:
        return False
    spec = project(body).spec
    if spec is None:
        return False
    # The conditions of a gate, a queue, an exporter and an override name their own remedies.
    return spec.gate is None and choices.external(spec) is None and not at(body, "status", "metrics", "inputs")
