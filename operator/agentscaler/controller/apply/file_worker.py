"""Parses and renders the users' settings files in a thread, with a time limit, and remembers the results.

The TOML library needs minutes for some small files. Such a file must delay neither the event loop nor other namespaces.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable, Hashable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from cachetools import LRUCache

from agentscaler.core.model.settings import Settings
from agentscaler.frameworks.adapter import Adapter
from agentscaler.frameworks.errors import BrokenFile
from agentscaler.frameworks.render import Pools, Rendered, entry_bytes_of, render

MAX_CPU_SECONDS = 3.0
"""The limit for one file. An ordinary one of the largest allowed size takes a fraction of it."""
_CACHE_BYTES: Final = 32 * 2**20
_ENTRY_BYTES: Final = 1024
_FREE_SECONDS: Final = 0.1
_REST_FACTOR: Final = 4
"""After work beyond `_FREE_SECONDS`, a namespace waits this many times as long. The thread shares the loop's CPU."""
_THREAD: Final = ThreadPoolExecutor(1, thread_name_prefix="files")


class _OutOfTime(BaseException):
    """Not an `Exception`, so that no parser catches it."""


class _Outcome(NamedTuple):
    """A result or the reason why there is none. An exception would keep the parser's frames alive."""

    value: Any = None
    why: str = ""
    line: int | None = None
    size_bytes: int = _ENTRY_BYTES


class FileWorker:
    """Namespaces take turns, each with one file at a time. Results are cached, because every pass asks for them."""

    def __init__(self) -> None:
        self._known: LRUCache[Hashable, _Outcome] = LRUCache(_CACHE_BYTES, lambda outcome: outcome.size_bytes)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def render(
        self,
        namespace: str,
        adapter: Adapter,
        settings: Settings,
        base: str,
        *,
        entry_bytes: float,
        restart: bool,
        pools: Pools | None = None,
    ) -> Rendered:
        """Return the result of `render`.

        Raises:
            BrokenFile: As for `render`, or the file takes too long.
        """
        work = partial(render, adapter, settings, base, entry_bytes, restart=restart, pools=pools)
        outcome = await self._outcome(namespace, base, work)
        if outcome.why:
            raise BrokenFile(outcome.why, outcome.line)
        rendered: Rendered = outcome.value
        return rendered

    async def entry_bytes(
        self, namespace: str, adapter: Adapter, text: str, max_bytes: int | None, *, restart: bool
    ) -> float | None:
        """Return the result of `entry_bytes_of`, or None if the file takes too long."""
        work = partial(entry_bytes_of, adapter, text, max_bytes, restart=restart)
        found: float | None = (await self._outcome(namespace, text, work)).value
        return found

    async def _outcome(self, namespace: str, text: str, work: partial[Any]) -> _Outcome:
        key, too_slow = (work.func, work.args, *work.keywords.values()), (work.args[0], text)
        if known := self._known.get(key) or self._known.get(too_slow):
            return known
        async with self._turns.setdefault(namespace, asyncio.Lock()):
            if known := self._known.get(key) or self._known.get(too_slow):
                return known
            outcome, seconds = await asyncio.get_running_loop().run_in_executor(_THREAD, _limited, work)
            if outcome is None:  # With other settings, it would be just as slow.
                why = "the file takes too long to parse; replace long dotted keys with tables, or shorten the file"
                key, outcome = too_slow, _Outcome(why=why)
            rendered = outcome.value.text if isinstance(outcome.value, Rendered) else outcome.why
            size_bytes = _ENTRY_BYTES + sys.getsizeof(text) + sys.getsizeof(rendered)
            self._known[key] = outcome._replace(size_bytes=size_bytes)
            if seconds > _FREE_SECONDS:
                await asyncio.sleep(_REST_FACTOR * (seconds - _FREE_SECONDS))
            return outcome


def _limited(work: Callable[[], object]) -> tuple[_Outcome | None, float]:
    """Return the outcome, or None if the time ran out, and the CPU time in seconds."""
    began, calls, traced = time.thread_time(), 0, sys.gettrace()

    # A thread cannot be stopped from outside. The parsers are Python code, so a hook on their calls can stop them.
    def check(*_: object) -> None:
        nonlocal calls
        calls += 1
        if not calls % 256 and time.thread_time() - began > MAX_CPU_SECONDS:
            raise _OutOfTime

    outcome: _Outcome | None
    sys.settrace(check)
    try:
        outcome = _Outcome(work())
    except BrokenFile as error:
        outcome = _Outcome(why=str(error), line=error.line)
    except _OutOfTime:
        outcome = None
    finally:
        sys.settrace(traced)
    return outcome, time.thread_time() - began
