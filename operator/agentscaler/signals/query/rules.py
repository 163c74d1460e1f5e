"""The deprecated recording rules, and the query that reads their results.

A rule is the operator's own PromQL for the default settings. A recorded row is used only in place of a row with the
same text, so the rules cannot change the meaning of a signal. Only windows of two minutes or more are recorded: a rule
adds up to one evaluation interval of delay, which the signals that trigger a scale-out cannot afford.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cache
from hashlib import sha256
from typing import Final

from agentscaler.catalog.metrics import gauge
from agentscaler.catalog.signals import CATALOGUE, CONTRACT
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.client.capabilities import ALL, RULE
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query import templates
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.promql import SIGNAL, Dialect, one_of, union

METRIC: Final = "agentscaler:signal:by_object"
WINDOW_SECONDS: Final = 120
"""The default of `signals.windowSeconds`, and the shortest window that is recorded."""
WANTED: Final = templates.Wanted((WINDOW_SECONDS,), ((0.99, WINDOW_SECONDS),), (), ((5.0, WINDOW_SECONDS),))
"""What an object with the default objectives needs."""
STALE_INTERVALS: Final = 3
"""A result is ignored after this many evaluation intervals, as a sample is after as many scrapes."""


@dataclass(frozen=True, slots=True)
class Rule:
    """One recording rule. Its rows are evaluated and stored together, so they are either all current or all stale."""

    name: str
    interval_seconds: int
    marker: S
    """A row that every working agent has. An object without it is not covered by the rule."""
    rows: Mapping[str, str]
    """The PromQL of each row."""
    promql: str
    version: str
    """The value of the label `RULE`. It changes with the text, so that rules of another release are not used."""

    def results(self, dialect: Dialect, rows: Iterable[str]) -> str:
        """Build the expression for the current results of some rows."""
        metric = gauge(METRIC, (RULE, self.version), (SIGNAL, f"~{one_of(tuple(sorted(rows)))}"))
        return dialect.fresh(metric, STALE_INTERVALS * self.interval_seconds)


@cache
def rules() -> tuple[Rule, ...]:
    """Return the rules for the metrics of the agent contract."""
    dialect = Dialect(Server("rules"))
    items = templates.quantiles(CONTRACT, dialect, WANTED, WINDOW_SECONDS) + templates.errors(CONTRACT, dialect, WANTED)
    windows = {str(name): source.window for name, source in CATALOGUE.items()}
    others = [item for family in templates.FAMILIES for item in family(CONTRACT, dialect, WANTED)]
    short = [*items, *(item for item in others if windows.get(item.row) == WINDOW_SECONDS)]
    long = [item for item in others if windows.get(item.row, 0) > WINDOW_SECONDS]
    return _rule("short", 15, S.REQUEST_RATE_120, short, dialect), _rule("long", 30, S.REQUEST_RATE_600, long, dialect)


def _rule(name: str, interval_seconds: int, marker: S, items: list[Item], dialect: Dialect) -> Rule:
    promql = dialect.narrowed(union([item.tagged for item in items]), ())
    version = f"{name}-{sha256(promql.encode()).hexdigest()[:8]}"
    return Rule(name, interval_seconds, marker, {item.row: item.promql for item in items}, promql, version)


def detection(server: Server) -> str:
    """Build the query for the versions of the rules that have current results."""
    dialect = Dialect(server)
    markers = union([rule.results(dialect, [rule.marker]) for rule in rules()])
    return dialect.narrowed(f"count by ({RULE})({markers})", ())


def comparable(dialect: Dialect) -> Dialect:
    """Return the dialect in which a server's rows are compared with those of the rules.

    The server's matchers are applied to the results instead. They find them only if they are external labels.
    """
    return replace(dialect, server=replace(dialect.server, matchers=()), capabilities=ALL)


def covered(items: Iterable[Item], versions: frozenset[str]) -> list[tuple[Rule, frozenset[str]]]:
    """Return the usable rules, each with the rows that it provides.

    Args:
        items: The rows that are needed, in the `comparable` dialect.
        versions: The rules that the server evaluates.
    """
    needed = {item.row: item.promql for item in items}
    same = [(rule, frozenset(row for row, text in rule.rows.items() if needed.get(row) == text)) for rule in rules()]
    return [(rule, rows) for rule, rows in same if rule.version in versions and rule.marker in rows]
