"""Identifies the client that has sent a request, so that the queue can share the workers fairly among clients.

The user chooses the header that names a client, such as `X-User-Id`. Its value can be a personal name or an API key, so
the gate keeps only a hash of it.
"""

from __future__ import annotations

from hashlib import blake2b

from multidict import MultiMapping


def client_id(headers: MultiMapping[str], name: str | None) -> str:
    """Return the ID of a request's client, which is the same in every gate. It is empty if the request names none."""
    if name is None:
        return ""
    # If the header is repeated, use the last value. A client can send any value, but a gateway appends its own.
    value = headers.getall(name, [""])[-1]
    return value and blake2b(value.encode("utf-8", "surrogateescape"), digest_size=8).hexdigest()
