"""A gate without an egress proxy needs no TLS. Not loading OpenSSL saves 8 MiB in every pod."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from types import ModuleType


def leave_out_tls() -> None:
    """Make Python behave as if it were built without OpenSSL. Call this before asyncio is imported."""
    if find_spec("_md5") is None:  # some distributions have no hash functions outside OpenSSL
        return
    names = ModuleType("ssl")
    names.__getattr__ = lambda _: None  # type: ignore[method-assign]
    sys.modules["_hashlib"] = None  # type: ignore[assignment]
    sys.modules["ssl"] = names
    try:
        import prometheus_client  # noqa: F401, PLC0415 (its signatures name some of ssl, of which none is called)
    except Exception:  # noqa: BLE001 (another version may want more of it: then it gets all)
        del sys.modules["ssl"], sys.modules["_hashlib"]
    else:
        sys.modules["ssl"] = None  # type: ignore[assignment]  # asyncio and aiohttp know what to do without
