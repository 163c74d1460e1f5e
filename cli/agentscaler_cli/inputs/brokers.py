"""Checks whether a broker's exporter reports the queue of an `externalDemand`, and says how to make it do so."""

from __future__ import annotations

import shlex
from typing import Final
from urllib.parse import quote

from agentscaler.catalog.demand import BUILT_IN
from agentscaler.signals.survey import Survey
from agentscaler_cli.adopt.draft import Body
from agentscaler_cli.terminal.notes import Note

_CELERY_PRIORITIES: Final = ("\x06\x163", "\x06\x166", "\x06\x169")
"""With its default settings, Celery keeps these further lists for each queue."""
_BULLMQ_KEYS: Final = ("wait", "prioritized", "delayed", "active")
_ELSEWHERE: Final = "If it runs in another namespace, set parameters.exporterNamespace."


def missing_export(demand: Body, survey: Survey) -> tuple[Note, ...]:
    """Return what to change if the namespace does not export the queue. Only Redis, RabbitMQ and n8n are checked."""
    template = demand["template"]
    parameters = {**BUILT_IN[template].defaults, **demand.get("parameters", {})}
    if keys := _redis_keys(template, parameters):
        database = parameters["db"]
        if all((database, key) in survey.redis_keys for key in keys):
            return ()
        if template == "celery-waiting":
            keys += [parameters["queue"] + each for each in _CELERY_PRIORITIES]
        listed = ",".join(f"db{database}={quote(key, safe=':{}')}" for key in keys)
        problem = "No redis_exporter in this namespace reports the queue's keys."
        remedy = f"Run one with this flag, and have Prometheus scrape it. {_ELSEWHERE}"
        return (Note(f"{problem} {remedy}", shlex.quote(f"--check-single-keys={listed}")),)
    if template == "rabbitmq-waiting" and (parameters["vhost"], parameters["queue"]) not in survey.rabbitmq_queues:
        problem = "No RabbitMQ in this namespace reports the queue."
        remedy = f"Enable its plugin rabbitmq_prometheus, and have Prometheus scrape this path. {_ELSEWHERE}"
        return (Note(f"{problem} {remedy}", "/metrics/detailed?family=queue_coarse_metrics"),)
    if template == "n8n-waiting" and not survey.has_n8n_queue:
        problem = "No n8n in this namespace reports its queue."
        remedy = "Give the main instance these variables, and have Prometheus scrape it."
        return (Note(f"{problem} {remedy}", 'N8N_METRICS: "true"\nN8N_METRICS_INCLUDE_QUEUE_METRICS: "true"'),)
    return ()


def _redis_keys(template: str, parameters: Body) -> list[str]:
    """Return the keys without which the templates have no value."""
    match template:
        case "redis-list":
            return [parameters["key"]]
        case "celery-waiting":
            return [parameters["queue"], "unacked"]
        case "rq-waiting":
            return [f"rq:{each}:{parameters['queue']}" for each in ("queue", "wip")]
        case "bullmq-waiting":
            return [f"{parameters['keyPrefix']}:{parameters['queue']}:{each}" for each in _BULLMQ_KEYS]
    return []
