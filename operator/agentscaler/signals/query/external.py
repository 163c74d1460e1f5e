"""Queries for external demand, such as a broker's backlog, from built-in and the administrator's PromQL templates.

Parameter values from a tenant are quoted, and escaped inside regular expressions. They can select a value but never
change the structure of the query.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from string import Template
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.catalog.demand import BUILT_IN
from agentscaler.catalog.demand_template import EXPORTER, TARGET, DemandTemplate
from agentscaler.catalog.doubts import Doubt
from agentscaler.core.model.observation import SignalName
from agentscaler.signals.client.capabilities import ALL, LONG_BYTES, Capabilities
from agentscaler.signals.client.errors import InvalidDemand, QueryError, TooManyQueries
from agentscaler.signals.client.placeholders import Part, parse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query.plan import Query
from agentscaler.signals.query.promql import OBJECT, Dialect, as_label, one_of, quote, tagged, union
from agentscaler.signals.query.request import SignalRequest

NAMESPACE: Final = "namespace"
NAME: Final = "name"
RESERVED: Final = frozenset({NAMESPACE, NAME})
"""Placeholders that the operator fills in: the object's namespace and the name of its Deployment."""
JOB: Final = "job"
EXPORTER_NAMESPACE: Final = "exporterNamespace"
"""This and `JOB` are optional parameters of every built-in template."""
MAX_QUERY_BYTES: Final = 1_000_000
"""A longer query is split on every server."""


def render(promql: str, values: Mapping[str, str], exporter: str = EXPORTER) -> str:
    """Substitute values into a template, which needs one for each placeholder, and matchers for `EXPORTER`."""
    parts = parse(promql)
    return "".join(
        _literal(part, values) if part.parameter else part.text.replace(EXPORTER, exporter) for part in parts
    )


def _literal(part: Part, values: Mapping[str, str]) -> str:
    value = values[part.parameter]
    return quote(one_of((value,)) if part.regex else value)[1:-1]


def _find(server: Server, name: str) -> DemandTemplate:
    """Return a template. The administrator's takes precedence over a built-in one of the same name."""
    own = dict(server.demand_templates)
    if name in own:
        return DemandTemplate(own[name])
    if name in BUILT_IN:
        return BUILT_IN[name]
    known = ", ".join([*sorted(own), *(each for each in BUILT_IN if each not in own)])
    raise InvalidDemand(
        f"demand template {name} does not exist; use one of: {known}; "
        f"or define it in prometheus.{server.name}.demandTemplates"
    )


def _check_parameters(templates: Mapping[str, DemandTemplate], specified: Mapping[str, str]) -> None:
    accepted: set[str] = set()
    for name, template in templates.items():
        used = {part.parameter for part in parse(template.promql) if part.parameter} - RESERVED
        if missing := sorted(used - specified.keys() - template.defaults.keys()):
            raise InvalidDemand(f"demand template {name} requires the parameter {missing[0]}")
        accepted |= used | ({JOB, EXPORTER_NAMESPACE} if template is BUILT_IN.get(name) else set())
    if unknown := sorted(specified.keys() - accepted):
        remedy = f"use {', '.join(sorted(accepted))}" if accepted else "remove it"
        raise InvalidDemand(f"demand template {next(iter(templates))} has no parameter {unknown[0]}; {remedy}")


def _exporter(server: Server, own_namespace: str, specified: Mapping[str, str]) -> str:
    """Return the matchers that keep a built-in template to the brokers that the object may read."""
    namespace = specified.get(EXPORTER_NAMESPACE, own_namespace)
    if namespace != own_namespace and namespace not in server.exporter_namespaces:
        raise InvalidDemand(
            f"the metrics of namespace {namespace} are not shared; ask the administrator to add it to "
            f"prometheus.{server.name}.exporterNamespaces"
        )
    job = [(JOB, specified[JOB])] if JOB in specified else []
    matchers = [(server.namespace_label, namespace), *job, *server.matchers]
    return ",".join(f"{as_label(label)}={quote(value)}" for label, value in matchers)


def expression(server: Server, request: SignalRequest, name: str = "") -> str:
    """Build the expression for one object. It yields one number, whatever labels the template leaves.

    Args:
        server: The server that is queried.
        request: The object.
        name: One of its templates. Default: that of the waiting jobs.

    Raises:
        InvalidDemand: A template of the object does not exist, or the parameters do not match.
    """
    name = name or request.external_template
    templates = {each: _find(server, each) for each in request.demand_templates.values()}
    _check_parameters(templates, dict(request.external_parameters))
    promql = _render(server, request, name, templates[name].promql)
    # Aggregations drop the metric name, so it is copied to a label: different metrics must still be added up.
    series = f'label_replace({promql},"metric_name","$1","__name__","(.+)")'
    return _of_object(server, request, f"sum({Dialect(server).without_replicas(series)})")


def doubts(server: Server, request: SignalRequest, name: str) -> tuple[tuple[Reason, str], ...]:
    """Return the reason and the message of each doubt about a valid template. Its `doubt_row` has an index of these."""
    values = _values(_find(server, name), request)
    return tuple((each.reason, Template(each.message).substitute(values)) for each in _doubts(server, request, name))


def _doubts(server: Server, request: SignalRequest, name: str) -> list[Doubt]:
    specified = dict(request.external_parameters)
    unsettled = (each for each in _find(server, name).doubts if each.unless_parameter not in specified)
    return [each for each in unsettled if request.has_min_zero or not each.only_with_min_zero]


def _first_doubt(server: Server, request: SignalRequest, name: str) -> str:
    """Build the expression for the index of the first doubt that holds, or return "" if the template has none."""
    checks = enumerate(_render(server, request, name, each.promql) for each in _doubts(server, request, name))
    first = " or ".join(f"0 * count({check}) + {index}" for index, check in checks)
    return first and _of_object(server, request, first)


def _values(template: DemandTemplate, request: SignalRequest) -> dict[str, str]:
    return {
        **template.defaults,
        **dict(request.external_parameters),
        NAMESPACE: request.namespace,
        NAME: request.workload,
    }


def _render(server: Server, request: SignalRequest, name: str, promql: str) -> str:
    template = _find(server, name)
    if template is not BUILT_IN.get(name):
        return render(promql, _values(template, request))
    exporter = _exporter(server, request.namespace, dict(request.external_parameters))
    return render(promql.replace(TARGET, repr(request.external_target)), _values(template, request), exporter)


def _of_object(server: Server, request: SignalRequest, number: str) -> str:
    named = f'label_replace({number},"{server.namespace_label}",{quote(request.namespace)},"","")'
    return f'label_replace({named},"{OBJECT}",{quote(request.workload)},"","")'


def row(template: str) -> str:
    """Return the row name of a template. Each template has its own, so that it fails independently."""
    return f"{SignalName.EXTERNAL_DEMAND.value}:{template}"


def doubt_row(template: str) -> str:
    """Return the name of the row that shows a doubt. It is in the same query as the template's own row."""
    return f"{row(template)}:doubt"


def queries(
    server: Server,
    templates: Sequence[str],
    requests: Sequence[SignalRequest],
    capabilities: Capabilities = ALL,
) -> list[Query]:
    """Build one query for each template in use, or several if the server limits the query length.

    Args:
        server: The server that defines the templates.
        templates: The templates that fit into the query budget.
        requests: The objects of the pass.
        capabilities: The capabilities of the server.
    """
    found: dict[str, dict[tuple[str, str], str]] = {}
    for request in requests:
        for name in set(request.demand_templates.values()).intersection(templates):
            try:
                text = tagged(row(name), expression(server, request, name))
            except QueryError:
                continue  # The object's own signal reports the error.
            if doubt := _first_doubt(server, request, name):
                text = union([text, tagged(doubt_row(name), doubt)])
            found.setdefault(name, {})[request.namespace, request.workload] = text
    return [
        Query(0, frozenset({row(template)}), union(list(part.values())), template, frozenset(part))
        for template, texts in sorted(found.items())
        for part in _parts(texts, capabilities)
    ]


def _parts(texts: Mapping[tuple[str, str], str], capabilities: Capabilities) -> Iterator[dict[tuple[str, str], str]]:
    part: dict[tuple[str, str], str] = {}
    length = 0
    for key, text in texts.items():
        size = len(text.encode()) + len(union(["", ""]))
        if part and length + size > (MAX_QUERY_BYTES if capabilities.long_queries else LONG_BYTES):
            yield part
            part, length = {}, 0
        part[key] = text
        length += size
    yield part


def refusal(server: Server, templates: Sequence[str], request: SignalRequest) -> QueryError | None:
    """Return the reason why an object's external demand is not queried, or None if it is."""
    try:
        for name in request.demand_templates.values():
            expression(server, request, name)
    except QueryError as error:
        return error
    if not set(request.demand_templates.values()) <= set(templates):
        return TooManyQueries("too many different demand templates are in use; use the same template as another object")
    return None
