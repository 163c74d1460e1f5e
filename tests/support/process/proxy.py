"""A proxy for a real Prometheus that can delay, reject, fail or corrupt responses."""

from __future__ import annotations

import threading
from collections.abc import Callable
from enum import StrEnum
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import ClassVar, Self
from urllib.parse import parse_qs

import requests

MAX_DELAY_SECONDS = 10.0


class Fault(StrEnum):
    """The faults. Each value is also the first path segment of the URL that has that fault."""

    SLOW = "slow"
    REFUSING = "refusing"
    FAILING = "failing"
    GARBAGE = "garbage"
    CHOSEN = "chosen"
    """`Proxy.choose` returns the fault of each query, or None. `break_all()` has no effect on this path."""


class Proxy:
    """A context manager that forwards queries. `break_all()` turns on the fault of every path until `restore()`.

    Args:
        url: The URL of the real server.
    """

    def __init__(self, url: str) -> None:
        self.healthy = threading.Event()
        self.healthy.set()
        self.choose: Callable[[str], Fault | None] = lambda _: None

        class Handler(_Handler):
            proxy = self
            healthy = self.healthy
            target = url

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True)

    def url(self, fault: Fault) -> str:
        """Return the URL that has this fault after `break_all()`."""
        return f"http://127.0.0.1:{self._server.server_port}/{fault}"

    def break_all(self) -> None:
        self.healthy.clear()

    def restore(self) -> None:
        self.healthy.set()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.healthy.set()
        self._server.shutdown()
        self._server.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    healthy: ClassVar[threading.Event]
    target: ClassVar[str]
    proxy: ClassVar[Proxy]

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        _, fault, path = self.path.split("/", 2)
        if fault == Fault.CHOSEN:
            active, ended = self.proxy.choose(parse_qs(body.decode())["query"][0]), threading.Event()
        else:
            active, ended = None if self.healthy.is_set() else Fault(fault), self.healthy
        if active is not None:
            match active:
                case Fault.SLOW:
                    ended.wait(MAX_DELAY_SECONDS)
                case Fault.REFUSING:
                    return self._respond(403, b"no")
                case Fault.FAILING:
                    return self._respond(503, b"not now")
                case Fault.GARBAGE:
                    return self._respond(200, b'{"status":"success","data":{"resultType":"vector","result":[{"a')
        try:
            response = requests.post(
                f"{self.target}/{path}",
                data=body,
                headers={"Content-Type": self.headers["Content-Type"]},
                timeout=MAX_DELAY_SECONDS,
            )
        except requests.ConnectionError:
            return self._respond(502, b"Prometheus is unreachable")
        return self._respond(response.status_code, response.content)

    def _respond(self, status: int, body: bytes) -> None:
        try:
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        except OSError:
            self.close_connection = True  # the client has disconnected

    def log_message(self, *_: object) -> None:
        """Suppress the access log."""
