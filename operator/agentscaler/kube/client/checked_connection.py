"""Connections that check that this process still holds the Lease just before sending each part of a request.

Time passes while connecting, and between the headers and the body. A process may be paused there for longer than its
Lease lasts. A request whose body is never sent writes nothing.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import urllib3
from urllib3.connection import HTTPConnection
from urllib3.connectionpool import HTTPConnectionPool, HTTPSConnectionPool

from agentscaler.tls import SecureConnection

_sending = threading.local()


@contextmanager
def checked(check: Callable[[], object] | None) -> Iterator[None]:
    """Call `check` before this thread sends request data. It raises if the request must not be sent."""
    _sending.check = check
    try:
        yield
    finally:
        _sending.check = None


def _run_check() -> None:
    check = getattr(_sending, "check", None)
    if check is not None:
        check()


class _Checked:
    def send(self: Any, data: Any) -> None:
        if self.sock is None:
            self.connect()
        _run_check()
        super().send(data)  # type: ignore[misc]  # of the connection that this is mixed into


class _Plain(_Checked, HTTPConnection):
    pass


class _Secure(_Checked, SecureConnection):
    pass


class _PlainPool(HTTPConnectionPool):
    ConnectionCls = _Plain


class _SecurePool(HTTPSConnectionPool):
    ConnectionCls = _Secure


def install(manager: urllib3.PoolManager) -> None:
    """Make a pool manager use checked connections. One for a SOCKS proxy keeps its own."""
    if manager.pool_classes_by_scheme is urllib3.poolmanager.pool_classes_by_scheme:
        manager.pool_classes_by_scheme = {"http": _PlainPool, "https": _SecurePool}
