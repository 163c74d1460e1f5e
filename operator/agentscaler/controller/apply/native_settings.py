"""The content of a framework's own settings file."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from agentscaler.api.gate import Gate
from agentscaler.controller.apply.file_worker import FileWorker
from agentscaler.controller.status.facts import Inputs, NativeFacts
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, Settings
from agentscaler.frameworks import derive
from agentscaler.frameworks.adapter import Adapter, Setting
from agentscaler.frameworks.errors import BrokenFile
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.render import Pools
from agentscaler.kube.read.live_state import ConfigMapFacts
from agentscaler.policy import choices
from agentscaler.stored import settings_file

_FILES = {preset.adapter.file for preset in PRESETS.values() if preset.adapter is not None}


@dataclass(frozen=True, slots=True)
class NativeFile:
    """The file of one object. Name and text are empty if the framework has none."""

    file: str = ""
    text: str | None = None
    """The desired content; None if the file must not exist because there is no valid base."""
    based: bool = False
    """The file is based on one that the user provides."""
    facts: NativeFacts = field(default_factory=NativeFacts)
    """What status reports about the file."""

    def data(self) -> dict[str, str]:
        """Return the file as ConfigMap data."""
        return {} if self.text is None else {self.file: self.text}

    def stale(self, facts: ConfigMapFacts) -> dict[str, None]:
        """Return a merge patch that removes leftover files of other frameworks."""
        return {name: None for name in facts.data if name in _FILES - {self.file if self.text is not None else ""}}

    def is_current(self, facts: ConfigMapFacts) -> bool:
        """Return whether the ConfigMap is already up to date."""
        return not self.stale(facts) and facts.data.get(self.file) == self.text


def file_of(inputs: Inputs) -> str:
    """Return the name of the file; empty if the framework has none."""
    adapter = _adapter(inputs)
    return adapter.file if adapter is not None else ""


async def native(
    worker: FileWorker, inputs: Inputs, settings: Settings, last_good: str | None, last_tuning: str | None
) -> NativeFile:
    """Render the file for the given settings.

    Args:
        worker: Does the parsing.
        inputs: The object in this reconcile pass.
        settings: The settings to deliver.
        last_good: The last written file, used as the base while the user's file is invalid or missing.
        last_tuning: The `tuning.json` that was written with it.
    """
    adapter, spec = _adapter(inputs), inputs.spec
    if adapter is None or spec is None or inputs.resolved is None:
        return NativeFile()
    restart, base = choices.delivery(spec).restart, inputs.live.base
    namespace, last = inputs.record.namespace, settings_file.settings_of(last_tuning) if last_tuning else None
    kept: float | None = None  # The entry size in the last file is used while metrics are missing.
    if last_good and last is not None:
        kept = await worker.entry_bytes(namespace, adapter, last_good, last.cache.max_bytes, restart=restart)
    entry_bytes = derive.mean_entry(_learned_entry_bytes(inputs.observation), kept, adapter.entry_bytes)
    settings = replace(settings, replicas=0)  # no file contains the replica count
    workers = inputs.resolved.policy.workers
    # The first pod starts before the workers are known, and it never reads its pools again.
    gets_workers = workers.mode is Mode.AUTO or settings.workers is not None
    pools = Pools(workers.max, behind_gate=_gate_limits_runs(inputs, spec.gate)) if gets_workers else None
    rendered = partial(
        worker.render, namespace, adapter, settings, entry_bytes=entry_bytes, restart=restart, pools=pools
    )
    wrong = NativeFacts(adapter.file)
    if base is None or base.text is not None:
        try:
            render_result = await rendered((base.text or "") if base else "")
        except BrokenFile as error:
            wrong = NativeFacts(adapter.file, broken=error)
        else:
            withheld = (adapter.name(each) for each in render_result.withheld if not _is_in_gate(each, spec.gate))
            shadowed = _shadowed(inputs, adapter, pools, restart=restart)
            facts = NativeFacts(adapter.file, shadowed=shadowed, withheld=tuple(withheld))
            return NativeFile(adapter.file, render_result.text, based=base is not None, facts=facts)
    if last_good is None:
        return NativeFile(adapter.file, facts=wrong)
    try:
        text = (await rendered(last_good)).text
    except BrokenFile:
        text = last_good
    return NativeFile(adapter.file, text, based=True, facts=wrong)


def _shadowed(inputs: Inputs, adapter: Adapter, pools: Pools | None, *, restart: bool) -> tuple[str, ...]:
    """Return the container's env variables that may override the file. Adopted Deployments are not checked.

    A setting that is not written, because the agent reads it only at startup, is the user's to set in either place.
    """
    containers = _agent_containers(inputs)
    # The API server validates `env` only when the Deployment is written.
    entries = (each for container in containers if isinstance(env := container.get("env"), list) for each in env)
    variable_names = {str(each.get("name")).lower() for each in entries if isinstance(each, dict)}
    variables = (
        adapter.variable(setting)
        for setting in adapter.settings
        if setting.written and (setting.hot or restart or (pools and setting.is_pool(behind_gate=pools.behind_gate)))
    )
    return tuple(variable for variable in variables if variable.lower() in variable_names)


def _gate_limits_runs(inputs: Inputs, gate: Gate | None) -> bool:
    """Return whether runs pass through a gate. The gate of a queue worker sees only its model calls."""
    if gate is None or gate.inbound is False or inputs.lacks_gate:
        return False
    if inputs.live.workload is not None:
        return not inputs.live.workload.template.gate_args.no_inbound
    has_port = any(container.get("ports") for container in _agent_containers(inputs))
    return has_port or gate.configures_inbound


def _is_in_gate(setting: Setting, gate: Gate | None) -> bool:
    """Return whether the gate has the tuned cache or circuit breaker, so that the framework's own need not follow."""
    if gate is None:
        return False
    parts = {SettingName.CACHE: gate.cache, SettingName.CIRCUIT_BREAKER: gate.providers}
    return any(part is not None and setting.feed.startswith(name) for name, part in parts.items())


def _agent_containers(inputs: Inputs) -> list[dict[str, Any]]:
    pod = (inputs.record.spec_raw.get("template") or {}).get("spec") or {}
    return [each for each in pod.get("containers") or () if each.get("name") == inputs.live.container]


def _adapter(inputs: Inputs) -> Adapter | None:
    return inputs.resolved.preset.adapter if inputs.resolved is not None else None


def _learned_entry_bytes(observation: Observation) -> float | None:
    size, entries = observation.value(SignalName.CACHE_BYTES), observation.value(SignalName.CACHE_ENTRIES)
    return size / entries if size and entries else None
