"""Says whether a pod template has changed. Pure.

- `fingerprint`: has anyone changed the live template in any way?
- `version`: do the pods run something else, so that what was learned must be tested again?
- `template_hash`: does the spec ask for another template than the Deployment has? See `Workload.is_current`.
- `job_annotations`: the input of the template that `template_hash` does not cover.
- `release_hash`: has the user edited `spec.template` itself?

All of these hashes are stored in clusters, so a change to one of them needs a migration. The template hash covers only
the user's input. If a new operator injects something different, a workload gets it with the user's next change, so an
upgrade causes no rollout.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import Any, Final

from agentscaler.api.gate import pod_fields
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.sidecar.shutdown import GRACE_FIELD, DrainFacts

SETTINGS_GENERATION: Final = "agentscaler.dev/settings-generation"
RESTARTED_AT: Final = "agentscaler.dev/restarted-at"
WORKERS: Final = "agentscaler.dev/workers"
"""The worker count that the pods have in their environment, with `tuning.workers.variable`."""
JOB_SECONDS: Final = "agentscaler.dev/job-seconds"
HAS_JOBS: Final = "agentscaler.dev/has-jobs"
"""The two annotations of a managed Deployment that say for which `spec.jobs` its template was written."""
GRACE_FOR_RUNS: Final = "agentscaler.dev/grace-for-runs"
"""The annotation of a managed Deployment with the seconds that its default grace period allows for runs."""
_RESTART_ANNOTATIONS: Final = frozenset({SETTINGS_GENERATION, RESTARTED_AT, WORKERS})
"""All annotations that the operator writes to a pod template."""

Body = Mapping[str, Any]


def fingerprint(value: object) -> str:
    """Return a hash of a JSON value as 16 hex digits, independent of key order."""
    canonical = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return hashlib.sha256(canonical.encode()).hexdigest()[:16]


def template_hash(record: AgentDeploymentRecord, restart_generation: int | None, workers: int | None = None) -> str:
    """Return a hash of everything in the Deployment that the user controls, except replicas.

    Args:
        record: An AgentDeployment with a template.
        restart_generation: Settings generation that the pods were last restarted for; None with Hot delivery.
        workers: The value of `tuning.workers.variable`, if that is set.
    """
    parts = [record.spec_raw.get("template"), record.spec_raw.get("container"), restart_generation]
    gate = record.spec_raw.get("gate")
    if gate is not None:
        parts.append(pod_fields(gate))
    if variable := workers_env(record, workers):
        parts.append(variable)
    return fingerprint(parts)


def stated_job_seconds(record: AgentDeploymentRecord) -> int | None:
    """Return `spec.jobs.maxDurationSeconds`."""
    jobs = record.spec.jobs if record.spec is not None else None
    return jobs.max_duration_seconds if jobs is not None else None


def drain_facts_of(record: AgentDeploymentRecord, *, wait_is_outage: bool) -> DrainFacts:
    """Return what the gates of an object must know for their drain."""
    return DrainFacts(stated_job_seconds(record), record.spec_raw.get("jobs") is not None, wait_is_outage)


def job_annotations(record: AgentDeploymentRecord) -> dict[str, str]:
    """Return what `spec.jobs` says, as far as it sets the template's grace period or reaches its gate."""
    pod = (record.spec_raw.get("template") or {}).get("spec") or {}
    gate = record.spec_raw.get("gate")
    may_reach_gate = gate is not None and gate.get("inbound") is not False
    shapes_template = may_reach_gate or pod.get(GRACE_FIELD) is None
    seconds = (stated_job_seconds(record) or 0) if shapes_template else 0
    has_jobs = may_reach_gate and record.spec_raw.get("jobs") is not None
    return {JOB_SECONDS: str(seconds), HAS_JOBS: str(int(has_jobs))}


def written_jobs(annotations: Body) -> tuple[tuple[str, str], ...]:
    """Return those of a Deployment's annotations that `job_annotations` has made."""
    return tuple((key, annotations[key]) for key in (JOB_SECONDS, HAS_JOBS) if key in annotations)


def has_new_jobs(record: AgentDeploymentRecord, written: tuple[tuple[str, str], ...]) -> bool:
    """Return whether the user has changed `spec.jobs` since a Deployment got these `written_jobs`.

    The template hash cannot cover the field, because the stored hashes of services with jobs would no longer match, and
    an upgrade would restart them. A Deployment without an annotation gets it with the next change of its template.
    """
    return record.spec is not None and not job_annotations(record).items() >= set(written)


def release_hash(record: AgentDeploymentRecord) -> str:
    """Return a hash of `spec.template` alone. An edit of the gate during an incident is no release."""
    return fingerprint(record.spec_raw.get("template"))


def workers_env(record: AgentDeploymentRecord, workers: int | None) -> dict[str, str] | None:
    """Return the entry of `env` for `tuning.workers.variable`, if that is set."""
    name = ((record.spec_raw.get("tuning") or {}).get("workers") or {}).get("variable")
    return {"name": name, "value": str(workers)} if name and workers else None


def version(annotations: Body, pod_spec: Body, workers: str | None) -> str:
    """Return a hash of a live template that neither a restart for new settings nor a new gate image changes.

    Args:
        annotations: Those of the template.
        pod_spec: Its `spec`.
        workers: The worker count that the operator has written into the first variable of a container, if any.
    """
    of_user = {key: value for key, value in annotations.items() if key not in _RESTART_ANNOTATIONS}
    return former_version(of_user, pod_spec, workers)


def former_version(annotations: Body, pod_spec: Body, workers: str | None) -> str:
    """Return the version that 0.4.0 stored. It includes the annotations that restart an adopted Deployment."""

    def untuned(container: Body) -> Body:
        env = container.get("env")
        return {**container, "env": env[1:]} if workers and env and env[0].get("value") == workers else container

    spec = {**pod_spec, "initContainers": None, "containers": list(map(untuned, pod_spec.get("containers") or ()))}
    return fingerprint([{**annotations, SETTINGS_GENERATION: None}, spec])
