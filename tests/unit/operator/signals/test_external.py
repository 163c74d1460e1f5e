"""Demand templates: a tenant's parameters select values, and can never change the query."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.capabilities import ALL, LONG_BYTES
from agentscaler.signals.client.errors import InvalidDemand, TooManyQueries
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query import external
from agentscaler.signals.query.plan import MAX_QUERIES, plan
from agentscaler.signals.query.promql import union
from agentscaler.signals.query.request import Override, SignalRequest

pytestmark = pytest.mark.varies

QUEUE = 'sum(messages{namespace="${namespace}", queue="${queue}"})  # of RabbitMQ: "${not_this}"'
ANY = 'sum(messages{queue=~"${queue}-.*",app!~ "${name}|x"}) + 0'
SERVER = Server("main", "http://host", demand_templates=(("queue", QUEUE), ("any", ANY)))
METRICS = PRESETS["generic"].metrics


def wanting(template: str = "queue", number: int = 1, **parameters: str) -> SignalRequest:
    given = tuple(sorted(parameters.items()))
    return SignalRequest(
        f"u{number}",
        f"team-{number}",
        f"w{number}",
        "main",
        "generic",
        external_template=template,
        external_parameters=given,
    )


def test_a_template_is_filled_in_summed_and_labelled_with_its_object() -> None:
    asked = external.expression(SERVER, wanting(queue="a"))
    assert "sum(max without (prometheus_replica,__replica__)(" in asked
    assert '(sum(messages{namespace="team-1", queue="a"})' in asked
    assert "not_this" not in asked
    assert asked.endswith('"namespace","team-1","",""),"obj","w1","","")')


def test_in_a_regular_expression_a_value_is_taken_literally() -> None:
    asked = external.expression(SERVER, wanting("any", queue=".*|other"))
    assert 'queue=~"\\\\.\\\\*\\\\|other-.*"' in asked
    assert 'app!~ "w1|x"' in asked


STRING = re.compile(r'"(?:\\.|[^"\\\n])*"')


@given(st.sampled_from(["queue", "any"]), st.text(st.characters(exclude_categories=["Cs"]), max_size=30))
def test_parameter_values_cannot_escape_their_string(template: str, value: str) -> None:
    shape = STRING.sub('""', external.expression(SERVER, wanting(template, queue="a")))
    assert STRING.sub('""', external.expression(SERVER, wanting(template, queue=value))) == shape


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (wanting("other"), "demand template other does not exist; use one of: any, queue"),
        (wanting("queue"), "demand template queue requires the parameter queue"),
        (wanting("queue", queue="a", quene="b"), "demand template queue has no parameter quene"),
        (wanting("queue", queue="\ud800"), ""),
    ],
)
def test_invalid_demand_is_rejected_without_a_query(request_: SignalRequest, message: str) -> None:
    error = external.refusal(SERVER, ("queue", "any", "other"), request_)
    assert error is not None
    assert message in str(error)
    assert external.queries(SERVER, ("queue", "any", "other"), [request_]) == []


def test_template_of_the_administrator_replaces_a_built_in_one() -> None:
    server = Server("main", "http://host", demand_templates=(("kafka-lag", "EXPORTER_lag"),))
    assert "(EXPORTER_lag," in external.expression(server, wanting("kafka-lag"))
    with pytest.raises(InvalidDemand, match="has no parameter exporterNamespace"):
        external.expression(server, wanting("kafka-lag", exporterNamespace="brokers"))


def test_built_in_template_reads_another_namespace_only_if_it_is_shared() -> None:
    asked = wanting("n8n-waiting", exporterNamespace="brokers")
    with pytest.raises(InvalidDemand, match=r"namespace brokers .* prometheus\.main\.exporterNamespaces"):
        external.expression(SERVER, asked)
    assert '{namespace="brokers"}' in external.expression(replace(SERVER, exporter_namespaces=("brokers",)), asked)


@given(st.text(st.characters(exclude_categories=["Cs"]), max_size=30))
@example("EXPORTER")
def test_parameter_values_cannot_change_a_built_in_template(value: str) -> None:
    shape = STRING.sub('""', external.expression(SERVER, wanting("celery-waiting", queue="a", db="0", job="b")))
    asked = external.expression(SERVER, wanting("celery-waiting", queue=value, db=value, job=value))
    assert STRING.sub('""', asked) == shape


def test_missing_template_names_the_setting() -> None:
    with pytest.raises(InvalidDemand, match=r"define it in prometheus\.main\.demandTemplates"):
        external.expression(Server("main", "http://host"), wanting(queue="a"))


@pytest.mark.parametrize(
    ("name", "promql", "message"),
    [
        ("Queue", "x", "the name must be a DNS label"),
        ("queue", " ", "must be a PromQL expression"),
        ("queue", "x" * 2001, "at most 2000 characters"),
        ("queue", "sum(x{a=${queue}})", "inside a double-quoted string"),
        ("queue", "sum(x{a='${queue}'})", "inside a double-quoted string"),
        ("queue", "sum(x{a=`${queue}`})", "inside a double-quoted string"),
        ("queue", 'sum(x{a="${que ue}"})', "is not a valid placeholder"),
        ("queue", 'sum(x{a="b})', "a quote is not closed"),
    ],
)
def test_a_server_with_a_wrong_template_is_refused(name: str, promql: str, message: str) -> None:
    with pytest.raises(ValueError, match="server main: demand template") as rejection:
        Server("main", "http://host", demand_templates=((name, promql),))
    assert message in str(rejection.value)


def test_a_template_costs_one_query_whatever_the_number_of_objects() -> None:
    requests = [wanting("queue" if number % 2 else "any", number, queue=f"q{number}") for number in range(500)]
    made = plan(SERVER, METRICS, requests)
    queries = external.queries(SERVER, made.demand_templates, requests)
    assert len(queries) == 2
    assert len(made.quick) + len(queries) + made.slow_slots <= MAX_QUERIES
    assert sum(query.promql.count('"signal"') for query in queries) == 500
    due = external.queries(SERVER, made.demand_templates, requests[:3])
    assert sum(query.promql.count('"signal"') for query in due) == 3


def test_long_query_is_split_for_a_server_with_a_length_limit() -> None:
    requests = [wanting("queue", number, queue=f"q{number}") for number in range(500)]
    (whole,) = external.queries(SERVER, ("queue",), requests)
    parts = external.queries(SERVER, ("queue",), requests, replace(ALL, long_queries=False))
    assert len(whole.promql) > LONG_BYTES >= max(len(part.promql) for part in parts)
    assert union([part.promql for part in parts]) == whole.promql
    assert sorted(key for part in parts for key in part.objects) == sorted(whole.objects)


def test_templates_beyond_the_budget_are_refused_the_most_shared_ones_first() -> None:
    server = Server("main", "http://host", demand_templates=tuple((f"t{n}", "x") for n in range(30)))
    requests = [wanting(f"t{n}", n) for n in range(30)]
    requests += [wanting("t29", 100), *(_overriding(n) for n in range(200, 230))]
    made = plan(server, METRICS, requests)
    assert "t29" in made.demand_templates
    assert len(made.quick) + len(made.demand_templates) + 1 <= MAX_QUERIES
    refused = next(request for request in requests if request.external_template not in {"", *made.demand_templates})
    assert isinstance(external.refusal(server, made.demand_templates, refused), TooManyQueries)
    assert plan(server, METRICS, list(reversed(requests))).demand_templates == made.demand_templates


def _overriding(number: int) -> SignalRequest:
    own = Override("in_flight", Metric(f"busy_{number}", MetricKind.GAUGE))
    return SignalRequest(f"u{number}", "team", f"w{number}", "main", "generic", overrides=(own,))
