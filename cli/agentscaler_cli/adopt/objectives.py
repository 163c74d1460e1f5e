"""Converts a KEDA Prometheus trigger on a latency quantile or an error ratio to an objective.

Only the target is carried over. The operator finds the metric itself, because it needs one that the pods export.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

from agentscaler_cli.adopt.draft import Body, Draft, UnsupportedError
from agentscaler_cli.adopt.hpa import CUSTOM_METRIC
from agentscaler_cli.adopt.ingress import IN_MILLISECONDS, ingress_metric
from agentscaler_cli.adopt.pod_metrics import record_trigger
from agentscaler_cli.adopt.promql import Matcher, Quantile, Ratio, number, recognize
from agentscaler_cli.adopt.queues import Options

_MILLISECONDS_PER_UNIT: Final = {
    "seconds": Decimal(1000),
    "milliseconds": Decimal(1),
    "ms": Decimal(1),
    "microseconds": Decimal("0.001"),
}
"""By the unit in the name of a histogram."""
_PART_OF_A_RUN: Final = re.compile("queue|wait|token|ttft|client", re.IGNORECASE)
"""In the name of a histogram that times only a part of a run, such as one call of a model's client.

Its threshold would be too strict for the whole run.
"""
_FAILURE: Final = re.compile("error|fail|exception|5xx", re.IGNORECASE)
"""In the name of a counter of failures."""
_FAILED_VALUES: Final = ("500", "502", "503", "504", "5xx", "error", "failed", "failure", "SERVER_ERROR")
"""Values with which a label marks a failed request."""
_SUCCESSFUL_VALUES: Final = ("200", "2xx", "ok", "success", "SUCCESS")
"""Values with which a label marks a successful request."""
_CONNECTION_OPTIONS: Final = ("serverAddress", "metricName", "namespace", "authModes", "customHeaders", "cortexOrgID")
"""They tell KEDA how to reach Prometheus. The operator takes that from its Helm values."""


def carry_objective(draft: Draft, origin: str, trigger: Body, options: Options) -> bool:
    """Set the objective that a Prometheus trigger states, and return whether it was set.

    Raises:
        UnsupportedError: The trigger states no objective, or one that is already set.
    """
    query = options.require("query")
    of_ingress = ingress_metric(query)
    draft.ingress_metric = draft.ingress_metric or of_ingress
    found = recognize(query)
    if found is None and of_ingress:
        raise UnsupportedError(
            "It reads an ingress, and states no latency or error ratio. Set spec.objectives instead."
        )
    if found is None:
        record_trigger(draft, origin, trigger)
        raise UnsupportedError(f"Its query is not a plain histogram_quantile or a ratio of two rates. {CUSTOM_METRIC}")
    threshold = number(options.require("threshold"))
    if threshold is None:
        raise UnsupportedError("Its threshold is not a positive number. Correct it, and convert again.")
    if isinstance(found, Quantile):
        name = "latency"
        metric = found.histogram.metric.removesuffix("_bucket")
        objective = _latency(found, metric, threshold)
    else:
        name = "errorRate"
        metric = found.numerator.metric
        objective = _error_rate(found, threshold)
    if name in draft.spec.get("objectives", {}):
        raise UnsupportedError(f"An AgentDeployment has one objectives.{name}, which an earlier trigger has set.")
    if not draft.carry(origin, f"objectives.{name}", objective):
        return False
    for option in _CONNECTION_OPTIONS:
        options.get(option)
    draft.checks.append(
        f"Check objectives.{name}, which comes from {origin}. The trigger reads {metric}, but the operator chooses "
        "a metric of the pods itself. `agentscaler status` shows its choice, and spec.signals.overrides changes it."
    )
    if trigger.get("metricType", "AverageValue") == "AverageValue":
        draft.checks.append(
            f"Check the target of objectives.{name}. The trigger's metricType is AverageValue, so KEDA compares the "
            "threshold with the query's result divided by the pods. The objective applies to the result itself."
        )
    return True


def _latency(found: Quantile, metric: str, threshold: Decimal) -> Body:
    if _PART_OF_A_RUN.search(metric):
        raise UnsupportedError(
            f"{metric} seems to time only a part of a request. Set objectives.latency for whole requests, or "
            "objectives.queueWait."
        )
    # The unit can be anywhere in the name, as in django_http_requests_latency_seconds_by_view_method.
    units = [word for word in metric.split("_") if word in _MILLISECONDS_PER_UNIT]
    if metric in IN_MILLISECONDS:
        units.append("milliseconds")
    if not units:
        raise UnsupportedError(f"The name {metric} contains no unit of time. Set objectives.latency yourself.")
    milliseconds = _MILLISECONDS_PER_UNIT[units[-1]]
    return {"quantile": _text(found.quantile), "targetMilliseconds": round(threshold / found.factor * milliseconds)}


def _error_rate(found: Ratio, threshold: Decimal) -> Body:
    if not _counts_failures(found):
        raise UnsupportedError(
            "Its query is a ratio, but does not seem to divide failed requests by all requests. If it does, set "
            "objectives.errorRate yourself."
        )
    # A result above 100 is invalid anyway, and a huge one could not be rounded.
    percent = round(min(threshold / found.factor, Decimal(1)) * 100, 6)
    return {"targetPercent": int(percent) if percent == int(percent) else _text(percent)}


def _counts_failures(ratio: Ratio) -> bool:
    """Return whether only the numerator is restricted to failures. A ratio of successes has the same shape."""
    if _FAILURE.search(ratio.numerator.metric) and not _FAILURE.search(ratio.denominator.metric):
        return True
    return any(map(_selects_failures, ratio.numerator.matchers - ratio.denominator.matchers))


def _selects_failures(matcher: Matcher) -> bool:
    """Return whether a matcher names a failure, or excludes a success."""
    pattern = matcher.value if matcher.operator.endswith("~") else re.escape(matcher.value)
    try:
        names_failure = any(re.fullmatch(pattern, value) for value in _FAILED_VALUES)
        names_success = any(re.fullmatch(pattern, value) for value in _SUCCESSFUL_VALUES)
    except (re.error, OverflowError, RecursionError):  # Python does not accept all of Go's syntax.
        return False
    if matcher.operator.startswith("!"):
        return names_success and not names_failure
    return names_failure and not names_success


def _text(value: Decimal) -> str:
    return f"{value.normalize():f}"
