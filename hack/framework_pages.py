"""Generate the metrics, defaults and settings on each page of docs/how-to/frameworks from the framework's preset."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.catalog.signals import CONTRACT
from agentscaler.core.model.policy import Range
from agentscaler.frameworks import generic, signature, units
from agentscaler.frameworks.adapter import MAX_INTEGER, Adapter, Enforced, Feed, Place, Setting
from agentscaler.frameworks.preset import Preset
from agentscaler.frameworks.registry import PRESETS
from agentscaler.policy.convert import to_policy
from agentscaler.policy.merge import with_defaults
from hack import markdown

_APPLIED_BY: Final = {Enforced.FRAMEWORK: "the framework", Enforced.AGENT: "your code"}
_SOURCES: Final = {
    Feed.WORKERS: "the workers per pod",
    Feed.POOL: "the workers per pod, as a lower bound",
    Feed.CACHE_ENTRIES: "`cache.maxBytes` divided by the mean entry size",
    Feed.BREAKER_FAILURES: "the breaker's failure rate times its minimum number of calls",
}
"""The other feeds are plain keys of tuning.json."""


def presets() -> Iterator[Preset]:
    """Yield the presets that have a page. The generic preset is described by the agent contract."""
    return (preset for preset in PRESETS.values() if preset is not generic.PRESET)


def generate(preset: Preset) -> Iterator[str]:
    """Yield the generated blocks of a framework's page."""
    yield "## Verified version"
    yield markdown.wrap(f"This page was checked against {preset.checked}.")
    standard = set(signature.metric_names(CONTRACT))
    if own := [name for name in signature.metric_names(preset.metrics) if name not in standard]:
        yield "## Metrics"
        yield "If the agent exports these metrics and has no gate, the operator reads them:"
        yield markdown.bullets(f"`{name}`" for name in own)
    usual = _defaults(generic.PRESET)
    if differing := [(f"`{field}`", text) for field, text in _defaults(preset).items() if text != usual[field]]:
        yield "## Defaults"
        text = f"`spec.framework: {preset.name}` changes these [defaults](../../reference/api.md) of `spec`."
        has_cache = any(field.startswith("`tuning.cache") for field, _ in differing)
        yield f"{text}\nWith `gate.cache`, the cache has the gate's defaults instead." if has_cache else text
        yield markdown.table(("Field", "Default"), differing + _queue_defaults(preset))
    if preset.adapter is not None:
        yield from _settings(preset.adapter)


def _queue_defaults(preset: Preset) -> list[tuple[str, str]]:
    if preset.queue is None:
        return []
    values = {
        "tuning.workers.initial": preset.queue.jobs_per_pod,
        "tuning.replicas.externalDemand.template": preset.queue.template,
        "tuning.replicas.externalDemand.runningTemplate": preset.queue.running_template,
    }
    return [(f"`{field}`", f"`{value}`") for field, value in values.items() if value]


def _settings(adapter: Adapter) -> Iterator[str]:
    tuned = adapter.settings
    yield "## Settings"
    yield markdown.wrap(
        f"The operator writes these settings to `{adapter.file}`. "
        "[Settings files](index.md#settings-files) explains the columns."
    )
    yield _table(adapter, [each for each in tuned if each.place is not Place.CODE])
    if any(each.optional and each.written for each in tuned):
        yield "A setting marked † is written only if your base file already has its section."
    if adapter.entry_bytes:
        yield f"Unless metrics report the mean size of a cache entry, it is taken as {adapter.entry_bytes:,.0f} bytes."
    if in_code := [each for each in tuned if each.place is Place.CODE]:
        yield "These settings exist only in code. To tune them, read `tuning.json` in your agent and set them from it:"
        yield _table(adapter, in_code)


def _table(adapter: Adapter, settings: list[Setting]) -> str:
    """Format settings as a table, followed by their notes."""
    rows = (
        (
            f"`{adapter.name(each)}`{' †' * (each.optional and each.written)}",
            f"{each.unit.value}{_bounds(each)}",
            _default(each),
            _source(each),
            "yes" if each.hot else "no",
            _APPLIED_BY[each.enforced],
        )
        for each in settings
    )
    notes = markdown.bullets(f"`{adapter.name(each)}`: {markdown.escape(each.note)}" for each in settings if each.note)
    table = markdown.table(("Setting", "Unit", "Default", "Derived from", "Live", "Applied by"), rows)
    return f"{table}\n\n{notes}".rstrip()


def _source(setting: Setting) -> str:
    factor = "" if setting.ratio == 1 else f"{setting.ratio:g} times "
    return factor + _SOURCES.get(setting.feed, f"`{setting.feed.value}`")


def _bounds(setting: Setting) -> str:
    if setting.low <= 1 and setting.high == MAX_INTEGER:
        return ""
    return f", {setting.low:g} to {setting.high:g}" if setting.high < MAX_INTEGER else f", at least {setting.low:g}"


def _default(setting: Setting) -> str:
    if setting.default is None:
        return ""
    return f"{setting.default} s" if setting.unit in units.DURATIONS else f"{setting.default}"


def _defaults(preset: Preset) -> dict[str, str]:
    policy = to_policy(with_defaults(AgentDeploymentSpec.model_construct(), preset.defaults))
    workers, cache, breaker = policy.workers, policy.cache, policy.breaker
    return {
        "objectives.errorRate": f"{(policy.objectives.error_ratio or 0) * 100:g}%",
        "tuning.workers.mode": f"`{workers.mode}`",
        "tuning.workers": _range(Range(workers.min, workers.max, workers.initial)),
        "tuning.cache.mode": f"`{cache.mode}`",
        "tuning.cache": _range(cache.max_bytes, 2**20, " MiB"),
        "tuning.cache.ttlSeconds": _range(cache.ttl_seconds),
        "tuning.circuitBreaker.mode": f"`{breaker.mode}`",
        "tuning.circuitBreaker.failureRateThresholdPercent": _range(breaker.failure_rate_threshold_percent),
        "tuning.circuitBreaker.waitDurationInOpenStateSeconds": _range(breaker.wait_duration_in_open_state_seconds),
    }


def _range(given: Range | None, unit: int = 1, suffix: str = "") -> str:
    if given is None:
        return "none"
    initial = "" if given.initial is None else f", initially {given.initial / unit:g}{suffix}"
    return f"{given.min / unit:g} to {given.max / unit:g}{suffix}{initial}"
