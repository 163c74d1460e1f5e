"""Records the metrics of an autoscaler that have a target per pod. One of them may be a gauge of the runs."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

from agentscaler.catalog.metrics import NEGATED
from agentscaler.files.manifest_objects import at
from agentscaler.signals.query.promql import one_of
from agentscaler_cli.adopt.draft import Body, Draft, PodMetric
from agentscaler_cli.adopt.promql import Matcher, aggregated_gauge

_OF_TARGETS: Final = re.compile(
    r"(exported_|kubernetes_|k8s_)?(namespace|pod|service|deployment)(_name)?|app(_kubernetes_io_\w+)?"
    r"|job|instance|container|endpoint|release|cluster"
)
"""The labels with which a query selects the workload's pods. The operator selects those itself."""
_PER_POD: Final = (("sum", "AverageValue"), ("avg", "Value"))
"""The aggregations and metric types with which KEDA's threshold applies to one pod."""


def record_hpa_metric(draft: Draft, origin: str, source: Body) -> None:
    """Record the `pods`, `object` or `external` of an HPA's metric, if it has an average value as its target."""
    name = source.get("metricName") or at(source, "metric", "name")
    target = source.get("targetAverageValue") or at(source, "target", "averageValue")
    selector = source.get("selector") or source.get("metricSelector") or at(source, "metric", "selector")
    labels = at(selector, "matchLabels") or {}
    if name and target and isinstance(labels, dict) and not at(selector, "matchExpressions"):
        matchers = [Matcher(str(label), "=", str(value)) for label, value in labels.items()]
        draft.pod_metrics.append(PodMetric(origin, str(name), _own_matchers(matchers), _whole(target)))


def record_trigger(draft: Draft, origin: str, trigger: Body) -> None:
    """Record a Prometheus trigger whose query only aggregates one metric."""
    found = aggregated_gauge(str(at(trigger, "metadata", "query") or ""))
    if found is not None:
        aggregation, selector = found
        is_per_pod = (aggregation, trigger.get("metricType", "AverageValue")) in _PER_POD
        target = _whole(at(trigger, "metadata", "threshold")) if is_per_pod else None
        draft.pod_metrics.append(PodMetric(origin, selector.metric, _own_matchers(selector.matchers), target))


def _own_matchers(matchers: Iterable[Matcher]) -> dict[str, str]:
    own = sorted((each for each in matchers if not _OF_TARGETS.fullmatch(each.label)), key=lambda each: each.label)
    return {each.label: _as_override(each) for each in own}


def _as_override(matcher: Matcher) -> str:
    spellings = {
        "=": matcher.value,
        "=~": f"~{matcher.value}",
        "!=": NEGATED + one_of((matcher.value,)),
        "!~": NEGATED + matcher.value,
    }
    return spellings[matcher.operator]


def _whole(target: Any) -> int | None:
    """Round a target down, which gives no fewer pods."""
    found = re.fullmatch(r"([1-9][0-9]{0,8})(\.[0-9]*)?", str(target))
    return int(found[1]) if found else None
