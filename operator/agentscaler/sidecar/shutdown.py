"""Prepares a pod spec for its termination: the grace period, the `preStop` hooks and the gate's variables. Pure.

When a pod terminates, the kubelet starts all `preStop` hooks together. The gate's hook starts the drain. The hook of
each regular container waits for its end, which delays that container's SIGTERM until the last run has finished. A run
therefore keeps its database proxy or its browser. As a native sidecar, the gate stops after all of them.

An agent keeps a hook of its own, unless that hook only sleeps. The hook then decides when the agent gets SIGTERM. The
other containers still wait for the drain, because the agent's runs may need them.

A queue worker's gate has no inbound proxy, and its pod gets no `preStop` hook. The worker must get SIGTERM at once, or
it would keep taking jobs. Kubernetes keeps the gate, and with it the egress proxy, running until the worker has exited.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from agentscaler.api.agent import MESH_PROXIES
from agentscaler.api.gate import Gate
from agentscaler.api.grace import GATE_GRACE_SECONDS, KUBERNETES_GRACE_SECONDS, period_for_stated
from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler.sidecar.running import args_of, sidecar_of
from agentscaler.sidecar.sleep_hook import sleep_seconds
from agentscaler_gate.defaults import (
    GRACE_VARIABLE,
    HAS_JOBS_VARIABLE,
    JOB_VARIABLE,
    OUTAGE_VARIABLE,
    OWN_HOOK_VARIABLE,
)

GRACE_FIELD: Final = "terminationGracePeriodSeconds"
MAX_WAITING_CONTAINERS: Final = 8
"""The gate lets this many requests of one address wait. It refuses the next one, which could be the agent's hook."""
OWN_HOOK_WARNING: Final = (
    "The agent's container has its own preStop hook, so the gate cannot delay its SIGTERM until the runs have "
    "finished. If that hook does not wait for them, remove it, or make its command also request "
    f"http://127.0.0.1:{ADMIN_PORT}/drained."
)
_HOOK_SECONDS: Final = 15
"""How long the hook that waits for a drain takes if only its container restarts, so that no drain begins."""

Body = dict[str, Any]


class DrainFacts(NamedTuple):
    """What a gate's drain must know, and the pod spec does not show."""

    job_seconds: int | None = None
    """`spec.jobs.maxDurationSeconds`."""
    has_jobs: bool = False
    """Whether the object has `spec.jobs`."""
    wait_is_outage: bool = False
    """Whether the workload starts a pod's successor only after the pod has terminated, and no other pod serves."""
    grace_for_runs: int | None = None
    """See `add_grace_period`."""


NO_DRAIN_FACTS: Final = DrainFacts()


class DrainLimits(NamedTuple):
    """The values of the variables that bound a gate's drain. The value of a variable that is not set is empty."""

    grace_seconds: str = ""
    job_seconds: str = ""

    @classmethod
    def of(cls, grace_seconds: int, job_seconds: int | None) -> DrainLimits:
        """Return the values for a pod's grace period and `spec.jobs.maxDurationSeconds`."""
        return cls(str(grace_seconds), str(job_seconds or ""))


NO_DRAIN_LIMITS: Final = DrainLimits()


def with_grace_period(pod: Mapping[str, Any], gate: Gate | None, job_seconds: int | None) -> Body:
    """Return a shallow copy of a pod spec, with the default grace period if it has none."""
    copied = dict(pod)
    add_grace_period(copied, gate, job_seconds)
    return copied


def add_grace_period(pod: Body, gate: Gate | None, job_seconds: int | None, grace_for_runs: int | None = None) -> None:
    """Give a pod spec the default grace period, in place, unless it has one or nothing suggests one.

    Args:
        pod: `spec` of the pod template.
        gate: `spec.gate`.
        job_seconds: `spec.jobs.maxDurationSeconds`.
        grace_for_runs: The seconds that the gate's runs need. By default, they follow from `runTimeoutSeconds`.
    """
    seconds = period_for_stated(job_seconds)
    if gate is not None:
        for_runs = period_for_stated(gate.run_timeout_seconds) if grace_for_runs is None else grace_for_runs
        # Short jobs say nothing about the other runs. And a run can still arrive at the end of `drainSeconds`.
        seconds = max(seconds, for_runs, GATE_GRACE_SECONDS) + (gate.drain_seconds or 0)
    if seconds and pod.get(GRACE_FIELD) is None:
        pod[GRACE_FIELD] = seconds


def replace_sleep(agent: Body) -> float | None:
    """Replace a `preStop` hook that only sleeps with the wait for the drain, in place, and return its seconds.

    An agent without a hook also gets that wait. Any other hook stays.
    """
    hook = _pre_stop(agent)
    slept = sleep_seconds(hook)
    if not hook or slept is not None:
        _wait_for_drain(agent)
    return slept


def keep_restart_times(pod: Body) -> None:
    """Keep the gate's default grace period from delaying the restart after a failed probe, in place.

    The kubelet grants a container the pod's grace period for that restart too. A hung agent ignores SIGTERM, and may
    never answer the request of its own hook, so it would stay for ten minutes instead of 30 seconds.
    """
    for container in pod["containers"]:
        seconds = KUBERNETES_GRACE_SECONDS + (_HOOK_SECONDS if _is_waiting(container) else 0)
        for probe in ("livenessProbe", "startupProbe"):
            if container.get(probe):
                container[probe] = {GRACE_FIELD: seconds, **container[probe]}


def prepare_drain(pod: Body, facts: DrainFacts) -> None:
    """Make the containers of a pod spec wait for its gate's drain, and set the variables of that drain, in place.

    Nothing changes without an inbound gate, or in a second call.

    Args:
        pod: `spec` of the pod template, with its final grace period.
        facts: Those of its object and its workload.
    """
    if sidecar_of(pod) and not args_of(pod).no_inbound:
        _add_missing_hooks(pod["containers"])
        _set_variables(pod, facts)


def drain_limits(pod: Mapping[str, Any]) -> DrainLimits:
    """Return the time limits that the gate of a pod spec has."""
    values = _variables(pod)
    return DrainLimits(values.get(GRACE_VARIABLE, ""), values.get(JOB_VARIABLE, ""))


def drain_facts(pod: Mapping[str, Any]) -> DrainFacts:
    """Return the facts that the gate of a pod spec has in its variables."""
    values = _variables(pod)
    job_seconds = values.get(JOB_VARIABLE, "")
    return DrainFacts(
        int(job_seconds) if job_seconds.isdecimal() and len(job_seconds) < 10 else None,
        has_jobs=values.get(HAS_JOBS_VARIABLE) == "1",
        wait_is_outage=values.get(OUTAGE_VARIABLE) == "1",
    )


def agent_has_own_hook(pod: Mapping[str, Any]) -> bool:
    """Return whether the agent behind an inbound gate has a `preStop` hook that does not wait for the drain."""
    if not sidecar_of(pod) or args_of(pod).no_inbound:
        return False
    # The agent's container is the one that declares the gate's ports.
    agents = (
        container
        for container in pod.get("containers") or ()
        if any(each.get("containerPort") == ADMIN_PORT for each in container.get("ports") or ())
    )
    return any(_pre_stop(each) and not _is_waiting(each) for each in agents)


def _add_missing_hooks(containers: list[Body]) -> None:
    """Make each container wait for the drain, unless it has a hook of its own or is the proxy of a mesh.

    A mesh sets the hook of its proxy itself. A hook from the template would override that one, and would keep
    `mesh_proxy` from reporting a proxy that stops before the agent.
    """
    free_places = MAX_WAITING_CONTAINERS - sum(map(_is_waiting, containers))
    without_hook = [each for each in containers if not _pre_stop(each) and each["name"] not in MESH_PROXIES]
    for container in without_hook[: max(free_places, 0)]:
        _wait_for_drain(container)


def _wait_for_drain(container: Body) -> None:
    hook = {"httpGet": {"path": "/drained", "port": ADMIN_PORT}}
    container["lifecycle"] = {**(container.get("lifecycle") or {}), "preStop": hook}


def _pre_stop(container: Body) -> Body:
    return (container.get("lifecycle") or {}).get("preStop") or {}


def _is_waiting(container: Body) -> bool:
    """Return whether a container's hook waits for the drain, by itself or as a part of its command."""
    hook = _pre_stop(container)
    request = hook.get("httpGet") or {}
    command = (hook.get("exec") or {}).get("command") or ()
    has_request = any(f":{ADMIN_PORT}/drained" in str(word) for word in command)
    return has_request or (request.get("path"), request.get("port")) == ("/drained", ADMIN_PORT)


def _variables(pod: Mapping[str, Any]) -> dict[str, str]:
    return {each.get("name"): str(each.get("value") or "") for each in sidecar_of(pod).get("env") or ()}


def _set_variables(pod: Body, facts: DrainFacts) -> None:
    """Write literal values, because the downward API does not offer the grace period. An empty value is left out."""
    grace_seconds = KUBERNETES_GRACE_SECONDS if pod.get(GRACE_FIELD) is None else pod[GRACE_FIELD]
    limits = DrainLimits.of(grace_seconds, facts.job_seconds)
    flags = {
        HAS_JOBS_VARIABLE: facts.has_jobs,
        OUTAGE_VARIABLE: facts.wait_is_outage,
        OWN_HOOK_VARIABLE: agent_has_own_hook(pod),
    }
    wanted = {GRACE_VARIABLE: limits.grace_seconds, JOB_VARIABLE: limits.job_seconds}
    wanted |= {name: "1" if is_set else "" for name, is_set in flags.items()}
    present = _variables(pod)
    if any(present.get(name, "") != value for name, value in wanted.items()):
        sidecar = sidecar_of(pod)
        others = [each for each in sidecar.get("env") or () if each["name"] not in wanted]
        sidecar["env"] = [*others, *({"name": name, "value": value} for name, value in wanted.items() if value)]
