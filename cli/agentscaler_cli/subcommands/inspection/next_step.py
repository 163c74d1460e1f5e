"""The end of `status NAME` for an adopted workload: the next step on its way to mode Auto."""

from __future__ import annotations

from agentscaler.files.manifest_objects import Body, namespace_of
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.watch.store import project
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.terminal.notes import Note, plain_lines
from agentscaler_cli.workload.reader import Reader
from agentscaler_cli.workload.steps import Adoption, next_step


def step_lines(cluster: Cluster, body: Body) -> list[str]:
    """Return the step, or nothing if there is none. `status` is useful without it, so a failure is not an error."""
    record = project(body)
    reader = Reader(cluster)
    try:
        workload = reader.read(namespace_of(body), record.target) if record.adopts else None
        step = workload and next_step(Adoption(reader.of(workload, body["spec"]), body, cluster.context))
    except KubeError as error:
        return plain_lines([Note(f"The next step is unknown, because {cli_error(error)}.")])
    return plain_lines([Note(f"Next: {step.text}", step.block)]) if step else []
