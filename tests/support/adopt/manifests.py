"""Autoscalers as users write them, for the tests of `agentscaler adopt`."""

from typing import Any

Body = dict[str, Any]

TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
BEHAVIOR = {
    "scaleUp": {"selectPolicy": "Max", "policies": [{"type": "Pods", "value": 2, "periodSeconds": 60}]},
    "scaleDown": {"stabilizationWindowSeconds": 0},
}
CPU = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}}}


def hpa(version: str = "v2", **spec: Any) -> Body:
    body = {"scaleTargetRef": TARGET, "minReplicas": 2, "maxReplicas": 9, **spec}
    metadata = {"name": "web-hpa"}
    return {
        "apiVersion": f"autoscaling/{version}",
        "kind": "HorizontalPodAutoscaler",
        "metadata": metadata,
        "spec": body,
    }


def scaled_object(*triggers: Body, **spec: Any) -> Body:
    body = {"scaleTargetRef": {"name": "web"}, "triggers": list(triggers), **spec}
    return {"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "metadata": {"name": "web-so"}, "spec": body}


def trigger(kind: str, **metadata: Any) -> Body:
    return {"type": kind, "metadata": metadata}


def cron(start: str, end: str, replicas: str = "4", zone: str = "Europe/Berlin") -> Body:
    return trigger("cron", start=start, end=end, desiredReplicas=replicas, timezone=zone)


def demand(waiting: str, running: str | None, target: int | str, **parameters: str) -> Body:
    templates = {"template": waiting, **({"runningTemplate": running} if running else {})}
    return {**templates, "parameters": parameters, "targetPerReplica": target}


REDIS = trigger("redis", address="redis:6379", listName="jobs", listLength="10", databaseIndex="2")
QUEUES = [
    (REDIS, demand("redis-list", None, 10, key="jobs", db="2")),
    (
        trigger("redis-sentinel-streams", stream="runs", consumerGroup="agents", lagCount=7),
        demand("redis-stream-waiting", "redis-stream-running", 7, stream="runs", group="agents"),
    ),
    (
        trigger("rabbitmq", host="amqp://u:hunter2@mq:5672/a%2Fb", queueName="no", mode="QueueLength", value="0.5"),
        demand("rabbitmq-waiting", "rabbitmq-running", "0.5", queue="no", vhost="a/b"),
    ),
    (
        trigger("aws-sqs-queue", queueURL="https://sqs.eu-west-1.amazonaws.com/1/runs.fifo", awsRegion="eu-west-1"),
        demand("sqs-waiting", "sqs-running", 5, queue="runs.fifo"),
    ),
    (
        trigger("aws-sqs-queue", queueURL="runs", scaleOnInFlight="true"),
        demand("sqs-waiting", "sqs-running", 5, queue="runs"),
    ),
    (trigger("redis", listName="bull:jobs:wait"), demand("bullmq-waiting", "bullmq-running", 5, queue="jobs")),
    (
        trigger("redis", listName="{bull}:jobs:wait"),
        demand("bullmq-waiting", "bullmq-running", 5, queue="jobs", keyPrefix="{bull}"),
    ),
    (trigger("kafka", consumerGroup="g", topic="1e3"), demand("kafka-lag", None, 10, group="g", topic="1e3")),
    (
        trigger("temporal", taskQueue="agent-runs:v/2", namespace="a.b", targetQueueSize="3"),
        demand("temporal-backlog", None, 3, taskQueue="agent_runs_v_2", temporalNamespace="a_b"),
    ),
]
"""Queue triggers, each with the externalDemand that it means."""
