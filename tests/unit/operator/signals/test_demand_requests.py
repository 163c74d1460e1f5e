"""What the demand templates learn from an object's spec."""

import pytest

from agentscaler.signals.client.servers import Server
from agentscaler.signals.query import external
from tests.support.api.corpus import owned
from tests.support.api.leaf_checks import tracked

NIGHT = {"start": "22:00", "end": "06:00", "min": 0}


def request(target=1, **replicas):
    demand = {"template": "kafka-lag", "parameters": {"group": "g", "topic": "t"}, "targetPerReplica": target}
    return tracked(owned(tuning={"replicas": {"externalDemand": demand, **replicas}})).request


@pytest.mark.parametrize(
    ("replicas", "can_idle"),
    [({}, False), ({"min": 0}, True), ({"schedules": [NIGHT]}, True), ({"schedules": [{**NIGHT, "max": 0}]}, False)],
)
def test_the_doubts_about_waking_apply_whenever_a_service_can_wait_without_pods(replicas, can_idle):
    assert request(**replicas).has_min_zero is can_idle


@pytest.mark.parametrize(("target", "text"), [("0.6666666", ", 0.6666666)"), ("0.0000001", ", 1e-07)")])
def test_the_limit_of_a_partition_is_not_rounded(target, text):
    assert text in external.expression(Server("main", "http://prometheus"), request(target))
