"""A watch cache of one kind. It stores parsed values, and only of the objects that somebody wants.

Of every other object that its watches deliver, it keeps only the name. That is enough to know whether a new query needs
a read, and it means that unrelated objects cost almost no memory, however large they are.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any, Final, Generic, NamedTuple, TypeVar

from agentscaler.kube.client.api import Listing, named, reads_within
from agentscaler.kube.client.connection import Body
from agentscaler.kube.client.errors import KubeError, Unavailable
from agentscaler.kube.client.paths import Resource, access
from agentscaler.kube.watch.queries import Queries, Query, Wanted
from agentscaler.kube.watch.reflector import Reflector
from agentscaler.kube.watch.selector import Selector
from agentscaler.kube.watch.store import version_number
from agentscaler.kube.watch.stream import Watcher
from agentscaler.tasks.background import BackgroundReads, Read

T = TypeVar("T")

READ_SECONDS = 10.0
"""A first read counts as failed after this time."""
MAX_NAMESPACE_WATCHES = 50
"""Above this number of namespaces, one watch of the cluster replaces the watches of single namespaces."""

_MAX_SINGLE_READS: Final = 10
"""If more queries of a namespace are new, one LIST of the namespace loads them all."""
_UNPARSED: Final = object()

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class WatchSpec(Generic[T]):
    """What a cache watches and what it keeps."""

    resource: Resource
    parse: Callable[[Body], T | None]
    """Returns the value to keep, or None for an object that does not count. It may run in a thread."""
    labels: Selector = field(default_factory=Selector)
    """A filter that the API server applies."""
    key: Callable[[Body], str] | None = None
    """Returns the key by which queries find an object, if that is not its name."""
    optional: bool = False
    """Whether it is normal that the cluster does not have this kind."""


class View(NamedTuple, Generic[T]):
    """The result of a query. No values mean that there is no such object only if there is no error."""

    values: tuple[T, ...]
    loaded: bool
    """Whether the values are at least the last known state."""
    error: KubeError | None
    """Why the values are not current."""


@dataclass(slots=True)
class _Entry:
    key: str
    version: int
    value: Any
    wanted: tuple[Wanted, ...]


class _Item(NamedTuple):
    """An object of a LIST. The value is `_UNPARSED` if nobody wanted it."""

    namespace: str
    name: str
    key: str
    version: int
    labels: Mapping[str, str]
    value: Any


@dataclass(slots=True)
class _Namespace:
    queries: Queries = field(default_factory=Queries)
    entries: dict[str, _Entry] = field(default_factory=dict)
    """The wanted objects, by name."""
    skipped: dict[str, str] = field(default_factory=dict)
    """The keys of all other objects, by name."""


_Changes = dict[tuple[str, str], int]
"""The resourceVersions of the changes that arrived during a LIST, by namespace and name."""


class Cache(Generic[T]):
    """The wanted objects of one kind. It watches only while something is wanted.

    A kind with a label filter takes one watch of the cluster. Any other takes one watch for each namespace that has a
    query, so that the API server does not send the rest of the cluster.
    """

    def __init__(
        self, watcher: Watcher, kind: WatchSpec[T], changed: Callable[[str], None], *, clusterwide: bool = True
    ) -> None:
        """Create an empty cache.

        Args:
            watcher: Reads from the API server.
            kind: What to watch.
            changed: Called with each user of a query whose values have changed.
            clusterwide: Whether the operator may watch the whole cluster.
        """
        self.kind = kind
        self._watcher = watcher
        self._changed = changed
        self._clusterwide = clusterwide
        self._namespaces: dict[str, _Namespace] = {}
        self._active: set[str] = set()
        """The namespaces that have queries."""
        self._reflectors: dict[str, Reflector] = {}
        """By namespace; "" is the cluster."""
        self._unloaded: dict[str, set[Wanted]] = {}
        """The queries that are not loaded yet, by namespace."""
        self._reads: dict[object, _Changes] = {}
        self._fills: BackgroundReads[tuple[Wanted, ...]] = BackgroundReads()
        self._rescope = False

    @property
    def is_synced(self) -> bool:
        """Whether `sync` has nothing to do."""
        return not self._rescope and not any(self._loadable())

    def waiting_users(self) -> Iterator[str]:
        """Yield the users of the queries whose first read has neither succeeded nor failed."""
        for scope, reflector in self._reflectors.items():
            if not reflector.attempted.is_set() and time.monotonic() < reflector.started_at + READ_SECONDS:
                for namespace in (scope,) if scope else self._active:
                    for wanted in self._namespaces[namespace].queries.wanted.values():
                        yield from wanted.users
        for namespace, queries in self._unloaded.items():
            its = self._reflector(namespace)
            if its is None or its.error is None:
                yield from (user for wanted in queries if wanted.error is None for user in wanted.users)

    def want(self, query: Query, user: str) -> None:
        """Keep the objects that match a query from the next `sync` on, and report their changes to `user`."""
        space = self._space(query.namespace)
        wanted = space.queries.wanted.get(query)
        if wanted is None:
            wanted = space.queries.add(query)
            self._unloaded.setdefault(query.namespace, set()).add(wanted)
            self._rescope |= query.namespace not in self._active
            self._active.add(query.namespace)
        if user not in wanted.users:
            wanted.users = (*wanted.users, user)

    def release(self, query: Query, user: str) -> None:
        """Undo `want`."""
        space = self._namespaces[query.namespace]
        wanted = space.queries.wanted[query]
        wanted.users = tuple(each for each in wanted.users if each != user)
        if wanted.users:
            return
        space.queries.remove(query)
        self._drop_unloaded(wanted)
        for name in wanted.names:
            entry = space.entries[name]
            entry.wanted = tuple(each for each in entry.wanted if each is not wanted)
            if not entry.wanted:
                space.skipped[name] = space.entries.pop(name).key
        if not space.queries.wanted:
            self._active.discard(query.namespace)
            self._stop_unused()

    def get(self, query: Query) -> View[T]:
        """Return the values of the objects that match a query."""
        space, reflector = self._namespaces.get(query.namespace), self._reflector(query.namespace)
        wanted = space.queries.wanted.get(query) if space is not None else None
        error = reflector.error if reflector is not None else None
        if space is None or wanted is None or not wanted.loaded:
            error = error or (wanted.error if wanted is not None else None)
            if error is None:
                asked = access("GET", self.kind.resource.path(query.namespace))
                error = Unavailable(f"cannot {asked}: the first request has not finished", access=asked)
            return View((), loaded=False, error=error)
        values = tuple(value for name in wanted.names if (value := space.entries[name].value) is not None)
        for value in values:
            if isinstance(value, KubeError):
                return View((), loaded=False, error=value)
        return View(values, loaded=True, error=error)

    async def sync(self, until: float = inf) -> None:
        """Start the watches that new queries need, and load these queries. A failure shows in `get`.

        Args:
            until: When to stop waiting, in monotonic seconds. The reads continue, and `waiting_users` shows for whom.
        """
        # The watch of the operator's own objects in the whole cluster is not the read of any one namespace.
        is_shared = self._clusterwide and bool(self.kind.labels.terms)
        for reflector in self._start_needed() if self._rescope else ():
            end = min(reflector.started_at + READ_SECONDS, inf if is_shared else until)
            with suppress(TimeoutError):
                async with asyncio.timeout(end - time.monotonic()):
                    await reflector.attempted.wait()
        if self._unloaded:
            with reads_within(READ_SECONDS):
                await self._load(until)

    def wrote(self, body: Body) -> None:
        """Store the response to one of the operator's writes, so that no later read is older than the write."""
        metadata = body["metadata"]
        reflector = self._reflector(metadata["namespace"])
        if reflector is None or version_number(metadata["resourceVersion"]) <= reflector.version:
            return  # The watch was faster.
        self._apply("MODIFIED" if self.kind.labels.matches(metadata.get("labels") or {}) else "DELETED", body)

    def close(self) -> None:
        """Stop all watches and reads."""
        self._fills.close()
        self._stop_watches()

    def _stop_watches(self) -> None:
        for reflector in self._reflectors.values():
            reflector.stop()
        self._reflectors.clear()

    def _space(self, namespace: str) -> _Namespace:
        return self._namespaces.get(namespace) or self._namespaces.setdefault(namespace, _Namespace())

    def _reflector(self, namespace: str) -> Reflector | None:
        return self._reflectors.get("") or self._reflectors.get(namespace)

    def _start_needed(self) -> list[Reflector]:
        self._rescope = False
        if "" in self._reflectors or not self._active:
            return []
        scopes = self._active - self._reflectors.keys()
        if self._clusterwide and (self.kind.labels.terms or len(self._active) > MAX_NAMESPACE_WATCHES):
            self._stop_watches()
            scopes = {""}
        selectors = {"labelSelector": self.kind.labels.text} if self.kind.labels.terms else {}
        for scope in scopes:
            self._reflectors[scope] = Reflector(
                self._watcher,
                self.kind.resource.path(scope),
                selectors,
                relist=partial(self._relist, scope),
                event=self._apply,
                optional=self.kind.optional,
            )
        return [self._reflectors[scope] for scope in scopes]

    def _stop_unused(self) -> None:
        for scope in list(self._reflectors):
            if not self._active or (scope and scope not in self._active):
                self._reflectors.pop(scope).stop()
        if "" not in self._reflectors:
            self._namespaces = {name: self._namespaces[name] for name in self._active}

    async def _list(self, namespace: str, labels: str = "", fields: str = "") -> Listing:
        return await self._watcher.api.list(
            self.kind.resource.path(namespace),
            resource_version="",
            label_selector=",".join(filter(None, (self.kind.labels.text, labels))),
            field_selector=fields,
            keep=self._item,
        )

    @contextmanager
    def _noting_changes(self) -> Iterator[_Changes]:
        token = object()
        try:
            yield self._reads.setdefault(token, {})
        finally:
            del self._reads[token]

    async def _relist(self, scope: str) -> int:
        """Make the cache equal to a LIST, except for the operator's writes that are newer than the LIST."""
        covered = [each for name, queries in self._unloaded.items() if scope in {"", name} for each in queries]
        with self._noting_changes() as newer:
            listing = await self._list(scope)
        version = version_number(listing.list_version)
        spaces = [(name, space) for name, space in self._namespaces.items() if scope in {"", name}]
        listed = {(item.namespace, item.name) for item in listing}
        for namespace, space in spaces:
            for name in [*space.entries, *space.skipped]:
                if (namespace, name) not in listed and newer.get((namespace, name), 0) <= version:
                    self._remove(space, name)
        for item in listing:
            if newer.get((item.namespace, item.name), 0) <= item.version:
                self._put(item)
        self._mark_loaded(covered)
        return version

    async def _load(self, until: float) -> None:
        """Load the new queries. A read is needed only if the watch has skipped an object that could match."""
        missing: dict[str, list[Wanted]] = {}
        for wanted in list(self._loadable()):
            if self._may_lack(wanted.query):
                missing.setdefault(wanted.query.namespace, []).append(wanted)
            else:
                self._mark_loaded((wanted,))
        reads: dict[tuple[Wanted, ...], Read] = {}
        for namespace, queries in missing.items():
            if len(queries) > _MAX_SINGLE_READS or self.kind.key is not None:
                reads[tuple(queries)] = partial(self._fill, namespace, queries)
                continue
            for wanted in queries:
                _, key, selector = wanted.query
                how = {"fields": named(key)} if selector is None else {"labels": selector.text}
                reads[(wanted,)] = partial(self._fill, namespace, [wanted], **how)
        # A read that has hung before is likely to hang again.
        retries = [key for key in reads if all(isinstance(wanted.error, Unavailable) for wanted in key)]
        self._fills.start({key: reads.pop(key) for key in retries})
        await self._fills.run(reads, until)

    def _loadable(self) -> Iterator[Wanted]:
        """Yield the new queries that are not being read, and whose watch is open. The others wait for it."""
        being_read = {wanted for key in self._fills.running for wanted in key}
        for namespace, queries in self._unloaded.items():
            reflector = self._reflector(namespace)
            if reflector is not None and reflector.error is None:
                yield from queries - being_read

    def _may_lack(self, query: Query) -> bool:
        space = self._namespaces[query.namespace]
        if query.selector is not None:
            return bool(space.skipped or space.entries)  # Labels are not kept.
        return query.key in (space.skipped if self.kind.key is None else space.skipped.values())

    async def _fill(self, namespace: str, queries: Collection[Wanted], **how: str) -> None:
        """Add the objects of a LIST while the watch is running. Whichever has the newer version wins."""
        reflector = self._reflector(namespace)
        lists = reflector.lists if reflector is not None else 0
        try:
            with self._noting_changes() as newer:
                listing = await self._list(namespace, **how)
        except KubeError as error:
            for wanted in queries:
                wanted.error = error
            return
        if reflector is None or reflector is not self._reflector(namespace) or reflector.lists != lists:
            return  # A relist has replaced the content, and this response may be older.
        entries = self._space(namespace).entries
        for item in listing:
            known = entries[item.name].version if item.name in entries else 0
            if item.value is not _UNPARSED and max(newer.get((namespace, item.name), 0), known) <= item.version:
                self._put(item)
        self._mark_loaded(queries)

    def _mark_loaded(self, queries: Collection[Wanted]) -> None:
        for wanted in queries:
            wanted.loaded, wanted.error = True, None
            self._drop_unloaded(wanted)
        self._notify(wanted for wanted in queries if wanted.names)

    def _drop_unloaded(self, wanted: Wanted) -> None:
        others = self._unloaded.get(wanted.query.namespace, set())
        others.discard(wanted)
        if not others:
            self._unloaded.pop(wanted.query.namespace, None)

    def _apply(self, event: str, body: Body) -> None:
        metadata = body["metadata"]
        namespace, name, version = metadata["namespace"], metadata["name"], version_number(metadata["resourceVersion"])
        space = self._space(namespace)
        if name in space.entries and space.entries[name].version > version:
            return  # A write response or a LIST was ahead of the watch.
        for changes in self._reads.values():
            changes[namespace, name] = version
        if event == "DELETED":
            self._remove(space, name)
            if not space.skipped and namespace not in self._active:
                del self._namespaces[namespace]  # Namespaces may come and go, for example one for each pull request.
        else:
            self._put(self._item(body))

    def _item(self, body: Body) -> _Item:
        """Reduce an object to what the cache keeps. For a LIST this runs in a thread, so it changes nothing."""
        metadata = body["metadata"]
        namespace, name, version = metadata["namespace"], metadata["name"], version_number(metadata["resourceVersion"])
        key, labels = name if self.kind.key is None else self.kind.key(body), metadata.get("labels") or {}
        space = self._namespaces.get(namespace)
        if space is None or not space.queries.matching(key, labels):
            return _Item(namespace, name, key, version, {}, _UNPARSED)
        known = space.entries.get(name)
        value = known.value if known is not None and known.version == version else self._parse(body)
        return _Item(namespace, name, key, version, labels, value)

    def _parse(self, body: Body) -> T | KubeError | None:
        try:
            return self.kind.parse(body)
        except Exception as error:  # An unusual object must affect only those who want it.
            namespace, name = body["metadata"]["namespace"], body["metadata"]["name"]
            asked = access("GET", self.kind.resource.path(namespace, name))
            logger.exception("object cannot be parsed", extra={"kind": asked.kind, "namespace": namespace})
            return Unavailable(f"cannot parse {asked.kind} {namespace}/{name}: {error!r}", access=asked)

    def _put(self, item: _Item) -> None:
        space = self._space(item.namespace)
        wanted = () if item.value is _UNPARSED else space.queries.matching(item.key, item.labels)
        if not wanted:
            self._remove(space, item.name)
            space.skipped[item.name] = item.key
            return
        old = space.entries.get(item.name)
        if old is not None and old.wanted == wanted and old.value == item.value:
            old.version = item.version
            return
        before = old.wanted if old is not None else ()
        space.skipped.pop(item.name, None)
        space.entries[item.name] = _Entry(item.key, item.version, item.value, wanted)
        for each in before:
            del each.names[item.name]
        for each in wanted:
            each.names[item.name] = None
        self._notify({*before, *wanted})

    def _remove(self, space: _Namespace, name: str) -> None:
        space.skipped.pop(name, None)
        if (entry := space.entries.pop(name, None)) is not None:
            for each in entry.wanted:
                del each.names[name]
            self._notify(entry.wanted)

    def _notify(self, queries: Iterable[Wanted]) -> None:
        for user in [user for wanted in queries if wanted.loaded for user in wanted.users]:
            self._changed(user)
