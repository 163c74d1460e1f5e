"""Reads the queues, the concurrency and the broker of a Celery worker from its container."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

from agentscaler_cli.inputs.subject import Subject, option

_QUEUES: Final = "CELERY_WORKER_QUEUES"
_URL: Final = re.compile(r"(?P<scheme>[a-z]+)://(?:.*@)?[^/?]*/?(?P<path>[^?]*).*", re.DOTALL)


@dataclass(frozen=True, slots=True)
class CeleryWorker:
    """What the container states. An empty value is unknown."""

    queues: tuple[str, ...]
    may_use_default: bool
    """Whether the manifest shows the whole command line of Celery's own program, which names the app. The image's
    entrypoint can name any queue, and a program that wraps Celery, such as Airflow, has another default."""
    concurrency: int | None
    scheme: str
    """Of the broker's URL. Nothing else of the URL is kept but its path, because it can contain a password."""
    path: str
    """The database of Redis, or the vhost of RabbitMQ."""
    acks_late: bool
    """Whether a variable turns on `task_acks_late`. Without that setting, the broker shows no running task."""


def celery_worker(subject: Subject) -> CeleryWorker | None:
    """Return the settings of the agent, or None if it is no Celery worker.

    An image with its own entrypoint shows Celery only in its variables. The service that sends the tasks has the same
    ones, and so does the scheduler.
    """
    words = subject.expanded_words
    has_command = "celery" in (each.rpartition("/")[2] for each in words)
    if has_command:
        is_worker = "worker" in words
    else:
        has_variables = any(name.startswith("CELERY_") for name in subject.variables)
        roles = [*words, *subject.variables.values(), *subject.workload["metadata"]["name"].split("-")]
        is_worker = has_variables and bool(subject.worker_sign) and "worker" in roles
    if not is_worker:
        return None
    variables = subject.variables
    # Celery reads each option that the command lacks from a variable. CELERY_QUEUES is only a habit of entrypoints.
    stated_queues = option(words, "-Q", "--queues") if has_command else variables.get("CELERY_QUEUES", "")
    queues = stated_queues or variables.get(_QUEUES, "")
    is_hidden = "$" in queues or (
        not queues and _QUEUES in variables
    )  # The value is in a Secret, or a script computes it.
    concurrency = option(words, "-c", "--concurrency") or variables.get("CELERY_WORKER_CONCURRENCY", "")
    url = _URL.fullmatch(option(words, "-b", "--broker") or subject.variables.get("CELERY_BROKER_URL", ""))
    return CeleryWorker(
        queues=tuple(each.strip() for each in queues.split(",") if each.strip() and not is_hidden),
        may_use_default=has_command
        and bool(option(words, "-A", "--app") or variables.get("CELERY_APP"))
        and not is_hidden,
        concurrency=int(concurrency) if re.fullmatch("[1-9][0-9]{0,3}", concurrency) else None,
        scheme=url["scheme"] if url else "",
        path=unquote(url["path"]) if url and "$" not in url["path"] else "",
        acks_late=any(
            name.endswith("ACKS_LATE") and value.lower() in {"true", "1"} for name, value in subject.variables.items()
        ),
    )
