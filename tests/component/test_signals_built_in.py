"""The built-in demand templates on a real Prometheus, with series as each exporter names and labels them."""

from __future__ import annotations

import asyncio
from typing import Any

from agentscaler.api.conditions import Reason
from agentscaler.catalog.demand import BUILT_IN
from agentscaler.core.model.observation import Health, SignalName
from harness.prometheus import Prometheus
from tests.component.signals_stage import NOW, Stage, collector, request

EMPTY = Health.EMPTY
CASES: list[tuple[str, str, dict[str, str], float | Health]] = [
    ("agents", "redis-list", {"key": "jobs"}, 12),
    ("agents", "redis-list", {"key": "jobs", "db": "1"}, 5),
    ("agents", "redis-list", {"key": "jobs", "job": "replica"}, 11),
    ("agents", "redis-list", {"key": "drained"}, 0),
    ("no-exporter", "redis-list", {"key": "jobs"}, EMPTY),
    ("redis-down", "redis-list", {"key": "jobs"}, EMPTY),
    ("one-exporter-down", "redis-list", {"key": "jobs"}, EMPTY),
    ("one-exporter-down", "redis-list", {"key": "jobs", "job": "cache"}, 0),
    ("agents", "celery-waiting", {}, 9),
    ("agents", "celery-waiting", {"queue": "drained"}, 0),
    ("redis-down", "celery-waiting", {}, EMPTY),
    ("agents", "celery-running", {}, 3),
    ("redis-down", "celery-running", {}, EMPTY),
    ("agents", "redis-stream-waiting", {"stream": "s", "group": "g"}, 8),
    ("agents", "redis-stream-running", {"stream": "s", "group": "g"}, 2),
    ("agents", "redis-stream-waiting", {"stream": "s", "group": "other"}, EMPTY),
    ("agents", "rabbitmq-waiting", {"queue": "q"}, 30),
    ("agents", "rabbitmq-running", {"queue": "q"}, 4),
    ("agents", "rabbitmq-waiting", {"queue": "q", "vhost": "detailed"}, 31),
    ("agents", "rabbitmq-running", {"queue": "q", "vhost": "detailed"}, 5),
    ("agents", "rabbitmq-waiting", {"queue": "other"}, EMPTY),
    ("team", "rabbitmq-waiting", {"queue": "q"}, EMPTY),
    ("team", "rabbitmq-waiting", {"queue": "q", "exporterNamespace": "agents"}, 30),
    ("agents", "rabbitmq-waiting", {"queue": "q", "exporterNamespace": "secret"}, Health.ERROR),
    ("agents", "sqs-waiting", {"queue": "yace"}, 40),
    ("agents", "sqs-running", {"queue": "yace"}, 6),
    ("agents", "sqs-waiting", {"queue": "cloudwatch"}, 41),
    ("agents", "sqs-waiting", {"queue": "inactive"}, EMPTY),
    ("agents", "kafka-lag", {"group": "g", "topic": "t"}, 7 + 0 + 15),
    ("agents", "kafka-lag", {"group": "new", "topic": "t"}, EMPTY),
    ("agents", "n8n-waiting", {}, 14),
    ("agents", "n8n-running", {}, 10),
    ("no-exporter", "n8n-waiting", {}, EMPTY),
    ("agents", "temporal-backlog", {"taskQueue": "agent_jobs"}, 1 + 4 + 2),
    ("agents", "temporal-backlog", {"taskQueue": "agent_jobs", "temporalNamespace": "other"}, EMPTY),
]


def brokers() -> str:
    stage = Stage()

    def gauge(name: str, value: float, last: float = 0.0, **labels: str) -> None:
        target = {"namespace": "agents", "job": "broker", "instance": "a", "cluster": "here"}
        stage.gauge(name, value, target | labels, last=last, first=last + 30)

    for job, jobs in (("broker", 12), ("replica", 11)):
        gauge("redis_up", 1, job=job)
        gauge("redis_key_size", jobs, job=job, db="db0", key="jobs")
    gauge("redis_key_size", 5, db="db1", key="jobs")
    gauge("redis_key_size", 999, db="db0", key="jobs", cluster="elsewhere")
    for key, size in (("celery", 7), ("celery\x06\x163", 2), ("celery-other", 50), ("unacked", 3)):
        gauge("redis_key_size", size, db="db0", key=key)
    gauge("up", 0, job="unrelated")
    gauge("redis_up", 0, namespace="redis-down")
    gauge("redis_up", 1, namespace="one-exporter-down", job="cache")
    gauge("redis_up", 1, last=600, namespace="one-exporter-down")
    gauge("up", 0, namespace="one-exporter-down")
    gauge("redis_stream_group_lag", 8, db="db0", stream="s", group="g")
    gauge("redis_stream_group_messages_pending", 2, db="db0", stream="s", group="g")
    gauge("rabbitmq_queue_messages_ready", 30, vhost="/", queue="q")
    gauge("rabbitmq_queue_messages_ready", 999, vhost="/", queue="q", namespace="secret")
    gauge("rabbitmq_queue_messages_unacked", 4, vhost="/", queue="q")
    gauge("rabbitmq_detailed_queue_messages_ready", 31, vhost="detailed", queue="q")
    gauge("rabbitmq_detailed_queue_messages_unacked", 5, vhost="detailed", queue="q")
    gauge("aws_sqs_approximate_number_of_messages_visible_maximum", 40, dimension_QueueName="yace")
    gauge("aws_sqs_approximate_number_of_messages_visible_average", 20, dimension_QueueName="yace")
    gauge("aws_sqs_approximate_number_of_messages_not_visible_maximum", 6, dimension_QueueName="yace")
    gauge("aws_sqs_approximate_number_of_messages_visible_average", 41, queue_name="cloudwatch")
    for partition, lag in (("0", 7), ("1", 0), ("2", -1)):
        gauge("kafka_consumergroup_lag", lag, consumergroup="g", topic="t", partition=partition)
        gauge("kafka_topic_partition_current_offset", 115, topic="t", partition=partition)
        gauge("kafka_topic_partition_oldest_offset", 100, topic="t", partition=partition)
    for main in "ab":
        gauge("n8n_scaling_mode_queue_jobs_waiting", 14, instance=main)
        gauge("n8n_scaling_mode_queue_jobs_active", 10, instance=main)
        for partition, kind, count in (("0", "Activity", 1), ("3", "Activity", 4), ("0", "Workflow", 2)):
            queue = {"exported_namespace": "default", "taskqueue": "agent_jobs"}
            gauge("approximate_backlog_count", count, instance=main, partition=partition, task_type=kind, **queue)
    return stage.text


async def test_built_in_templates_read_their_exporters(prometheus: Prometheus) -> None:
    assert {template for _, template, _, _ in CASES} == set(BUILT_IN)
    await asyncio.to_thread(prometheus.backfill, brokers())
    found: list[Any] = []
    for number, (namespace, template, parameters, _) in enumerate(CASES):
        signals = collector(prometheus.url, exporter_namespaces=("agents",), matchers=(("cluster", "here"),))
        asked = request(
            f"w{number}",
            namespace,
            preset="celery",
            external_template=template,
            external_parameters=tuple(parameters.items()),
        )
        demand = (await signals.collect([asked], NOW))[asked.uid].signal(SignalName.EXTERNAL_DEMAND)
        await signals.close()
        found.append(
            (namespace, template, parameters, demand.value if demand.health is Health.FRESH else demand.health)
        )
    assert found == CASES


async def test_waiting_and_running_jobs_are_separate_signals(prometheus: Prometheus) -> None:
    await asyncio.to_thread(prometheus.backfill, brokers())
    signals = collector(prometheus.url)
    both = request("both", external_template="celery-waiting", running_template="celery-running")
    half = request(
        "half",
        external_template="celery-waiting",
        running_template="sqs-running",
        external_parameters=(("queue", "celery"),),
    )
    seen = await signals.collect([both, half], NOW)
    await signals.close()
    names = (SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING)
    assert [seen[both.uid].value(name) for name in names] == [9, 3]
    assert [seen[half.uid].value(name) for name in names] == [9, None]
    reason, message = seen[half.uid].problems[0]
    assert reason == Reason.SIGNALS_EMPTY
    assert "externalDemand.runningTemplate returned no usable value" in message
