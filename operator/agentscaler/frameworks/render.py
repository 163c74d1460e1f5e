"""Renders the native settings file by putting the decided settings into the user's base file."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.settings import Settings
from agentscaler.frameworks import derive, files, units
from agentscaler.frameworks.adapter import Adapter, Feed, Format, Setting, Value
from agentscaler.frameworks.errors import BrokenFile


@dataclass(frozen=True, slots=True)
class Rendered:
    """A rendered native file."""

    text: str
    withheld: tuple[Setting, ...] = ()
    """Settings that should change but were not written, because they are read only at startup."""


@dataclass(frozen=True, slots=True)
class Pools:
    """How to size the pools that are read only at startup, if pods are not restarted for a change."""

    most_workers: int
    """`workers.max`. A pool of this size suffices for the whole life of a pod."""
    behind_gate: bool = False
    """Whether a gate limits the runs."""


def render(
    adapter: Adapter, settings: Settings, base: str, entry_bytes: float, *, restart: bool, pools: Pools | None = None
) -> Rendered:
    """Put the decided settings into a settings file and preserve everything else.

    Args:
        adapter: The framework's native settings.
        settings: The decided settings. A value that is not tuned keeps what the file says.
        base: The user's base file, or "" if there is none.
        entry_bytes: The mean size of a cache entry.
        restart: Whether settings that are read only at startup may be written.
        pools: Without `restart`, how to size the pools among those settings. With None, they are not written either.

    Raises:
        BrokenFile: The base file cannot be parsed, or a tuned setting has a value of the wrong type.
    """
    document = files.read(adapter.format, base)
    changes: list[tuple[Setting, Value]] = []
    withheld: list[Setting] = []
    for setting in adapter.settings:
        if not setting.written or (_is_optional(document, setting) and not document.has(setting.path[:-1])):
            continue
        most_workers = None if restart or setting.hot else _most_workers(setting, settings, pools)
        if most_workers is None and derive.value(setting, settings, entry_bytes, None) is None:
            continue  # Not tuned, so the value in the file does not matter.
        if not (restart or setting.hot) and not _is_readable(adapter, document, setting, base):
            withheld.append(setting)
            continue
        present = _present(adapter, document, setting, base)
        stated = present if present is not None else _default(setting)
        if most_workers is None:
            wanted = derive.value(setting, settings, entry_bytes, stated)
        else:
            wanted = derive.pool(most_workers * setting.ratio, stated)
        assert wanted is not None
        output = units.native(setting, wanted)
        known = stated if setting.feed is Feed.POOL else present
        if known is not None and units.ours(setting, output) == known:
            continue  # The file has the same value in another notation, or a pool that is large enough.
        if restart or setting.hot or most_workers is not None:
            changes.append((setting, output))
        elif stated is None or units.ours(setting, output) != stated:
            withheld.append(setting)
    for setting, output in changes:
        document.set(setting.path, output)
    text = document.text()
    _check(adapter, text, changes)
    return Rendered(text, tuple(withheld))


def entry_bytes_of(adapter: Adapter, text: str, max_bytes: int | None, *, restart: bool) -> float | None:
    """Recover the mean cache entry size with which a native file was rendered. Return None if that is not possible.

    Args:
        adapter: The framework's native settings.
        text: The current file.
        max_bytes: The cache size for which it was rendered.
        restart: As for `render`.
    """
    for setting in adapter.fed(Feed.CACHE_ENTRIES):
        if not (setting.hot or restart):
            continue
        try:
            present = _present(adapter, files.read(adapter.format, text), setting, text)
        except BrokenFile:
            return None
        low, high = units.limits(setting)
        if max_bytes and present is not None and low < present < high:
            return max_bytes / (present / setting.ratio)
    return None


def _most_workers(setting: Setting, settings: Settings, pools: Pools | None) -> int | None:
    """Return the workers for which a setting is sized once, or None if it is no pool."""
    if pools is None or not setting.is_pool(behind_gate=pools.behind_gate):
        return None
    return max(pools.most_workers, settings.workers or 0)


def _is_optional(document: files.Document, setting: Setting) -> bool:
    """Return whether the setting's section must not be added to this file."""
    if not setting.optional_with:
        return setting.optional
    try:
        return all(document.get(path) is not None for path in setting.optional_with)
    except BrokenFile:  # One of the keys is a table or a list, so the file is for another loader.
        return False


def _present(adapter: Adapter, document: files.Document, setting: Setting, text: str) -> float | None:
    """Return the value in the file, in the operator's unit."""
    try:
        return _ours(adapter, setting, document.get(setting.path))
    except BrokenFile as error:
        raise BrokenFile(str(error), error.line or files.line_of(text, setting.path)) from None
    except ValueError as error:
        raise BrokenFile(f"{adapter.name(setting)} {error}", files.line_of(text, setting.path)) from None


def _ours(adapter: Adapter, setting: Setting, value: Value | None) -> float | None:
    if adapter.format is Format.TOML and isinstance(value, str) and setting.unit not in units.DURATIONS:
        raise ValueError("must be a number without quotes")  # The other two formats accept a string for a number.
    return None if value is None else units.ours(setting, value)


def _is_readable(adapter: Adapter, document: files.Document, setting: Setting, text: str) -> bool:
    try:
        _present(adapter, document, setting, text)
    except BrokenFile:
        return False
    return True


def _default(setting: Setting) -> float | None:
    """Return the framework's default in the operator's unit. The default of a duration is already in seconds."""
    if setting.default is None or setting.unit in units.DURATIONS:
        return None if setting.default is None else float(setting.default)
    return units.ours(setting, setting.default)


def _check(adapter: Adapter, text: str, changes: list[tuple[Setting, Value]]) -> None:
    """Parse the result as the agent will, so that an unusual base file never leads to a wrong value being delivered."""
    document = files.read(adapter.format, text)
    for setting, output in changes:
        found = _present(adapter, document, setting, text)
        if found != units.ours(setting, output):
            line = files.line_of(text, setting.path)
            raise BrokenFile(
                f"{adapter.name(setting)} cannot be changed in place; write it as a plain key and value", line
            )
