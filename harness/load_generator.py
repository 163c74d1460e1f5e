"""An open-loop Poisson request generator and its statistics."""

import asyncio
import math
import random
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from itertools import accumulate
from typing import Any, NamedTuple

import aiohttp

from harness.load_clients import Client, Outcome, Status, post

MAX_RATE_PER_SECOND = 200.0
MAX_OUTSTANDING = 2_000
MAX_KEYS = 100_000
ENDPOINT_REFRESH_SECONDS = 0.5
SERVICE = "service"  # the pod name in records of requests that a Service routed
_SERVICE_RETRY_SECONDS = 0.3
_CONNECT_ATTEMPTS, _SERVICE_ATTEMPTS = 3, 30  # a Service can briefly have no ready pod, and DNS can be slow
_LATENCY_STATUSES = ("ok", "timeout")

STATUSES: tuple[Status, ...] = ("ok", "error", "rejected", "lost", "timeout")


class Record(NamedTuple):
    """One request. Times are Unix seconds. `sent_at` is the due time, so that a busy generator hides no delay."""

    sent_at: float
    finished_at: float
    status: Status
    latency_seconds: float
    pod: str  # empty if no pod was ready or none accepted the connection
    queue_wait_seconds: float | None  # see `load_clients.Outcome`


@dataclass(frozen=True)
class Body:
    """The parameters of each request."""

    memory_factor: float | None = None
    keys: int = 0  # size of the key space (Zipf, exponent 1); 0 leaves the key to the agent
    pool_size: int = 0  # each run uses a connection from a pool of this size in its pod; 0: no pool

    def __post_init__(self) -> None:
        if not 0 <= self.keys <= MAX_KEYS:
            raise ValueError(f"keys must be 0..{MAX_KEYS}, not {self.keys}")
        if self.pool_size < 0:
            raise ValueError(f"pool_size must be at least 0, not {self.pool_size}")
        if self.memory_factor is not None and not self.memory_factor > 0:
            raise ValueError(f"memory_factor must be above 0, not {self.memory_factor}")


class Generator:
    """Starts runs at random times, and routes as a Kubernetes Service does.

    Each new connection goes to a random ready pod, regardless of its load. If the pod refuses the connection, the
    request goes to another pod. Nothing else is retried.

    Args:
        endpoints_url: The fleet's `/endpoints` URL with namespace and name, or None if a Service picks the pods.
        service_url: URL of that Service. A refused connection is retried shortly after. Pod names are then unknown.
        rate_per_second: Mean arrival rate.
        max_duration_seconds: Sending stops after this time.
        timeout_seconds: Timeout of one request.
        seed: Seed for arrival times, routing and keys.
        body: See `set_body`.
        keep_connections: Whether connections are reused. It needs `service_url`. A request on a stale connection is
            lost, unless the server announces that it closes the connection.
        client: Makes one run.

    Raises:
        ValueError: `keep_connections` is set without `service_url`.
    """

    def __init__(
        self,
        endpoints_url: str | None,
        *,
        service_url: str | None = None,
        rate_per_second: float,
        max_duration_seconds: float,
        timeout_seconds: float = 120.0,
        seed: int = 0,
        body: Body = Body(),
        keep_connections: bool = False,
        client: Client = post,
    ) -> None:
        if keep_connections and service_url is None:
            # The pod would be picked for each request, which would hide that keep-alive clients stay with their pod.
            raise ValueError("keep_connections needs a Service: without one, each request opens its own connection")
        self.records: list[Record] = []
        self.dropped: list[float] = []
        """Due times of the requests that were not sent because too many were outstanding."""
        self._endpoints_url = endpoints_url
        self._max_duration_seconds = max_duration_seconds
        self._timeout_seconds = timeout_seconds
        self._keep_connections = keep_connections
        self._client = client
        # Separate random streams, so that routing and keys do not affect the arrival times.
        self._arrivals, self._routing, self._keys = (
            random.Random(f"{seed} {use}") for use in ("arrivals", "routing", "keys")
        )
        self._changed = asyncio.Event()
        self._endpoints: dict[str, str] = {} if service_url is None else {SERVICE: service_url}
        self._in_flight = 0
        self.set_rate(rate_per_second)
        self.set_body(body)

    @property
    def in_flight(self) -> int:
        """The number of requests without a response."""
        return self._in_flight

    def set_rate(self, rate_per_second: float) -> None:
        """Change the rate immediately, and draw the time of the next arrival again.

        Raises:
            ValueError: The rate is outside 0..200.
        """
        if not 0 <= rate_per_second <= MAX_RATE_PER_SECOND:
            raise ValueError(f"the rate must be 0..{MAX_RATE_PER_SECOND:g} per second, not {rate_per_second}")
        self.rate_per_second = rate_per_second
        self._changed.set()

    def set_body(self, body: Body) -> None:
        """Change the body of future requests."""
        self.body = body
        self._key_weights = list(accumulate(1 / rank for rank in range(1, body.keys + 1)))

    async def run(self) -> None:
        """Send requests until the duration is over, then wait for the responses."""
        connector = aiohttp.TCPConnector(limit=0, force_close=not self._keep_connections)
        timeout = aiohttp.ClientTimeout()  # none, because a run can outlast its request and has its own
        async with aiohttp.ClientSession(connector=connector, timeout=timeout) as session, asyncio.TaskGroup() as tasks:
            await self._refresh(session)
            refresher = tasks.create_task(self._refresh_forever(session))
            async with asyncio.TaskGroup() as requests:
                await self._send(session, requests)
            refresher.cancel()

    async def _send(self, session: aiohttp.ClientSession, requests: asyncio.TaskGroup) -> None:
        start = due = time.monotonic()
        wall = time.time() - start
        while True:
            self._changed.clear()
            due += self._arrivals.expovariate(self.rate_per_second) if self.rate_per_second else math.inf
            over = start + self._max_duration_seconds
            if await self._changes_before(min(due, over)):
                due = time.monotonic()  # Poisson arrivals are memoryless, so a new draw from now is valid
            elif due > over:
                return
            elif self._in_flight >= MAX_OUTSTANDING:
                self.dropped.append(wall + due)
            else:
                self._in_flight += 1
                requests.create_task(self._request(session, wall + due))

    async def _changes_before(self, moment: float) -> bool:
        try:
            await asyncio.wait_for(self._changed.wait(), max(0.0, moment - time.monotonic()))
        except TimeoutError:
            return False
        return True

    async def _request(self, session: aiohttp.ClientSession, sent_at: float) -> None:
        status: Status = "error"
        pod, queue_wait = "", None
        refused: set[str] = set()
        body = self._draw_body()
        try:
            for _ in range(_SERVICE_ATTEMPTS if self._endpoints_url is None else _CONNECT_ATTEMPTS):
                candidate = self._pick(refused)
                if candidate is None:
                    break
                try:
                    status, queue_wait = await self._attempt(session, self._endpoints[candidate], body)
                except aiohttp.ClientConnectorError:
                    await asyncio.sleep(_SERVICE_RETRY_SECONDS if candidate == SERVICE else 0)
                    refused |= {candidate} - {SERVICE}
                else:
                    pod = candidate
                    break
        finally:
            self._in_flight -= 1
        now = time.time()
        self.records.append(Record(sent_at, now, status, now - sent_at, pod, queue_wait))

    async def _attempt(self, session: aiohttp.ClientSession, url: str, body: dict[str, Any]) -> Outcome:
        try:
            async with asyncio.timeout(self._timeout_seconds):
                return await self._client(session, url, body)
        except aiohttp.ClientConnectorError:
            raise
        except TimeoutError:
            return "timeout", None
        except (aiohttp.ClientError, ConnectionError):
            return "lost", None

    def _pick(self, refused: Iterable[str]) -> str | None:
        names = sorted(self._endpoints.keys() - set(refused))
        return self._routing.choice(names) if names else None

    def _draw_body(self) -> dict[str, Any]:
        body: dict[str, Any] = {}
        if self.body.memory_factor is not None:
            body["memory_factor"] = self.body.memory_factor
        if self.body.pool_size:
            body["pool_size"] = self.body.pool_size
        if self._key_weights:
            body["key"] = f"key-{self._keys.choices(range(self.body.keys), cum_weights=self._key_weights)[0]}"
        return body

    async def _refresh_forever(self, session: aiohttp.ClientSession) -> None:
        while True:
            await asyncio.sleep(ENDPOINT_REFRESH_SECONDS)
            await self._refresh(session)

    async def _refresh(self, session: aiohttp.ClientSession) -> None:
        if self._endpoints_url is None:
            return
        try:
            async with session.get(self._endpoints_url, timeout=aiohttp.ClientTimeout(total=2)) as response:
                response.raise_for_status()
                self._endpoints = {entry["pod"]: entry["url"] for entry in await response.json()}
        except (aiohttp.ClientError, TimeoutError):
            return  # keep the last known endpoints


@dataclass(frozen=True)
class Quantiles:
    """Quantiles in seconds, or None without samples."""

    p50: float | None
    p95: float | None
    p99: float | None


@dataclass(frozen=True)
class Stats:
    """Statistics of the finished requests that were due within a period."""

    since: float
    until: float
    finished: int
    counts: dict[str, int]
    dropped: int
    no_endpoint: int
    latency_seconds: Quantiles  # of successful and timed-out requests
    queue_wait_seconds: Quantiles
    reported_queue_waits: int
    late_share: float | None  # share of the reported queue waits above `late_seconds`
    over_latency_share: float | None  # share of those latencies above `latency_target_seconds`
    by_pod: dict[str, int]

    def as_dict(self) -> dict[str, Any]:
        """Return the statistics as JSON data."""
        return asdict(self)


def summarize(
    records: Iterable[Record],
    dropped: Iterable[float] = (),
    *,
    since: float = 0.0,
    until: float = math.inf,
    late_seconds: float = 5.0,
    latency_target_seconds: float = 30.0,
) -> Stats:
    """Return the statistics of the requests that were due in [since, until)."""
    phase = [record for record in records if since <= record.sent_at < until]
    counts = Counter(record.status for record in phase)
    latencies = sorted(record.latency_seconds for record in phase if record.status in _LATENCY_STATUSES)
    waits = sorted(record.queue_wait_seconds for record in phase if record.queue_wait_seconds is not None)
    return Stats(
        since=since,
        until=min(until, time.time()),
        finished=len(phase),
        counts={status: counts[status] for status in STATUSES},
        dropped=sum(since <= due < until for due in dropped),
        no_endpoint=sum(record.status == "error" and not record.pod for record in phase),
        latency_seconds=_quantiles(latencies),
        queue_wait_seconds=_quantiles(waits),
        reported_queue_waits=len(waits),
        late_share=_share_above(waits, late_seconds),
        over_latency_share=_share_above(latencies, latency_target_seconds),
        by_pod=dict(Counter(record.pod for record in phase if record.pod)),
    )


def _quantiles(ordered: Sequence[float]) -> Quantiles:
    """Return nearest-rank quantiles, which are always measured values."""
    if not ordered:
        return Quantiles(None, None, None)
    p50, p95, p99 = (ordered[math.ceil(share * len(ordered)) - 1] for share in (0.5, 0.95, 0.99))
    return Quantiles(p50, p95, p99)


def _share_above(values: Sequence[float], limit: float) -> float | None:
    return sum(value > limit for value in values) / len(values) if values else None
