"""Generate the pages of docs/how-to/frameworks, and the reference of their settings files, from the presets."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.catalog.signals import CONTRACT
from agentscaler.core.model.policy import Range
from agentscaler.frameworks import generic, signature
from agentscaler.frameworks.adapter import MAX_INTEGER, Adapter, Enforced, Feed, Place, Setting, Unit
from agentscaler.frameworks.preset import Preset
from agentscaler.frameworks.registry import PRESETS
from agentscaler.policy.convert import to_policy
from agentscaler.policy.merge import with_defaults
from hack import markdown

_APPLIED_BY: Final = {Enforced.FRAMEWORK: "The framework applies", Enforced.AGENT: "Your code must apply"}
_SOURCES: Final = {
    Feed.WORKERS: "Workers",
    Feed.POOL: "Workers, as a lower bound",
    Feed.CACHE_ENTRIES: "Cache size in entries",
    Feed.BREAKER_FAILURES: "Failures that open the breaker",
}
"""The other feeds are plain keys of tuning.json."""


def presets() -> Iterator[Preset]:
    """Yield the presets that have a page. The generic preset is described by the agent contract."""
    return (preset for preset in PRESETS.values() if preset is not generic.PRESET)


def regions(root: Path, preset: Preset) -> Iterator[Iterable[str]]:
    """Yield the generated parts of a framework's page: its manifest, if examples/ has one, and its preset."""
    example = root / "examples" / f"{preset.name}.yaml"
    if example.exists():
        manifest = _manifest(example.read_text(encoding="utf-8"))
        yield [f"```yaml\n{manifest}```"]
    yield _preset(preset)


def _manifest(example: str) -> str:
    """Return an example without its opening comment, and without the objects of a broker."""
    documents = re.sub(r"\A(#.*\n)+", "", example).split("---\n")
    return "---\n".join(each for each in documents if "agentscaler.dev/" in each or "kind: ConfigMap" in each)


def _preset(preset: Preset) -> Iterator[str]:
    yield "## Preset"
    yield markdown.wrap(
        f"`spec.framework: {preset.name}` selects the framework's *preset*, a set of metric names and defaults. "
        f"It was checked against {preset.checked}."
    )
    standard = set(signature.metric_names(CONTRACT))
    if own := [f"`{name}`" for name in signature.metric_names(preset.metrics) if name not in standard]:
        yield markdown.wrap(f"Without a gate, the operator reads these metrics: {', '.join(own)}.")
    usual = _defaults(generic.PRESET)
    if differing := [(f"`spec.{field}`", text) for field, text in _defaults(preset).items() if text != usual[field]]:
        has_cache = any(field.startswith("`spec.tuning.cache") for field, _ in differing)
        exception = ", except those of the cache if you use `spec.gate.cache`" if has_cache else ""
        yield f"The preset changes these defaults{exception}:"
        yield markdown.table(("Field", "Default"), differing + _queue_defaults(preset))
        if any(text == "`Off`" for _, text in differing):
            yield "The operator does not tune a setting whose mode is `Off`."
        if _has_own_most_workers(preset):
            yield markdown.wrap(
                "Behind the gate, the [usual maximum](../../reference/api.md#spectuningworkersmax) of the workers "
                "applies instead, unless you set `spec.delivery.mode: Restart`."
            )
    if preset.adapter is None:
        return
    if _is_read_by_framework(preset.adapter):
        yield "## Settings"
        yield from _settings(preset.adapter, "index.md")
    else:
        reference = f"../../reference/framework-settings.md#{preset.name}"
        yield markdown.wrap(f"The [reference]({reference}) lists the keys of `{preset.adapter.file}`.")


def generate_reference() -> Iterator[str]:
    """Yield the generated blocks of the page with the settings that only the user's code can apply."""
    for preset in presets():
        if preset.adapter is not None and not _is_read_by_framework(preset.adapter):
            yield f"## {preset.name}"
            yield from _settings(preset.adapter, "../how-to/frameworks/index.md")


def _has_own_most_workers(preset: Preset) -> bool:
    tuning = preset.defaults.tuning
    return tuning is not None and tuning.workers is not None and tuning.workers.max is not None


def _is_read_by_framework(adapter: Adapter) -> bool:
    return any(each.enforced is Enforced.FRAMEWORK for each in adapter.settings)


def _queue_defaults(preset: Preset) -> list[tuple[str, str]]:
    if preset.queue is None:
        return []
    values = {
        "tuning.workers.initial": preset.queue.jobs_per_pod,
        "tuning.replicas.externalDemand.template": preset.queue.template,
        "tuning.replicas.externalDemand.runningTemplate": preset.queue.running_template,
    }
    return [(f"`spec.{field}`", f"`{value}`") for field, value in values.items() if value]


def _settings(adapter: Adapter, index: str) -> Iterator[str]:
    in_file = [each for each in adapter.settings if each.place is not Place.CODE]
    text = f"With this preset, the operator writes the [settings file]({index}#settings-files) `{adapter.file}`."
    if any(each.optional for each in in_file):
        text += " It writes a setting marked † only if your base file already has its section."
    if adapter.entry_bytes:
        text += f" Unless metrics report the mean size of a cache entry, it assumes {adapter.entry_bytes:,.0f} bytes."
    yield markdown.wrap(text)
    for enforced, delivery in dict.fromkeys((each.enforced, _delivery(each)) for each in in_file):
        yield markdown.wrap(f"{_APPLIED_BY[enforced]} these settings, which {delivery}:")
        yield _table(adapter, [each for each in in_file if (each.enforced, _delivery(each)) == (enforced, delivery)])
    if not all(each.hot for each in in_file):
        yield "Mode `Restart` requires `spec.template`, so it is not available for an adopted Deployment."
    if in_code := [each for each in adapter.settings if each.place is Place.CODE]:
        yield "These settings exist only in code. To tune them, set them from `tuning.json`:"
        yield _table(adapter, in_code)


def _delivery(setting: Setting) -> str:
    """Return when a setting is written, as the end of a sentence."""
    if setting.hot:
        return "can change live"
    with_restart = "or follow the workers with `spec.delivery.mode: Restart`"
    if setting.is_pool(behind_gate=False):
        return f"are sized for `spec.tuning.workers.max`, {with_restart}"
    if setting.is_pool(behind_gate=True):
        return f"are sized for `spec.tuning.workers.max` behind the gate, {with_restart}"
    return "need `spec.delivery.mode: Restart`"


def _table(adapter: Adapter, settings: list[Setting]) -> str:
    """Format settings as a table with one row for each source, followed by their notes."""
    by_source: defaultdict[str, list[str]] = defaultdict(list)
    by_note: defaultdict[str, list[str]] = defaultdict(list)
    for each in settings:
        name = f"`{adapter.name(each)}`"
        by_source[_source(each)].append(f"{name}{'†' * (each.optional and each.written)}{_format(each)}")
        if each.note:
            by_note[each.note].append(name)
    table = markdown.table(("Derived from", "Settings"), ((key, ", ".join(names)) for key, names in by_source.items()))
    notes = markdown.bullets(f"{', '.join(names)}: {markdown.escape(note)}" for note, names in by_note.items())
    return f"{table}\n\n{notes}".rstrip()


def _source(setting: Setting) -> str:
    factor = "" if setting.ratio == 1 else f", times {setting.ratio:g}"
    return _SOURCES.get(setting.feed, f"`{setting.feed.value}`") + factor


def _format(setting: Setting) -> str:
    """Return the unit and the bounds in parentheses, or nothing for a plain count."""
    text = f"{setting.unit.value}{_bounds(setting)}"
    return "" if text == Unit.COUNT.value else f" ({text})"


def _bounds(setting: Setting) -> str:
    if setting.low <= 1 and setting.high == MAX_INTEGER:
        return ""
    return f", {setting.low:g} to {setting.high:g}" if setting.high < MAX_INTEGER else f", at least {setting.low:g}"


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
