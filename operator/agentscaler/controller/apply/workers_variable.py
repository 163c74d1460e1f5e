"""`tuning.workers.variable` for an adopted Deployment, whose pod template belongs to the user.

The container reads the count from a key of the settings ConfigMap. After a change, the operator restarts the pods with
an annotation, as `kubectl rollout restart` does. Helm, Argo CD and Flux leave annotations of other managers alone.
"""

from __future__ import annotations

from dataclasses import replace

from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.controller.write_progress import TemplateProgress
from agentscaler.kube.client.api import MERGE, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound, problem_of
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import MANAGER, Body
from agentscaler.kube.manifests.template_identity import RESTARTED_AT, WORKERS


async def restart_for_workers(api: KubeApi, inputs: Inputs, outcome: Outcome, progress: TemplateProgress) -> Outcome:
    """Restart the pods if the ConfigMap has another worker count than they started with. Never raises a `KubeError`."""
    facts, workers = inputs.live.workload, outcome.delivered.variable_workers
    if facts is None or workers is None or inputs.lacks_workers_variable or facts.workers == workers:
        return outcome
    body: Body = {
        "metadata": {
            "uid": facts.uid,
            "resourceVersion": facts.resource_version,
            "annotations": {WORKERS: str(workers)},
        }
    }
    # No pod could start before the key existed, so the first count needs no restart.
    if restarts := facts.workers is not None:
        now = {RESTARTED_AT: str(int(inputs.now))}
        body["metadata"]["annotations"] |= now
        body["spec"] = {"template": {"metadata": {"annotations": now | {WORKERS: str(workers)}}}}
    try:
        path = DEPLOYMENTS.path(facts.namespace, facts.name)
        response = await api.patch(path, body, content_type=MERGE, field_manager=MANAGER)
    except (Conflict, NotFound):
        return replace(outcome, missed=True)
    except KubeError as error:
        return replace(outcome, problem=problem_of(error))
    progress.own.wrote_deployment(response, inputs.now)
    return replace(outcome, writes=(*outcome.writes, "deployment", *(("restart",) if restarts else ())))
