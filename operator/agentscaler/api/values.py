"""Field types that a plain schema cannot express, with error messages that show the correct form."""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Decimal
from typing import Annotated, Final, Literal

from pydantic import BeforeValidator, Field

from agentscaler.api.quantity import MAX_SIZE_BYTES, SIZE_PATTERN, parse_size
from agentscaler.api.rules import Checked, Rule

INT_OR_STRING: Final = (("x-kubernetes-int-or-string", True), ("maxLength", 24))

DNS_LABEL: Final = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
_QUANTILE: Final = r"^0?[.][0-9]{0,5}[1-9][0-9]{0,5}$"
_DECIMAL: Final = r"^[0-9]{1,12}([.][0-9]{1,12})?$"
_MAX_DECIMAL: Final = 10**12 - 1
_POSITIVE: Final = r"^(0*[1-9][0-9]{0,11}([.][0-9]{1,12})?|0+[.][0-9]*[1-9][0-9]*)$"
"""A decimal above 0 and below 10^12."""
METRIC_NAME: Final = r"^[a-zA-Z_:][a-zA-Z0-9_:./-]*$"
LABEL_NAME: Final = r"^[a-zA-Z_][a-zA-Z0-9_./-]*$"
"""Prometheus names, and OpenTelemetry names, which Prometheus 3 accepts without translation."""

Mode = Literal["Auto", "Recommend", "Off"]
WrittenMode = Annotated[
    Mode,
    BeforeValidator(lambda value: "Off" if value is False else value),
    # The schema has no type because YAML parses an unquoted `mode: Off` as a boolean.
    Checked(schema=(("x-kubernetes-preserve-unknown-fields", True), ("enum", ("Auto", "Recommend", "Off", False)))),
]


def _matches(pattern: str) -> Callable[[object], bool]:
    compiled = re.compile(pattern)
    return lambda value: compiled.fullmatch(str(value)) is not None


def _cel(pattern: str) -> str:
    return f"string(self).matches('{pattern}')"


def _decimal_within(low: str, high: str, message: str) -> Checked:
    """Accept an integer or a decimal string with low < value < high."""
    form = _matches(_DECIMAL)
    cel = f"{_cel(_DECIMAL)} && double(string(self)) > {low} && double(string(self)) < {high}"
    return Checked(
        schema=INT_OR_STRING,
        rules=(Rule(cel, message, lambda value: form(value) and Decimal(low) < Decimal(str(value)) < Decimal(high)),),
    )


def _is_size(value: int | str) -> bool:
    try:
        return parse_size(value) <= MAX_SIZE_BYTES
    except ValueError:
        return False


DnsLabel = Annotated[
    str,
    Field(min_length=1, max_length=63),
    Checked(
        rules=(
            Rule(
                f"self.matches('{DNS_LABEL}')",
                "the name must be a DNS label: use lowercase letters, digits and '-' (not at either end)",
                _matches(DNS_LABEL),
            ),
        )
    ),
]
"""A Kubernetes name (DNS label) of at most 63 characters."""

Quantile = Annotated[
    str,
    Field(max_length=12),
    Checked(
        rules=(
            Rule(
                f"self.matches('{_QUANTILE}')",
                'quantile must be between 0 and 1: write it as a string such as "0.99"',
                _matches(_QUANTILE),
            ),
        )
    ),
]
"""A quantile between 0 and 1, as a decimal string."""

ErrorPercent = Annotated[
    int | str,
    _decimal_within(
        "0.0", "100.0", 'targetPercent must be above 0 and below 100: write it as 1 or as a string such as "0.5"'
    ),
]
MemoryPercent = Annotated[
    int | str,
    _decimal_within(
        "9.0", "96.0", 'targetPercent must be above 9 and below 96: write it as 80 or as a string such as "82.5"'
    ),
]
Scale = Annotated[
    int | str,
    Checked(
        # No CEL rule: API servers up to about 1.29 assume that an int-or-string is 3 MB long. With one for each
        # override, the estimated cost of the rule would get the whole CRD rejected.
        schema=(*INT_OR_STRING, ("pattern", _POSITIVE), ("minimum", 1), ("maximum", _MAX_DECIMAL)),
        rules=(
            Rule(
                "",
                'scale must be a positive factor: write it as 1024 or as a string such as "0.001"',
                lambda value: 1 <= value <= _MAX_DECIMAL if isinstance(value, int) else _matches(_POSITIVE)(value),
            ),
        ),
    ),
]
TargetPerReplica = Annotated[
    int | str,
    _decimal_within(
        "0.0", "1000000000000.0", 'targetPerReplica must be above 0: write it as 20 or as a string such as "0.5"'
    ),
]
Size = Annotated[
    int | str,
    Checked(
        schema=INT_OR_STRING,
        rules=(
            Rule(
                f"{_cel(SIZE_PATTERN)} && quantity(string(self)).compareTo(quantity('1Ti')) <= 0",
                "the size must be a quantity up to 1Ti, such as 256Mi or 1G",
                _is_size,
            ),
        ),
    ),
]
"""A size in bytes as a Kubernetes quantity, at most 1Ti."""

MetricName = Annotated[
    str,
    Field(min_length=1, max_length=200),
    Checked(
        rules=(
            Rule(
                f"self.matches('{METRIC_NAME}')",
                "metric must be a Prometheus metric name without a selector: use letters, digits, '_', ':', '.', '/' "
                "and '-', and put labels in matchers",
                _matches(METRIC_NAME),
            ),
        )
    ),
]
"""Name of a Prometheus metric."""
