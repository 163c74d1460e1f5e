"""Demand templates on a real Prometheus: one query returns a separate value for each object."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace

import pytest
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.collector import Collector
from agentscaler.signals.quarantine import PIECES
from agentscaler.signals.query.plan import MAX_QUERIES
from agentscaler.signals.query.request import SignalRequest
from harness.prometheus import Prometheus
from tests.support.signals.proxies import Form, in_front_of
from tests.support.signals.stage import NOW, StagedSeries, collector, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

TEMPLATES = (
    ("queue", 'sum(rabbitmq_queue_messages{namespace="${namespace}", queue="${queue}"})  # of RabbitMQ'),
    ("prefix", 'rabbitmq_queue_messages{namespace="${namespace}", queue=~"${prefix}.*"}'),
    ("broken", "sum(rabbitmq_queue_messages"),
    ("negative", "vector(-1)"),
)


async def broker(prometheus: Prometheus) -> Collector:
    stage = StagedSeries()
    stage.agent("reader-5d9c7b-bcdfg")
    for namespace, queue, messages in (
        ("agents", "in", 120),
        ("agents", "in-late", 7),
        ("agents", 'odd"} or vector(9) #', 3),
        ("secret", "in", 9000),
    ):
        label = queue.replace("\\", "\\\\").replace('"', '\\"')
        stage.gauge("rabbitmq_queue_messages", messages, {"namespace": namespace, "queue": label})
    await asyncio.to_thread(prometheus.backfill, stage.text)
    return collector(prometheus.url, demand_templates=TEMPLATES)


def backlog(seen: Mapping[str, Observation], workload: str) -> Signal:
    return seen[f"agents/{workload}"].signal(SignalName.EXTERNAL_DEMAND)


async def test_each_object_gets_the_value_for_its_parameters(prometheus: Prometheus) -> None:
    signals = await broker(prometheus)

    def request_for(workload: str, template: str, **parameters: str) -> SignalRequest:
        return request(workload, external_template=template, external_parameters=tuple(parameters.items()))

    seen = await signals.collect(
        [
            request_for("reader", "queue", queue="in"),
            request_for("late", "queue", queue="in-late"),
            request_for("odd", "queue", queue='odd"} or vector(9) #'),
            request_for("all", "prefix", prefix="in"),
            request_for("literal", "prefix", prefix=".*"),
            request_for("nothing", "queue", queue="other"),
            request("without"),
        ],
        NOW,
    )
    await signals.close()
    values = {name: backlog(seen, name).value for name in ("reader", "late", "odd", "all")}
    assert values == {"reader": 120, "late": 7, "odd": 3, "all": 127}
    assert {backlog(seen, name).health for name in values} == {Health.FRESH}
    for name in ("literal", "nothing"):
        assert backlog(seen, name).health is Health.EMPTY
        assert Reason.SIGNALS_EMPTY in dict(seen[f"agents/{name}"].problems)
    assert SignalName.EXTERNAL_DEMAND not in seen["agents/without"].signals
    assert seen["agents/reader"].problems == ()


async def test_failing_template_affects_only_its_own_objects(prometheus: Prometheus) -> None:
    signals = await broker(prometheus)
    seen = await signals.collect(
        [
            request("reader", external_template="queue", external_parameters=(("queue", "in"),)),
            request("broken", external_template="broken"),
            request("negative", external_template="negative"),
            request("unknown", external_template="kafka"),
            request("short", external_template="queue"),
        ],
        NOW,
    )
    await signals.close()
    assert backlog(seen, "reader").value == 120
    assert seen["agents/reader"].value(SignalName.IN_FLIGHT) is not None
    healths = {name: backlog(seen, name).health for name in ("broken", "negative", "unknown", "short")}
    assert healths == {
        "broken": Health.ERROR,
        "negative": Health.INVALID,
        "unknown": Health.ERROR,
        "short": Health.ERROR,
    }
    problems = dict(seen["agents/unknown"].problems)
    assert "use one of: broken, negative, prefix, queue" in problems[Reason.QUERY_REFUSED]
    assert "requires the parameter queue" in dict(seen["agents/short"].problems)[Reason.QUERY_REFUSED]
    assert Reason.QUERY_REFUSED in dict(seen["agents/broken"].problems)


@pytest.mark.parametrize("bad", [1, 60])
async def test_refused_parameter_affects_only_its_own_object(prometheus: Prometheus, bad: int) -> None:
    def reading(namespace: str, workload: str, queue: str) -> SignalRequest:
        made = request(workload, external_template="queue", external_parameters=(("queue", queue),))
        return replace(made, uid=f"{namespace}/{workload}", namespace=namespace)

    signals = await broker(prometheus)
    good = [reading("agents", f"w{n}", "in") for n in range(5)] + [reading("secret", "w", "in")]
    refused = [reading("agents" if bad == 1 else "other", f"w{n}x", "auftr\ufffdge") for n in range(bad)]
    counts = []
    for seconds in (0, 1):
        seen = await signals.collect([*refused, *good], NOW + seconds)
        counts += signals.last_tick_queries.values()
        assert [seen[each.uid].value(SignalName.EXTERNAL_DEMAND) for each in good] == [120] * 5 + [9000]
        for each in refused:
            assert "externalDemand.parameters" in dict(seen[each.uid].problems)[Reason.QUERY_REFUSED]
    assert max(counts) <= MAX_QUERIES + 2 * PIECES
    assert bad > 1 or counts[1] < counts[0] - 3, "the search is not repeated"
    await signals.close()


async def test_refusal_of_one_namespace_is_not_reused_for_another(prometheus: Prometheus) -> None:
    signals = await broker(prometheus)
    parameters = (("exporterNamespace", "agents"), ("key", "jobs"))
    own = request("reader", external_template="redis-list", external_parameters=parameters)
    seen = await signals.collect([replace(own, uid="other/reader", namespace="other"), own], NOW)
    await signals.close()
    assert "not shared" in dict(seen["other/reader"].problems)[Reason.QUERY_REFUSED]
    assert Reason.QUERY_REFUSED not in dict(seen[own.uid].problems)


@pytest.mark.full  # the older Prometheus needs seconds of CPU time for these queries
async def test_thousand_backlogs_cost_one_additional_query(prometheus: Prometheus) -> None:
    signals = await broker(prometheus)
    everyone = [
        request(f"w{n}", external_template="queue", external_parameters=(("queue", "in" if n else "in-late"),))
        for n in range(1000)
    ]
    await signals.collect([request("w0")], NOW)
    plain = signals.queries
    seen = await signals.collect(everyone, NOW)
    sent = signals.queries - plain
    await signals.close()
    assert sent <= min(plain + 1, MAX_QUERIES)
    assert signals.failures == 0
    assert (backlog(seen, "w0").value, backlog(seen, "w999").value) == (7, 120)


@pytest.mark.parametrize("status", [503, 500])
@pytest.mark.full
async def test_query_that_times_out_is_narrowed_down_to_its_objects(prometheus: Prometheus, status: int) -> None:
    def reading(namespace: str, workload: str, queue: str) -> SignalRequest:
        return request(workload, namespace, external_template="queue", external_parameters=(("queue", queue),))

    def overloaded(_: Mapping[str, str], form: Form) -> web.Response | None:
        error = {"status": "error", "errorType": "timeout", "error": "query timed out in expression evaluation"}
        return web.json_response(error, status=status) if "costly" in form["query"] else None

    await (await broker(prometheus)).close()
    good = [*(reading("agents", f"w{n}", "in") for n in range(14)), reading("secret", "w", "in")]
    slow = [reading("agents", name, "costly") for name in ("w0x", "w8x")]
    clock = 0.0
    async with in_front_of(prometheus.url, overloaded) as proxy:
        signals = Collector({"main": server(proxy.url, demand_templates=TEMPLATES)}, PRESETS, clock=lambda: clock)
        for number in range(7):
            clock += 15
            proxy.seen.clear()
            seen = await signals.collect([*slow, *good], NOW)
            values = [seen[each.uid].value(SignalName.EXTERNAL_DEMAND) for each in good]
            assert values == [120] * 14 + [9000]
            assert sum("costly" in form["query"] for _, form, _ in proxy.seen) <= (3 if number else 6)
        await signals.close()
    for each in slow:
        assert status == 500 or "externalDemand selects" in dict(seen[each.uid].problems)[Reason.QUERY_FAILED]
        assert seen[each.uid].value(SignalName.EXTERNAL_DEMAND) is None
