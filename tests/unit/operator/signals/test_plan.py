from __future__ import annotations

import dataclasses
import random
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.signals import Signals
from agentscaler.catalog.metrics import Metric, MetricKind, Metrics
from agentscaler.catalog.signals import CATALOGUE
from agentscaler.core.model.observation import SignalName
from agentscaler.frameworks.preset import Preset
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.capabilities import ALL, LONG_BYTES
from agentscaler.signals.client.errors import InvalidOverride, TooManyQueries
from agentscaler.signals.client.servers import WINDOWS_SECONDS, Server
from agentscaler.signals.query.item import quantile_row
from agentscaler.signals.query.plan import MAX_QUERIES, plan
from agentscaler.signals.query.promql import Dialect, quote, spellings
from agentscaler.signals.query.request import FIELDS, Override, SignalRequest, overrides_of
from tests.support.effort import examples
from tests.support.signals.asked import GENERIC, SERVER, asked
from tests.support.signals.expected import WITHOUT_GATE

pytestmark = pytest.mark.varies


def gauge(name: str) -> Override:
    return Override("in_flight", Metric(name, MetricKind.GAUGE))


requests_ = st.lists(
    st.builds(
        lambda number, window, wait, target, latency, own: asked(
            number,
            window_seconds=window,
            queue_wait_quantile=wait,
            queue_wait_target_seconds=target,
            latency_quantile=latency,
            overrides=(gauge(own),) if own else (),
        ),
        st.integers(0, 2000),
        st.sampled_from(WINDOWS_SECONDS),
        st.none() | st.integers(1, 999).map(lambda permille: permille / 1000),
        st.none() | st.integers(1, 99).map(float),
        st.none() | st.integers(1, 999).map(lambda permille: permille / 1000),
        st.none() | st.sampled_from([f"metric_{n}" for n in range(40)]),
    ),
    max_size=60,
)


@examples(30)
@given(requests_)
def test_no_mixture_of_objects_exceeds_the_budget(requests: list[SignalRequest]) -> None:
    made = plan(SERVER, GENERIC, requests)
    assert len(made.quick) + min(made.slow_slots, len(made.slow)) <= MAX_QUERIES


@examples(30)
@given(requests_, st.randoms(use_true_random=False))
def test_the_order_of_objects_changes_nothing(requests: list[SignalRequest], rng: random.Random) -> None:
    shuffled = requests[:]
    rng.shuffle(shuffled)
    one, other = plan(SERVER, GENERIC, requests), plan(SERVER, GENERIC, shuffled)
    assert (one.quick, one.slow, one.refused) == (other.quick, other.slow, other.refused)
    assert {key: own.error is None for key, own in one.own.items()} == {
        key: own.error is None for key, own in other.own.items()
    }


def test_a_thousand_equal_objects_share_one_plan() -> None:
    one, many = (plan(SERVER, GENERIC, [asked(n) for n in range(count)]) for count in (3, 1000))
    assert one == many
    assert len(one.quick) == 11


def test_objects_with_the_same_overrides_share_a_query() -> None:
    made = plan(SERVER, GENERIC, [asked(n, overrides=(gauge("busy"),)) for n in range(50)])
    assert len({query.promql for query in made.quick if query.scope}) == 1


def test_the_most_shared_overrides_are_served_first() -> None:
    requests = [asked(n, overrides=(gauge(f"rare_{n}"),)) for n in range(40)]
    requests += [asked(100 + n, overrides=(gauge("zz_common"),)) for n in range(2)]
    made = plan(SERVER, GENERIC, requests)
    assert made.own[gauge("zz_common"),].error is None
    refused = [own for own in made.own.values() if own.error is not None]
    assert refused
    assert all(isinstance(own.error, TooManyQueries) for own in refused)


def test_every_selector_has_the_mandatory_matchers() -> None:
    made = plan(SERVER, GENERIC, [asked(0, overrides=(gauge("busy"),))])
    for query in (*made.quick, *made.slow):
        text = made.dialect.narrowed(query.promql, ["team-0"])
        selectors = text.count("{") - text.count("]{5")
        assert selectors
        assert text.count('cluster="a\\"b"') == selectors
        assert text.count('namespace=~"team-0"') == selectors
        assert "\0" not in text


def test_selectors_are_narrowed_to_the_namespaces_that_are_due() -> None:
    dialect = Dialect(Server("main", "http://host"))
    bare = dialect.select(Metric("m", MetricKind.GAUGE))
    own = dialect.select(Metric("m", MetricKind.GAUGE, (("a", "x"),)))
    assert dialect.narrowed(f"{bare} + {own}", {"b.c", "a"}) == (
        'm{namespace=~"a|b\\\\.c"} + m{a="x",namespace=~"a|b\\\\.c"}'
    )
    assert dialect.narrowed(own, [f"n{number}" for number in range(251)]) == 'm{a="x"}'


def test_container_override_falls_back_to_the_whole_pod() -> None:
    own = Override("memory", Metric("container_memory_working_set_bytes", MetricKind.GAUGE))
    made = plan(SERVER, GENERIC, [asked(1, container="agent", overrides=(own,))])
    (text,) = (query.promql for query in made.quick if query.scope == 1)
    agents, whole_pods = text.partition("\nor ")[0].split(" or on (")
    assert 'container=~"agent"' in agents
    assert "container=" not in whole_pods


def test_metric_missing_from_the_preset_has_no_rows() -> None:
    empty = Metrics(**{name: None for name in Metrics.__dataclass_fields__ if name not in {"memory", "cpu"}})  # type: ignore[arg-type]  # None suits all but the two
    made = plan(SERVER, empty, [asked(0, gated=True)])
    assert {row for query in made.quick for row in query.rows} == {"targets", "targetsUp", "lost", "copies"}
    assert made.slow == ()


@given(st.text(max_size=30))
def test_quoted_text_cannot_escape(text: str) -> None:
    try:
        quoted = quote(text)
    except InvalidOverride:
        return
    body = quoted[1:-1].replace("\\\\", "").replace('\\"', "")
    assert '"' not in body
    assert "\n" not in body


def test_regular_expressions_need_a_tilde() -> None:
    dialect = Dialect(Server("main", "http://host"), ())
    metric = Metric("m", MetricKind.GAUGE, (("a", "x|y"), ("b", "~x|y")))
    assert dialect.select(metric) == 'm{a="x|y",b=~"x|y"}'


def test_opentelemetry_names_are_quoted() -> None:
    dialect = Dialect(Server("main", "http://host", namespace_label="k8s.namespace.name", pod_label="k8s.pod.name"))
    metric = Metric("http.server.duration", MetricKind.HISTOGRAM, (("service.name", "x"),))
    bare = dialect.select(Metric("http.server.active", MetricKind.GAUGE))
    assert dialect.narrowed(bare, ()) == '{"http.server.active"}'
    assert dialect.narrowed(bare, ["a"]) == '{"http.server.active","k8s.namespace.name"=~"a"}'
    assert dialect.narrowed(dialect.select(metric, "_count"), ()) == (
        '{"http.server.duration_count","service.name"="x"}'
    )
    assert 'by ("k8s.namespace.name","k8s.pod.name",obj)' in dialect.per_pod("x")


def test_old_server_gets_no_unsupported_syntax() -> None:
    old = dataclasses.replace(ALL, native_histograms=False, quoted_names=False)
    made = plan(SERVER, GENERIC, [asked(0, queue_wait_target_seconds=3.0)], old)
    assert not [
        query for query in (*made.quick, *made.slow) if re.search("histogram_(count|sum|fraction)", query.promql)
    ]
    with pytest.raises(InvalidOverride, match=r"'a\.b': this server does not support names"):
        made.dialect.select(Metric("a.b", MetricKind.GAUGE))


@pytest.mark.parametrize("preset", PRESETS)
def test_queries_of_every_preset_fit_a_server_with_a_length_limit(preset: str) -> None:
    capabilities = dataclasses.replace(ALL, long_queries=False, native_histograms=False)
    made = plan(SERVER, PRESETS[preset].metrics, [asked(0, queue_wait_target_seconds=1.0)], capabilities)
    assert max(len(made.dialect.narrowed(query.promql, ())) for query in (*made.quick, *made.slow)) <= LONG_BYTES


def test_overrides_that_exceed_the_length_limit_are_divided_without_losing_a_row() -> None:
    routes = ("route", "~" + "x" * 250)
    fields = ("duration", "failed_requests", "requests", "successful_duration")
    requests = [
        asked(0, overrides=tuple(Override(name, Metric("runs", MetricKind.HISTOGRAM, (routes,))) for name in fields))
    ]
    limited = dataclasses.replace(ALL, long_queries=False)
    (whole,) = (query for query in plan(SERVER, GENERIC, requests).quick if query.scope)
    parts = [query for query in plan(SERVER, GENERIC, requests, limited).quick if query.scope]
    assert len(whole.promql) > LONG_BYTES >= max(len(part.promql.replace("\0", "")) for part in parts)
    assert {row for part in parts for row in part.rows} == whole.rows


def test_namespace_matcher_is_omitted_if_the_query_would_be_too_long() -> None:
    namespaces = [f"a-team-with-a-long-name-{number}" for number in range(80)]
    for capabilities, all_narrowed in ((ALL, True), (dataclasses.replace(ALL, long_queries=False), False)):
        made = plan(SERVER, GENERIC, [asked(0)], capabilities)
        texts = [made.dialect.narrowed(query.promql, namespaces) for query in made.quick]
        assert all("a-team" in text for text in texts) == all_narrowed
        assert any("a-team" in text for text in texts)
        assert (max(map(len, texts)) > LONG_BYTES) == all_narrowed


@pytest.mark.parametrize(
    ("bound", "spelled"),
    [
        (5.0, {"5", "5.0", "5e+00", "5.0E0"}),
        (0.25, {"0.25", "2.5e-01", "2.5E-1"}),
        (1_000_000.0, {"1000000", "1000000.0", "1e+06", "1.0E6"}),
        (12_500_000.0, {"12500000", "12500000.0", "1.25e+07", "1.25E7"}),
    ],
)
def test_bucket_bound_matches_every_notation(bound: float, spelled: set[str]) -> None:
    assert set(spellings(bound)) == spelled


def test_every_override_of_the_resource_has_its_field() -> None:
    assert set(FIELDS.values()) <= {field.name for field in dataclasses.fields(Metrics)}


@pytest.mark.parametrize("preset", PRESETS)
def test_the_signals_of_objects_without_a_gate_add_no_query_and_no_row_for_others(preset: str) -> None:
    gated = plan(SERVER, PRESETS[preset].metrics, [asked(0, gated=True)])
    mixed = plan(SERVER, PRESETS[preset].metrics, [asked(0, gated=True), asked(1)])
    assert len(mixed.quick) == len(gated.quick)
    assert not WITHOUT_GATE & {row.partition(":")[0] for query in gated.quick for row in query.rows}


def test_every_signal_is_queried() -> None:
    everything = asked(0, queue_wait_target_seconds=1.0, gated=True)
    requests = [everything, asked(1)]
    queries = (query for preset in PRESETS.values() for query in plan(SERVER, preset.metrics, requests).quick)
    rows = {row.partition(":")[0] for query in queries for row in query.rows}
    assert set(CATALOGUE) == set(SignalName)
    from_templates = {SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING}
    assert set(SignalName) - rows == {*from_templates, SignalName.RUN_SHARE}  # That follows from the latency's buckets.


def test_overrides_of_a_resource_are_read() -> None:
    raw = {
        "overrides": {
            "latency": {"metric": "my_ms", "kind": "Histogram", "matchers": {"b": "2", "a": "1"}, "scale": "0.001"}
        }
    }
    metric = Metric("my_ms", MetricKind.HISTOGRAM, (("a", "1"), ("b", "2")), 0.001)
    assert overrides_of(Signals.model_validate(raw)) == (
        Override("duration", metric),
        Override("successful_duration", metric),
    )
    assert overrides_of(None) == ()


@pytest.mark.parametrize("preset", PRESETS.values(), ids=lambda preset: preset.name)
def test_every_preset_makes_a_plan(preset: Preset) -> None:
    made = plan(SERVER, preset.metrics, [asked(0)])
    assert made.quick[0].rows >= {"targets", "targetsUp"}


def test_gate_metrics_are_queried_only_for_gated_objects() -> None:
    without, with_one = (
        repr(plan(SERVER, GENERIC, [asked(1), asked(2, gated=gated)]).quick) for gated in (False, True)
    )
    assert "agent_bypassing_connections" not in without
    assert "agent_bypassing_connections" in with_one


def in_namespace(namespace: str, request: SignalRequest) -> SignalRequest:
    return dataclasses.replace(request, namespace=namespace)


def test_one_namespace_cannot_take_the_query_slots_of_others() -> None:
    server = dataclasses.replace(SERVER, demand_templates=tuple((f"t{n}", "x") for n in range(30)))
    greedy = [
        in_namespace(
            "greedy",
            asked(
                n,
                overrides=(gauge(f"a_{n % 40}"),),
                external_template=f"t{n % 29}",
                window_seconds=WINDOWS_SECONDS[n % 4],
            ),
        )
        for n in range(400)
    ]
    modest = [in_namespace(f"team-{n}", asked(500 + n, overrides=(gauge(f"z_{n}"),))) for n in range(3)]
    made = plan(server, GENERIC, [*greedy, *modest, in_namespace("queue", asked(600, external_template="t29"))])
    assert [made.own[request.overrides].error for request in modest] == [None] * 3
    assert "t29" in made.demand_templates
    assert len(made.quick) + len(made.demand_templates) + 1 == MAX_QUERIES


def test_undefined_templates_and_invalid_overrides_take_no_slot() -> None:
    invalid = [(Override("in_flight", Metric(f"a_{n}", MetricKind.COUNTER)),) for n in range(20)]
    requests = [
        in_namespace(f"n{n}", asked(n, overrides=overrides, external_template=f"missing-{n}"))
        for n, overrides in enumerate(invalid)
    ]
    made = plan(SERVER, GENERIC, [*requests, asked(99, overrides=(gauge("z"),))])
    assert (made.demand_templates, made.own[gauge("z"),].error) == ((), None)


def test_one_namespace_cannot_take_the_quantiles_of_others() -> None:
    greedy = [
        in_namespace("greedy", asked(n, queue_wait_quantile=(n % 10 + 1) / 100, queue_wait_target_seconds=n % 10 + 1.0))
        for n in range(100)
    ]
    modest = asked(200, queue_wait_quantile=0.999, queue_wait_target_seconds=30.0)
    rows = {row for query in plan(SERVER, GENERIC, [*greedy, modest]).quick for row in query.rows}
    assert quantile_row(SignalName.QUEUE_WAIT, 0.999, 120) in rows
    assert quantile_row(SignalName.LATE_RATIO, 30.0, 120) in rows


def test_a_namespace_with_many_recognized_prefixes_crowds_out_no_other(monkeypatch) -> None:
    monkeypatch.setattr("agentscaler.signals.query.plan.MAX_MAPPINGS", 3)
    mappings = [(Override("duration", Metric(f"team{number}_seconds", MetricKind.HISTOGRAM)),) for number in range(6)]
    requests = [
        asked(3 * number if number < 5 else 1, overrides=each, has_builtin_overrides=True)  # two namespaces
        for number, each in enumerate(mappings)
    ]
    own = plan(SERVER, PRESETS["generic"].metrics, requests).own
    assert [own[each].error is None for each in mappings] == [True, True, False, False, False, True]
