"""WrongFramework names the expected metrics and those that the pods export."""

from __future__ import annotations

from agentscaler.core.model.observation import Health, SignalName
from tests.support.controller.stage import RATES, Stage


def remove_framework_metrics(stage: Stage) -> None:
    """Make the scrapes succeed without any metric of the framework."""
    for name in (SignalName.IN_FLIGHT, SignalName.QUEUE_DEPTH, SignalName.SERVICE_TIME, *RATES):
        stage.agents.values[name] = Health.EMPTY


async def test_wrong_framework_is_reported_with_the_likely_one(stage: Stage) -> None:
    remove_framework_metrics(stage)
    stage.agents.names = frozenset({"execute_latency_seconds_count", "execute_success_total", "some_other_total"})
    stage.apply(framework="agentflow")
    await stage.until(lambda: stage.condition("MetricsAvailable").get("reason") == "WrongFramework", "the condition")
    message = stage.condition("MetricsAvailable")["message"]
    assert stage.condition("MetricsAvailable")["status"] == "False"
    assert "none exports a metric of the framework agentflow (agent_requests_total, " in message
    assert "They export execute_latency_seconds_count, execute_success_total, some_other_total" in message
    assert "Set spec.framework: aiecs" in message
    queries = stage.agents.names_asked
    await stage.tick(6)
    assert stage.agents.names_asked == queries == 1, "the query is not repeated on every pass"
    stage.apply(framework="aiecs")
    stage.agents.values |= {SignalName.IN_FLIGHT: 1.0} | dict.fromkeys(RATES, 1.0)
    await stage.until(lambda: stage.condition("MetricsAvailable")["status"] == "True", "the metrics")


async def test_pods_without_agent_metrics_point_to_the_scrape_configuration(stage: Stage) -> None:
    remove_framework_metrics(stage)
    stage.apply(framework="aiecs")
    await stage.until(lambda: stage.condition("MetricsAvailable").get("reason") == "WrongFramework", "the condition")
    message = stage.condition("MetricsAvailable")["message"]
    assert "execute_latency_seconds" in message
    assert "Check the port and the path that Prometheus scrapes" in message


async def test_pods_without_traffic_are_not_a_wrong_framework(stage: Stage) -> None:
    for name in (SignalName.SERVICE_TIME, *RATES):
        stage.agents.values[name] = Health.EMPTY
    stage.apply(framework="aiecs")
    await stage.until(lambda: stage.status().get("readyReplicas") == 1, "a ready pod")
    await stage.tick(20)
    assert stage.agents.names_asked == 0
    assert stage.condition("MetricsAvailable").get("reason") != "WrongFramework"


async def test_a_new_service_is_ready_before_its_first_run_and_keeps_its_pods(stage: Stage) -> None:
    remove_framework_metrics(stage)
    stage.apply(framework="opentelemetry", tuning={"replicas": {"min": 3}})
    await stage.until(lambda: stage.status().get("readyReplicas") == 3, "three pods")
    stage.apply(framework="opentelemetry", tuning={"replicas": {"min": 1}})
    await stage.tick(100)
    assert stage.condition("Ready")["status"] == "True"
    assert stage.condition("MetricsAvailable")["reason"] == "NoRunsYet"
    assert stage.status()["replicas"] == 3
