"""The load generator process (`python -m harness.load`) and `Load`, the handle on it.

The load is an open loop: requests arrive at random times (seeded Poisson) whether or not earlier ones have finished, as
with many independent users. It is limited to 200 requests per second, 2,000 outstanding requests and a given duration.
"""

import argparse
import asyncio
import json
import math
import signal
import sys
from abc import ABC, abstractmethod
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, get_args
from urllib.parse import urlencode

from aiohttp import web

from harness.load_clients import Jobs, Shape, by_shape
from harness.load_generator import Body, Generator, Record, summarize
from harness.part import Part
from harness.process import REQUEST_SECONDS, Process, free_port

_ROOT = Path(__file__).parents[1]


class LoadHandle(ABC):
    """Controls a load generator, wherever it runs."""

    def set_rate(self, rate_per_second: float) -> None:
        """Change the mean arrival rate immediately. Raise ValueError outside 0..200."""
        self._put({"rate": rate_per_second})

    def set_body(self, memory_factor: float | None, keys: int) -> None:
        """Change the body of future requests.

        Args:
            memory_factor: Multiple of the usual memory that each run uses. None leaves it to the agent.
            keys: Size of the key space (Zipf distribution). 0 leaves the key to the agent.
        """
        self._put({"memory_factor": memory_factor, "keys": keys})

    def set_pool_size(self, connections: int) -> None:
        """Make each run use a connection from a pool of this size in its pod. 0 removes the pool."""
        self._put({"pool_size": connections})

    def stats(
        self,
        since: float = 0.0,
        until: float = math.inf,
        late_seconds: float = 5.0,
        latency_target_seconds: float = 30.0,
    ) -> dict[str, Any]:
        """Return `load_generator.Stats` for the requests due in [since, until), with the current `rate` and
        `in_flight`."""
        found: dict[str, Any] = self._get(
            "stats", since=since, until=until, late_seconds=late_seconds, latency_target_seconds=latency_target_seconds
        )
        return found

    def records(self, since: float = 0.0, until: float = math.inf) -> list[Record]:
        """Return the finished requests that were due in [since, until), in the order in which they finished."""
        return [Record(*entry) for entry in self._get("records", since=since, until=until)]

    @abstractmethod
    def _put(self, change: dict[str, Any]) -> None:
        """Send `PUT /load`. Raise ValueError with the generator's message if it rejects the change."""

    @abstractmethod
    def _get(self, path: str, **params: float) -> Any:
        """Return the JSON at a path."""


class Load(LoadHandle, Part):
    """A load generator process. It sends requests from the start of the context until its end or the duration.

    Args:
        fleet_url: URL of the fleet whose ready pods receive the requests.
        namespace: Namespace of the Deployment.
        name: Name of the Deployment.
        rate_per_second: Initial mean arrival rate, 0..200.
        max_duration_seconds: Sending stops after this time. The statistics stay available.
        timeout_seconds: Timeout of one request.
        seed: The same seed, rates and bodies give the same arrivals.
        memory_factor: See `set_body`.
        keys: See `set_body`.
        directory: Directory for the log. None uses a temporary one.
    """

    def __init__(
        self,
        fleet_url: str,
        namespace: str,
        name: str,
        *,
        rate_per_second: float,
        max_duration_seconds: float,
        timeout_seconds: float = 120.0,
        seed: int = 0,
        memory_factor: float | None = None,
        keys: int = 0,
        directory: Path | None = None,
    ) -> None:
        super().__init__("load", directory)
        argv = [
            *(sys.executable, "-m", "harness.load", "--fleet", fleet_url, "--namespace", namespace),
            *("--name", name, "--rate", str(rate_per_second), "--duration-seconds", str(max_duration_seconds)),
            *("--timeout-seconds", str(timeout_seconds), "--seed", str(seed), "--keys", str(keys)),
            *("--port", str(self.port), "--stay"),
            *(() if memory_factor is None else ("--memory-factor", str(memory_factor))),
        ]
        self.process = Process(argv, self.directory / "load.log", cwd=_ROOT)

    def _put(self, change: dict[str, Any]) -> None:
        response = self._http.put(f"{self.url}/load", json=change, timeout=REQUEST_SECONDS)
        if response.status_code == 400:
            raise ValueError(response.text)
        response.raise_for_status()

    def _get(self, path: str, **params: float) -> Any:
        return self.ask(path, params)


def application(generator: Generator) -> web.Application:
    """Return the HTTP API: `PUT /load`, `GET /stats` and `GET /records`."""

    def moment(request: web.Request, name: str, default: float) -> float:
        try:
            return float(request.query.get(name, default))
        except ValueError as error:
            raise web.HTTPBadRequest(text=f"{name} is not a number") from error

    async def change(request: web.Request) -> web.Response:
        wanted = await request.json()
        unknown = wanted.keys() - {"rate", "memory_factor", "keys", "pool_size"}
        if unknown:
            raise web.HTTPBadRequest(text=f"unknown keys: {', '.join(sorted(unknown))}")
        try:
            body = replace(generator.body, **{k: v for k, v in wanted.items() if k != "rate"})
            generator.set_rate(wanted.get("rate", generator.rate_per_second))
            generator.set_body(body)
        except (TypeError, ValueError) as error:
            raise web.HTTPBadRequest(text=str(error)) from error
        return web.Response(status=204)

    async def stats(request: web.Request) -> web.Response:
        found = summarize(
            generator.records,
            generator.dropped,
            since=moment(request, "since", 0.0),
            until=moment(request, "until", math.inf),
            late_seconds=moment(request, "late_seconds", 5.0),
            latency_target_seconds=moment(request, "latency_target_seconds", 30.0),
        )
        now = {"rate": generator.rate_per_second, "in_flight": generator.in_flight, "body": asdict(generator.body)}
        return web.json_response(found.as_dict() | now)

    async def records(request: web.Request) -> web.Response:
        since, until = moment(request, "since", 0.0), moment(request, "until", math.inf)
        return web.json_response([record for record in generator.records if since <= record.sent_at < until])

    app = web.Application()
    app.add_routes([web.put("/load", change), web.get("/stats", stats), web.get("/records", records)])
    return app


async def serve(generator: Generator, jobs: Jobs, host: str, port: int, *, stay: bool) -> None:
    """Send requests and serve statistics until SIGTERM or SIGINT. Without `stay`, stop after the last response."""
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    app = application(generator)
    app.add_routes([jobs.route])
    server = web.AppRunner(app, access_log=None)
    await server.setup()
    await web.TCPSite(server, host, port).start()
    sending, stopped = asyncio.create_task(generator.run()), asyncio.create_task(stop.wait())
    try:
        await asyncio.wait({sending, stopped}, return_when=asyncio.FIRST_COMPLETED)
        if sending.done():
            sending.result()
            if stay:
                await stopped
    finally:
        sending.cancel()
        stopped.cancel()
        await server.cleanup()


def main() -> None:
    """Run the load generator, and print the statistics of the whole run at the end."""
    parser = argparse.ArgumentParser(
        prog="python -m harness.load", description="Send requests to a fleet or a Service."
    )
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument("--fleet", help="URL of the fleet that lists the pods")
    where.add_argument("--service", help="URL of a load balancer, such as a Kubernetes Service")
    parser.add_argument("--namespace", default="", help="namespace of the Deployment (with --fleet)")
    parser.add_argument("--name", default="", help="name of the Deployment (with --fleet)")
    parser.add_argument("--host", default="127.0.0.1", help="address on which statistics are served")
    parser.add_argument("--rate", type=float, required=True, help="requests per second, 0..200")
    parser.add_argument("--duration-seconds", type=float, required=True)
    parser.add_argument("--timeout-seconds", type=float, default=120.0)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--memory-factor", type=float)
    parser.add_argument("--keys", type=int, default=0, help="size of the key space; 0 lets the agent choose keys")
    parser.add_argument("--keep-connections", action="store_true", help="reuse connections (with --service)")
    parser.add_argument("--shape", choices=get_args(Shape), default="post", help="how the agent offers its runs")
    parser.add_argument("--own-host", default="127.0.0.1", help="address to which agents post the results of jobs")
    parser.add_argument("--port", type=int, help="port of /load, /stats and /records (default: a free one)")
    parser.add_argument("--stay", action="store_true", help="keep serving statistics until SIGTERM")
    args = parser.parse_args()
    query = urlencode({"namespace": args.namespace, "name": args.name})
    port = args.port or free_port()
    jobs = Jobs(f"http://{args.own_host}:{port}")

    async def run() -> Generator:
        generator = Generator(
            None if args.service else f"{args.fleet}/endpoints?{query}",
            service_url=args.service,
            rate_per_second=args.rate,
            max_duration_seconds=args.duration_seconds,
            timeout_seconds=args.timeout_seconds,
            seed=args.seed,
            body=Body(args.memory_factor, args.keys),
            keep_connections=args.keep_connections,
            client=by_shape(jobs)[args.shape],
        )
        await serve(generator, jobs, args.host, port, stay=args.stay)
        return generator

    generator = asyncio.run(run())
    print(json.dumps(summarize(generator.records, generator.dropped).as_dict()), flush=True)


if __name__ == "__main__":
    main()
