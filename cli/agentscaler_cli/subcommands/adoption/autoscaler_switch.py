"""The part of `agentscaler handover` that disables an autoscaler in place, and enables it again.

Invariant: when the command ends, the autoscaler is active, or the operator has reported that it sets the count.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from agentscaler.api.conditions import Condition, ConditionType, Reason, find_condition
from agentscaler.files.manifest_objects import Body, at, name_of, namespace_of, title
from agentscaler.kube.read.autoscalers import is_active
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.notes import Note
from agentscaler_cli.workload import in_place
from agentscaler_cli.workload.model import HANDOVER_MANAGER, Workload
from agentscaler_cli.workload.reader import Reader, path_of
from agentscaler_cli.workload.steps import Adoption, controller_obstacle, edit_autoscaler

WAIT_SECONDS: Final = 60.0
"""How long the operator may take to report a change."""
_POLL_SECONDS: Final = 0.5


def disable_autoscalers(cluster: Cluster, workload: Workload, *, is_dry_run: bool) -> Iterator[str | Note]:
    """Disable the workload's autoscalers if the operator is ready to replace them. Yield what the user must know.

    Raises:
        CliError: A controller owns an autoscaler, or the operator has not taken over.
        KubeError: A request failed.
    """
    body = workload.agent_deployment
    if body is None or Adoption(workload, body).mode != "Auto":
        yield f"No autoscaler was disabled, because no AgentDeployment in mode Auto scales {title(workload.body)}."
        return
    if obstacle := controller_obstacle(workload):
        raise CliError(obstacle)
    active = list(filter(is_active, workload.autoscalers))
    titles = " and ".join(map(title, active))
    if workload.manifest_sets_replicas:
        rest = f" {titles} stays active until `inject` retires it, or until you run this command again." * bool(active)
        yield Note(
            "The next release must not set replicas, or it resets the count. Remove that field from your manifest, or "
            f"deploy through `agentscaler inject`. For a chart, `agentscaler status` prints that command.{rest}"
        )
        return
    if not active:
        return
    if step := edit_autoscaler(workload):
        yield Note(f"{titles} stays active. {step.text}", step.block)
        return
    if problem := _why_unready(_wait(cluster, body, _is_observed), workload):
        yield f"{titles} stays active, and this command must run again later. {problem}"
        return
    if not is_dry_run:
        _disable(cluster, workload, body, active)
    yield f"{'Would disable' if is_dry_run else 'Disabled'} {titles}, so that the operator sets the replica count."
    if workload.owner.release:
        yield "Leave autoscaling on in the chart's values, because most charts otherwise reset the count."


def restore_autoscalers(cluster: Cluster, workload: Workload, *, is_dry_run: bool) -> Iterator[str | Note]:
    """Enable the autoscalers that the command has disabled. Yield what the user must know.

    Raises:
        CliError: The record of the previous values is damaged.
        KubeError: A request failed.
    """
    for autoscaler in workload.autoscalers:
        if _previous_values(autoscaler) is not None:
            if not is_dry_run:
                _restore(cluster, autoscaler)
            yield f"{'Would enable' if is_dry_run else 'Enabled'} {title(autoscaler)}."
        elif is_active(autoscaler):
            yield f"{title(autoscaler)} is already active."
        else:
            raise CliError(
                f"this command has not disabled {title(autoscaler)}: enable it in its manifest, and deploy that"
            )
    body = workload.agent_deployment
    if body is not None and (absent := Adoption(workload, body).absent_autoscaler):
        raise CliError(
            f"{absent} is gone, so nothing would scale {title(workload.body)} outside mode Auto. If `inject` has "
            "removed it, set the mode to Recommend in your file, deploy a release with that file, and then apply it"
        )
    if not workload.autoscalers:
        yield (
            f"{title(workload.body)} has no autoscaler to enable. Outside mode Auto, a release applies the count of "
            f"your manifest or your chart's values, so first set that to {workload.replicas}, or deploy an autoscaler."
        )


def _disable(cluster: Cluster, workload: Workload, body: Body, autoscalers: Sequence[Body]) -> None:
    has_taken_over = False
    try:
        for each in autoscalers:
            cluster.apply(_path(each), in_place.disabled(each), HANDOVER_MANAGER)
        body = _wait(cluster, body, _scales)
        has_taken_over = _scales(body)
    finally:  # An error or an interrupt must not leave the workload without an autoscaler either.
        if not has_taken_over:
            list(restore_autoscalers(cluster, Reader(cluster).of(workload.body), is_dry_run=False))
    if not has_taken_over:
        raise CliError(
            f"the operator has not taken over within {WAIT_SECONDS:.0f} s, so the autoscaler is active again: check "
            f"that the operator runs, and read `agentscaler status {namespace_of(body)}/{name_of(body)}`"
        )


def _restore(cluster: Cluster, autoscaler: Body) -> None:
    cluster.apply(_path(autoscaler), in_place.identity(autoscaler), HANDOVER_MANAGER)
    if previous := _previous_values(autoscaler):
        cluster.patch(_path(autoscaler), previous)


def _previous_values(autoscaler: Body) -> Body | None:
    try:
        return in_place.previous_values(autoscaler)
    except ValueError as error:
        raise CliError(f"the annotation of this command on {title(autoscaler)} is not JSON: set it to {{}}") from error


def _why_unready(body: Body, workload: Workload) -> str:
    if not _is_observed(body):
        return f"The operator has not processed {title(body)}. Check that it runs."
    required = [ConditionType.READY, ConditionType.SCALING_ACTIVE]
    if not workload.replicas:
        if not at(body, "spec", "tuning", "replicas", "externalDemand"):
            return "The workload has no pods, and the operator has no queue for which it would start one."
        # Beside an autoscaler, the operator starts no pod, so it does not report its scaling as active.
        required = [ConditionType.READY, ConditionType.METRICS_AVAILABLE]
    unmet = (each for kind in required if (each := _condition(body, kind)).status is not True)
    return next((f"The condition {each.type} is not True. {each.message}" for each in unmet), "")


def _scales(body: Body) -> bool:
    """Return whether the operator reports that it sets the count. Without pods, it must be ready to start one."""
    can_wake = bool(at(body, "status", "replicas")) or _condition(body, ConditionType.SCALING_ACTIVE).status is True
    return can_wake and _condition(body, ConditionType.CONFLICT).status is not True


def _is_observed(body: Body) -> bool:
    return bool(at(body, "status", "observedGeneration") == body["metadata"]["generation"])


def _condition(body: Body, kind: ConditionType) -> Condition:
    found = find_condition(at(body, "status", "conditions") or (), kind, Reason.INTERNAL_ERROR)
    return found or Condition(kind, None, Reason.INTERNAL_ERROR, "The operator has not reported it yet.")


def _wait(cluster: Cluster, body: Body, is_reached: Callable[[Body], bool]) -> Body:
    """Return the AgentDeployment when it has reached a state, or as it is after `WAIT_SECONDS`."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_reached(body := cluster.get(namespace_of(body), name_of(body))) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return body


def _path(autoscaler: Body) -> str:
    return path_of(autoscaler["kind"], namespace_of(autoscaler), name_of(autoscaler))
