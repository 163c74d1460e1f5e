"""Chooses the demand templates of a queue worker. It never guesses a field that lets busy pods go.

Those are `spec.jobs`, and a `runningTemplate` that may not show the worker's jobs.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from agentscaler.frameworks import n8n
from agentscaler_cli.adopt.draft import Body
from agentscaler_cli.adopt.queues import bullmq_demand, external_demand, rq_demand
from agentscaler_cli.inputs.advice import DEMAND, Advice, as_patch, found, no_input
from agentscaler_cli.inputs.brokers import missing_export
from agentscaler_cli.inputs.celery import CeleryWorker, celery_worker
from agentscaler_cli.inputs.rq import RqWorker, rq_worker
from agentscaler_cli.inputs.subject import Subject, option
from agentscaler_cli.terminal.notes import Note

_DEFAULT_QUEUE: Final = "celery"
_N8N_LIMIT: Final = "N8N_CONCURRENCY_PRODUCTION_LIMIT"
_MAX_LISTED: Final = 5
_ONE_JOB: Final = "targetPerReplica is 1. Set it to the number of jobs that a pod runs at a time."
_ACKS_LATE: Final = (
    "The operator removes no pods until it sees the running tasks. If the app sets task_acks_late=True and "
    "worker_prefetch_multiplier=1, add this field. Without the first setting, it would take busy pods for idle ones."
)
_REDELIVERY: Final = {
    "celery-running": (
        "With task_acks_late, a task of over an hour runs twice, unless the app also sets "
        'broker_transport_options={"visibility_timeout": N}, with N above the seconds of its longest task. '
        "Without task_acks_late, set worker_disable_prefetch=True. Otherwise full pods reserve tasks, which then wait "
        "unseen."
    ),
    "rabbitmq-running": (
        "With task_acks_late, a task of over 30 minutes runs twice, unless RabbitMQ's consumer_timeout is above the "
        "longest task."
    ),
    "sqs-running": "With task_acks_late, a task runs twice if it outlasts the visibility timeout of the queue.",
}
"""A broker delivers a task again if it is not acknowledged in time. The key is the template of the running tasks."""
_FIRST_DATABASE: Final = Note("The container does not show its broker, so this assumes database 0 of Redis.")
_OTHER_RQ_QUEUES: Final = Note(
    "The operator removes no pods, because it would not see the running jobs of the worker's other queues. If a worker "
    "finishes its jobs within its grace period, set spec.jobs.finishOnSigterm and spec.jobs.maxDurationSeconds."
)
_RUNNING: Final = "runningTemplate"
_BUSY_PODS: Final = Note(
    "The operator removes pods only while no job is running. If a worker finishes its jobs on SIGTERM within its grace "
    "period, set spec.jobs.finishOnSigterm and spec.jobs.maxDurationSeconds, so that busy pods can leave too."
)


def of_trigger(subject: Subject) -> Advice | None:
    """Return the queue on which KEDA scales."""
    demand = subject.draft.replicas.get("externalDemand")
    if demand is None:
        return None
    worker = celery_worker(subject)
    if worker and demand["template"] == "redis-list":
        # The list alone shows neither the running tasks nor those with a priority.
        key = demand["parameters"]["key"]
        celery = _celery_on_redis(key, demand["parameters"].get("db", ""), str(demand["targetPerReplica"]))
        return _celery_advice(subject, worker, celery, f"the Celery queue {key}, on which KEDA scales.")
    seen = "the queue on which KEDA scales."
    if worker and demand.get(_RUNNING) in _REDELIVERY:
        return _celery_advice(subject, worker, demand, seen)
    if demand["template"] == "rq-waiting" and (rq := rq_worker(subject)):
        return _rq_advice(subject, rq, demand, seen)
    return _advice(subject, demand, seen)


def of_worker(subject: Subject) -> Advice | None:
    """Return the queue of a worker whose autoscaler names none."""
    if worker := celery_worker(subject):
        return _celery(subject, worker)
    if rq := rq_worker(subject):
        return _rq(subject, rq)
    if not subject.worker_sign:
        return None
    if "worker" in subject.words and "n8n" in " ".join([subject.agent["image"], *subject.words]):
        assert n8n.PRESET.queue is not None
        # The variable overrides the option, unless it is -1.
        stated = (subject.variables.get(_N8N_LIMIT, ""), option(subject.words, "--concurrency", "--concurrency"))
        jobs = next(filter(str.isdecimal, stated), "")
        demand = external_demand("n8n-waiting", "n8n-running", jobs or str(n8n.PRESET.queue.jobs_per_pod))
        checks = [] if jobs else [Note("targetPerReplica is n8n's default. Set it to the worker's --concurrency.")]
        return _advice(subject, demand, "the queue of n8n, because the container runs an n8n worker.", *checks)
    return None


def without_queue(subject: Subject) -> Advice:
    """Say what a worker needs whose queue is unknown."""
    problem = f"The container {subject.worker_sign}, so it seems to take jobs from a queue."
    exported = _exported_queues(subject)
    if not exported:
        remedy = "Export the number of its waiting jobs, and set tuning.replicas.externalDemand."
        pages = (
            "See docs/how-to/scale-on-a-queue.md, and docs/how-to/frameworks/stacks.md for workers without a broker."
        )
        return Advice((no_input(f"{problem} {remedy} {pages}"),))
    names = sorted(exported)[:_MAX_LISTED]
    remedy = f"The namespace exports {', '.join(names)}. Name the worker's own queue like this. {_ONE_JOB}"
    return Advice((no_input(f"{problem} {remedy}", as_patch({DEMAND: exported[names[0]]})),))


def _advice(subject: Subject, demand: Body, seen: str, *checks: Note) -> Advice:
    scale_in = (_BUSY_PODS,) if _RUNNING in demand else ()
    return Advice((found(seen), *missing_export(demand, subject.survey), *checks), {DEMAND: demand}, scale_in=scale_in)


def _only_waiting(advice: Advice, scale_in: Note) -> Advice:
    """Remove the template of the running jobs, which would not show all of them."""
    waiting = {name: value for name, value in advice.fields[DEMAND].items() if name != _RUNNING}
    return replace(advice, fields={DEMAND: waiting}, scale_in=(scale_in,))


def _celery_advice(subject: Subject, worker: CeleryWorker, demand: Body, seen: str, *checks: Note) -> Advice:
    advice = _advice(subject, demand, seen, *checks)
    if worker.acks_late:
        return advice
    running = demand[_RUNNING]
    return _only_waiting(
        advice, Note(f"{_ACKS_LATE} {_REDELIVERY[running]}", as_patch({f"{DEMAND}.{_RUNNING}": running}))
    )


def _rq_advice(subject: Subject, worker: RqWorker, demand: Body, seen: str, *checks: Note) -> Advice:
    advice = _advice(subject, demand, seen, *checks)
    has_no_other_queue = worker.queues == (demand["parameters"]["queue"],)
    return advice if has_no_other_queue else _only_waiting(advice, _OTHER_RQ_QUEUES)


def _rq(subject: Subject, worker: RqWorker) -> Advice | None:
    if not worker.queues:
        return None
    queue, *others = worker.queues
    databases = sorted(database for database, key in subject.survey.redis_keys if key == f"rq:queue:{queue}")
    database = worker.database or next(iter(databases), "")
    demand = external_demand("rq-waiting", "rq-running", str(worker.concurrency), queue=queue, db=database)
    seen = f"the queue {queue}, because the container runs an RQ worker.{_other_queues(others)}"
    return _rq_advice(subject, worker, demand, seen, *(() if database else (_FIRST_DATABASE,)))


def _other_queues(names: Sequence[str]) -> str:
    if not names:
        return ""
    return f" Tasks that wait in {', '.join(names)} add no pods, unless a demand template of yours adds them up."


def _celery(subject: Subject, worker: CeleryWorker) -> Advice | None:
    queue = worker.queues[0] if worker.queues else _DEFAULT_QUEUE
    target = str(worker.concurrency or 1)
    # A URL in a Secret is unknown. The exporter that reports the queue then shows where it is.
    vhosts = sorted(vhost for vhost, name in subject.survey.rabbitmq_queues if name == queue)
    databases = sorted(database for database, key in subject.survey.redis_keys if key == queue)
    checks = [] if worker.concurrency else [Note(_ONE_JOB)]
    if "amqp" in worker.scheme or (not worker.scheme and vhosts):
        vhost = worker.path if worker.scheme else vhosts[0]
        demand = external_demand("rabbitmq-waiting", "rabbitmq-running", target, queue=queue, vhost=vhost)
    elif worker.scheme in {"redis", "rediss", "sentinel"}:
        demand = _celery_on_redis(queue, worker.path, target)
    elif not worker.scheme:
        demand = _celery_on_redis(queue, databases[0] if databases else "", target)
        if not databases:
            checks.insert(0, _FIRST_DATABASE)
    else:
        return None
    if not (worker.queues or worker.may_use_default):  # A wrong queue looks empty, so the pods would leave.
        problem = "The container runs a Celery worker, but does not show its queue."
        remedy = f"Add these fields, with that queue in place of {queue}, here and in the exporter's settings."
        advice = _celery_advice(subject, worker, demand, "", *checks)
        _, *notes = advice.notes
        return Advice((no_input(f"{problem} {remedy}", as_patch(advice.fields)), *notes, *advice.scale_in))
    seen = f"the queue {queue}, because the container runs a Celery worker."
    if not worker.queues:
        seen += " It names no queue, so this is Celery's default. Change parameters.queue if the app uses another."
    seen += _other_queues(worker.queues[1:])
    return _celery_advice(subject, worker, demand, seen, *checks)


def _celery_on_redis(queue: str, database: str, target: str) -> Body:
    return external_demand("celery-waiting", "celery-running", target, queue=queue, db=database)


def _exported_queues(subject: Subject) -> dict[str, Body]:
    """Return the `externalDemand` of each queue that also shows its running jobs, by a description of the queue."""
    queues: dict[str, Body] = {}
    for database, key in subject.survey.redis_keys:
        if demand := bullmq_demand(key, database, "1"):
            queues[f"the BullMQ queue {demand['parameters']['queue']} in database {database}"] = demand
        elif demand := rq_demand(key, database, "1"):
            queues[f"the RQ queue {demand['parameters']['queue']} in database {database}"] = demand
    for vhost, name in subject.survey.rabbitmq_queues:
        demand = external_demand("rabbitmq-waiting", "rabbitmq-running", "1", queue=name, vhost=vhost)
        queues[f"the RabbitMQ queue {name} in vhost {vhost}"] = demand
    return queues
