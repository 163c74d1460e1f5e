"""The chart's recording rules on a real Prometheus: the same signals with and without them, and the fallback."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from aiohttp import web

from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.catalog.metrics import gauge
from agentscaler.core.model.observation import SignalName
from agentscaler.policy.resolve import resolve
from agentscaler.signals.query import rules
from agentscaler.signals.query.request import Override
from harness import tools
from harness.prometheus import Prometheus
from tests.support.chart.helm import CHART, RELEASE, Helm, of
from tests.support.signals.proxies import in_front_of
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

RULES = CHART / "files" / "signal-rules.yaml"
RECORDED_UNTIL = NOW - 120
"""The rules stop at this time, and the agents' series continue."""
DEFAULTS = {"queue_wait_target_seconds": 5.0, "latency_quantile": None}


def promtool(*args):
    finished = subprocess.run(
        [tools.ensure("promtool")["promtool"], *args], capture_output=True, text=True, check=False
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return finished.stdout


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.agent(pod_name("researcher"), rate=2.0, errors=0.1, in_flight=6)
    stage.agent(pod_name("researcher", number=1), rate=1.0, errors=0.4, in_flight=4)
    stage.agent(pod_name("idle"), rate=0.0, in_flight=0)
    stage.agent(pod_name("writer"), "other", rate=5.0)
    stage.agent(pod_name("young"), "new", rate=3.0, first=130)
    at = {"namespace": "agents", "pod": pod_name("researcher"), "job": "agents"}
    stage.gauge("busy_threads", 2, at)
    stage.counter("agent_sessions_created_total", 0.5, at)
    server = Prometheus()
    server.backfill(stage.text)
    with server:
        period = [f"--start={RECORDED_UNTIL - 75:.0f}", f"--end={RECORDED_UNTIL - 10:.0f}"]
        output = f"--output-dir={server.directory / 'data'}"
        promtool("tsdb", "create-blocks-from", "rules", f"--url={server.url}", *period, output, str(RULES))
        server.process.stop()
        server.start()
        yield server.url


def without_rules(_, form):
    form["query"] = form["query"].replace(rules.METRIC, "not_installed")


async def observed(url, requests, rule=lambda _, __: None, times=(RECORDED_UNTIL,), **fields):
    """Return the observations and the queries of the last pass."""
    async with in_front_of(url, rule) as proxy:
        signals = collector(proxy.url, **fields)
        for at in times:
            proxy.seen.clear()
            seen = await signals.collect(requests, at)
        await signals.close()
    return seen, [form["query"] for _, form, _ in proxy.seen if "vector(time())" not in form["query"]]


async def same_as_without_rules(url, requests, rule=lambda _, __: None, **options):
    """Assert that the rules change no signal, and return the queries that were sent with them."""
    expected, direct = await observed(url, requests, without_rules, **options)
    assert not any(rules.METRIC in query for query in direct)
    seen, queries = await observed(url, requests, rule, **options)
    for uid, wanted in expected.items():
        assert wanted.value(SignalName.IN_FLIGHT) is not None
        assert (seen[uid].problems, seen[uid].signals.keys()) == (wanted.problems, wanted.signals.keys())
        for name, signal in wanted.signals.items():
            got = seen[uid].signal(name)
            assert (got.health, got.detail, got.observed_at) == (signal.health, signal.detail, signal.observed_at), name
            assert got.value == pytest.approx(signal.value), name
    return queries


def reading_hits(queries):
    """Return the queries that read the agents' cache hits, which the rules record."""
    return [query for query in queries if "agent_cache_hits_total" in query]


@pytest.mark.full
def test_rules_pass_promtool():
    assert "SUCCESS: 2 rules" in promtool("check", "rules", "--lint=all", "--lint-fatal", str(RULES))


def test_chart_wraps_the_rule_file(tmp_path: Path):
    values = {"agents": {"recordingRules": {"enabled": True, "labels": {"release": "monitoring"}}}}
    made = of(Helm("helm", tmp_path).template(values), "PrometheusRule", f"{RELEASE}-signals")
    assert made["metadata"]["labels"]["release"] == "monitoring"
    assert made["spec"] == yaml.safe_load(RULES.read_text())


def test_rules_record_the_default_objectives():
    spec = AgentDeploymentSpec.model_validate({"scaleTargetRef": {"kind": "Deployment", "name": "a"}})
    policy = resolve(spec).policy
    wait, window = policy.objectives.queue_wait, policy.window_seconds
    assert rules.WANTED.queue_wait == ((wait.quantile, window),)
    assert rules.WANTED.late == ((wait.target_seconds, window),)


@pytest.mark.full
async def test_signals_are_the_same_with_rules(url):
    everyone = [request(gated=True, **DEFAULTS), request("idle", **DEFAULTS), request("writer", "other", **DEFAULTS)]
    queries = await same_as_without_rules(url, everyone)
    assert len([query for query in queries if rules.METRIC in query]) == 1
    assert not reading_hits(queries)
    assert not any('"queueWait:0.99:120","",""' in query for query in queries)


@pytest.mark.full
async def test_object_that_the_rules_miss_is_queried_directly(url):
    queries = await same_as_without_rules(url, [request(**DEFAULTS), request("young", "new", **DEFAULTS)])
    (fallback,) = reading_hits(queries)
    assert 'agent_cache_hits_total{namespace=~"new"}' in fallback


@pytest.mark.full
async def test_object_without_pods_needs_no_fallback(url):
    _, queries = await observed(url, [request(**DEFAULTS), request("stopped", **DEFAULTS)])
    assert not reading_hits(queries)


@pytest.mark.full
async def test_rules_that_stop_are_not_used(url):
    queries = await same_as_without_rules(url, [request(**DEFAULTS)], times=(RECORDED_UNTIL, NOW))
    assert any(rules.METRIC in query for query in queries), "they stopped after they were detected"
    assert reading_hits(queries)


@pytest.mark.full
async def test_failed_read_of_the_rules_falls_back(url):
    def refuse(_, form):
        return web.Response(status=500) if form["query"].startswith("max by") else None

    assert reading_hits(await same_as_without_rules(url, [request(**DEFAULTS)], refuse))


@pytest.mark.full
async def test_other_objectives_and_overrides_are_queried_directly(url):
    everyone = [
        request(overrides=(Override("cache_evictions", gauge("busy_threads")),), **DEFAULTS),
        request("writer", "other", window_seconds=300, queue_wait_quantile=0.9),
    ]
    assert not reading_hits(await same_as_without_rules(url, everyone))


@pytest.mark.full
async def test_signals_of_another_framework_are_the_same(url):
    await same_as_without_rules(url, [request(preset="agentflow", **DEFAULTS)])


@pytest.mark.full
@pytest.mark.parametrize(
    ("fields", "used"),
    [
        ({"scrape_interval_seconds": 30}, True),
        ({"matchers": (("job", "agents"),)}, False),
        ({"target_labels": ("job", "instance", "replica")}, False),
    ],
)
async def test_server_settings_decide_whether_the_rules_apply(url, fields, used):
    queries = await same_as_without_rules(url, [request(**DEFAULTS)], **fields)
    assert bool(reading_hits(queries)) is not used
