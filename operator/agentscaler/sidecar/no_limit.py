"""The concurrency limit with which a gate starts, and when it applies none. Pure.

Two kinds of services must not be throttled by the gate's default limit: one in a dry run, and an existing workload,
whose pods had no limit before they got the gate. Such a gate gets the argument `--workers`, which applies from the
pod's start. A gate that is already running when a dry run begins gets a hint in `tuning.json`, because a change of the
mode restarts no pod. A limit in that file overrides both.

A gate without a limit reports 10,000 workers. The operator does not take that number for a capacity, and sizes the pods
for what it has measured.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.core.model.policy import USUAL_WORKERS, Mode, WorkerPolicy
from agentscaler.sidecar.args import GateArgs
from agentscaler.sidecar.running import args_of, sidecar_of
from agentscaler_gate.defaults import NO_LIMIT


def asks_for_no_limit(workers: WorkerPolicy) -> bool:
    """Return whether the spec neither states a limit nor lets the operator choose one."""
    return workers.mode is not Mode.AUTO and workers.initial is None


def start_without_limit(pod: dict[str, Any], workers: WorkerPolicy) -> None:
    """Let the gate that was just added to a pod spec start without a limit, in place, if the spec asks for none."""
    args = args_of(pod)
    if asks_for_no_limit(workers) and not args.no_inbound:
        sidecar_of(pod)["args"] = replace(args, workers=NO_LIMIT).render()


def set_first_limit(pod: dict[str, Any], spec: AgentDeploymentSpec | None) -> None:
    """Give the gate that was just added to an existing workload the limit that the spec states, or none, in place."""
    args = args_of(pod)
    if args.agent is None or args.workers is not None:  # A dry run already has its argument.
        return
    workers = spec.tuning.workers if spec is not None and spec.tuning is not None else None
    stated = None if workers is None else workers.initial or workers.max
    sidecar_of(pod)["args"] = replace(args, workers=stated or NO_LIMIT).render()


def has_default_limit(args: GateArgs) -> bool:
    """Return whether a gate starts with a limit that the user has not chosen."""
    # Up to version 0.8.0, `inject` gave a gate `USUAL_WORKERS`.
    return not args.no_inbound and args.workers in {None, USUAL_WORKERS}
