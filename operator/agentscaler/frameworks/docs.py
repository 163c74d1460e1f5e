"""The page of the frameworks, generated from their adapters and presets, and the table of signals.

`python -m agentscaler.frameworks.docs` writes both; with `--check` it fails when one differs.
"""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterable, Iterator
from typing import Final

from agentscaler.api.crd import repository, write
from agentscaler.core.policy import Policy, Range
from agentscaler.frameworks import generic, signature, units
from agentscaler.frameworks.adapter import MOST_COUNT, Adapter, Enforced, Place, Setting
from agentscaler.frameworks.catalogue import CATALOGUE, CONTRACT, Source
from agentscaler.frameworks.preset import Metric, Metrics, Preset
from agentscaler.frameworks.registry import PRESETS

_PREAMBLE: Final = """\
# Agent frameworks

Generated from the presets by `python -m agentscaler.frameworks.docs`. Do not edit.

| your agent | write | what moves |
|---|---|---|
| answers HTTP, in any language and framework | [`gate: {}`](../../concepts/gate.md) | replicas, workers |
| runs on LangGraph's Agent Server | [`framework: langgraph`](#langgraphs-agent-server) | replicas, workers |
| exports OpenTelemetry's metrics | [`framework: opentelemetry`](#opentelemetry) | replicas |
| uses [agentscaler-runtime](../../../clients/python), or keeps \
[the contract](../../reference/agent-contract.md) itself | neither | all knobs |
| exports other metrics | [`signals.overrides`](../../concepts/metrics.md#metrics-of-your-own) | replicas |
| has code of its own that reads a settings file of AIECS, AgentFlow, AgentGraph, GenericAgents or AIAgentSharp | \
`framework: NAME` | what that code takes |

A gate and a framework go together: the gate limits and measures the runs, and the framework's file is still written.

Each section names the version whose source was read. None of the five frameworks of the last row limits its runs or
exports a metric of them by itself: begin with the gate.
"""

_FILES: Final = """\
## Settings files

The operator writes the framework's file beside `tuning.json` into the ConfigMap `<name>-settings`, mounted at
`/etc/agentscaler`, both in one write and of one generation. What reads it there is yours to add.

- `delivery.baseConfigMap: {name, key}` names your own file. The operator puts in what it decided and keeps all else:
  values, order and, but for JSON, comments. It never writes that ConfigMap, and sees a change of it within 15 s. While
  it is broken (above 64 KiB, too) or away, the last good file stays in force, and `NativeSettings` names the ConfigMap,
  the key, the line and the mend. The result is a copy in a ConfigMap: keep secrets in a Secret.
- `delivery.mode: Hot` writes only what a running process can take; `NativeSettings` lists the rest with the reason
  `RestartNeeded`. `Restart` writes all and rolls the pods, at most once in `minRestartIntervalSeconds`.
- No value is written that the framework cannot hold. Where its limits are narrower than your bounds,
  `status.effective.delivery.limits` says so.
- A pool that workers share is raised to their number and never lowered below what you or the framework say. A breaker
  that counts failures gets the failure rate times the minimum number of calls, rounded up. A cache that counts entries
  gets its bytes over the mean bytes of an entry: measured where metrics tell, else the ratio of the guide's defaults; a
  new mean counts when it differs by half. Each cache that a file names gets the whole size.

**Columns.** *From* is the value of `tuning.json` that feeds a setting. *Live*: a running process can take it. *Acts on
it*: the `framework`, or `your code`, in the way that the framework's guide shows. Settings *in code* are for an agent
that sets them from `tuning.json`. Those marked with * are written only where your file has their section.

### Defaults

Where you say nothing, and the framework's guide says something else than [the reference](../../reference/api.md):
"""

_ACTORS: Final = {Enforced.FRAMEWORK: "framework", Enforced.AGENT: "your code"}
"""A setting that nobody acts on is fed by nothing."""
_WIDTH: Final = 120


def generate() -> str:
    """The text of `docs/how-to/frameworks/index.md`."""
    named = [preset for preset in PRESETS.values() if preset.steps]
    adapted = [(preset, preset.adapter) for preset in named if preset.adapter is not None]
    defaults = _table(("framework", *_DEFAULTS), (_defaults(preset) for preset, _ in adapted))
    return "\n".join(
        [_PREAMBLE, *map(_framework, named), _FILES, *defaults, "", *(_settings(*each) for each in adapted)]
    )


def _framework(preset: Preset) -> str:
    own = _own_names(preset.metrics)
    steps = preset.steps.replace("](../", "](../../../").replace("](gate.md", "](../../concepts/gate.md")
    steps = steps.replace("](signals.md", "](../../concepts/metrics.md")
    lines = [f"## {preset.title}", "", steps, "", _wrapped(f"Checked: {preset.checked}.")]
    if own:
        lines += ["", _wrapped(f"Metrics that are read where they are exported: {own}.")]
    return "\n".join([*lines, ""])


def _settings(preset: Preset, adapter: Adapter) -> str:
    entry = f" Mean entry of the cache by the guide: {adapter.entry_bytes:,.0f} bytes." if adapter.entry_bytes else ""
    lines = [
        f"### Settings of {preset.title}",
        "",
        f"`{adapter.file}` ({adapter.format.value}).{entry}",
        "",
        *_table(
            ("name", "unit", "default", "from", "live", "acts on it", "note"),
            (_setting(adapter, each) for each in adapter.settings if each.feed is not None),
        ),
        "",
    ]
    if yours := ", ".join(_yours(adapter, each) for each in adapter.settings if each.feed is None):
        lines += [_wrapped(f"Never written: {yours}."), ""]
    for head, covered in (("Advice of its guide that is taken over", True), ("Left to you", False)):
        if told := "; ".join(f"*{each.text}*: {each.how}" for each in adapter.advice if each.covered is covered):
            lines += [_wrapped(f"{head}: {told}."), ""]
    return "\n".join(lines)


def _wrapped(text: str) -> str:
    """A paragraph in lines that fit an editor."""
    return textwrap.fill(text, _WIDTH, break_long_words=False, break_on_hyphens=False)


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    yield _row(head)
    yield _row("---" for _ in head)
    for row in rows:
        yield _row(row)


def _row(cells: Iterable[str]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _setting(adapter: Adapter, setting: Setting) -> tuple[str, ...]:
    feed = "" if setting.feed is None else setting.feed.value
    times = "" if setting.ratio == 1 else f"{setting.ratio:g} x "
    place = " in code" if setting.place is Place.CODE else ""
    return (
        f"`{adapter.name(setting)}`{'*' if setting.optional and setting.written else ''}{place}",
        f"{setting.unit.value}{_limits(setting)}",
        _default(setting),
        f"{times}{feed}",
        "yes" if setting.hot else "",
        _ACTORS[setting.enforced],
        setting.note,
    )


def _yours(adapter: Adapter, setting: Setting) -> str:
    """A setting that nothing feeds."""
    nobody = "nobody acts on it" if setting.enforced is Enforced.NOBODY else ""
    told = "; ".join(each for each in (nobody, setting.note) if each)
    return f"`{adapter.name(setting)}`{f' ({told})' if told else ''}"


def _limits(setting: Setting) -> str:
    """Limits that are not those of any such number."""
    if not setting.number or (setting.low <= 1 and setting.high == MOST_COUNT):
        return ""
    return f", {setting.low:g} to {setting.high:g}" if setting.high < MOST_COUNT else f", at least {setting.low:g}"


def _default(setting: Setting) -> str:
    if setting.default is None:
        return ""
    if isinstance(setting.default, bool):
        return str(setting.default).lower()
    return f"{setting.default} s" if setting.unit in units.DURATIONS else f"{setting.default}"


_DEFAULTS: Final = (
    "`objectives.errorRate`",
    "`tuning.workers`",
    "`tuning.cache`",
    "`cache.ttlSeconds`",
    "breaker: failure rate, %",
    "breaker: wait, s",
)


def _defaults(preset: Preset) -> tuple[str, ...]:
    def told(policy: Policy) -> tuple[str, ...]:
        workers, cache, breaker = policy.workers, policy.cache, policy.breaker
        return (
            f"{(policy.objectives.error_ratio or 0) * 100:g} %",
            _range(Range(workers.min, workers.max, workers.initial)),
            _range(cache.max_bytes, 2**20, " MiB"),
            _range(cache.ttl_seconds),
            _range(breaker.failure_rate_threshold_percent),
            _range(breaker.wait_duration_in_open_state_seconds),
        )

    usual = told(generic.PRESET.defaults)
    return preset.name, *("" if one == other else one for one, other in zip(told(preset.defaults), usual, strict=True))


def _range(given: Range | None, unit: int = 1, suffix: str = "") -> str:
    if given is None:
        return ""
    start = "" if given.initial is None else f", from {given.initial / unit:g}{suffix}"
    return f"{given.min / unit:g} to {given.max / unit:g}{suffix}{start}"


def _own_names(metrics: Metrics) -> str:
    """Names of a preset's metrics that are not the contract's."""
    ours = set(signature.metric_names(CONTRACT))
    return ", ".join(f"`{name}`" for name in signature.metric_names(metrics) if name not in ours)


_SIGNALS: Final = "<!-- written by `python -m agentscaler.frameworks.docs` -->\n"
_PODS: Final = {"sum": "sum of", "min": "lowest", "max": "highest", "avg": "mean", "count": "number of pods with"}


def signals(page: str) -> str:
    """The page of the signals with its table written anew, up to the next blank line."""
    before, mark, rest = page.partition(_SIGNALS)
    rows = ((f"`{name}`", source.unit, _origin(source)) for name, source in CATALOGUE.items())
    table = "\n".join(_table(("signal", "unit", "query"), rows))
    return before + mark + table + "".join(rest.partition("\n\n")[1:])


def _origin(source: Source) -> str:
    """Its metric, and what is made of it."""
    carried = getattr(CONTRACT, source.metric, None) or ()
    names = " else ".join(f"`{_selector(each)}`" for each in (carried if isinstance(carried, tuple) else (carried,)))
    of_pods = "" if source.window and source.pods == "sum" else f"{_PODS[source.pods]} "
    made = names and f"{of_pods}{'rate of ' if source.window else ''}{names}"
    first, *rest = filter(None, (made, source.about))
    return "; ".join([f"{first} over {source.window} s" if source.window else first, *rest])


def _selector(metric: Metric) -> str:
    """The metric as PromQL has it; which container is meant, the page says."""
    matchers = [f'{label}="{value}"'.replace('="~', '=~"') for label, value in metric.matchers if label != "container"]
    return f"{metric.name}{{{','.join(matchers)}}}" if matchers else metric.name


def main() -> int:
    """Write or check both pages."""
    docs, check = repository() / "docs", "--check" in sys.argv[1:]
    page = (docs / "concepts/metrics.md").read_text(encoding="utf-8")
    return max(
        write(docs / "how-to/frameworks/index.md", generate(), check=check),
        write(docs / "concepts/metrics.md", signals(page), check=check),
    )


if __name__ == "__main__":
    sys.exit(main())
