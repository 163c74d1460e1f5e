"""Who has sent a request. The value of the header can be a name or a key, so only its hash is kept."""

from __future__ import annotations

from hashlib import blake2b

from multidict import MultiMapping


def client_id(headers: MultiMapping[str], name: str | None) -> str:
    """Return the ID of a request's client, which is the same in every gate. It is empty if the request names none."""
    if name is None:
        return ""
    # A gateway that appends the header puts its own value after the client's.
    value = headers.getall(name, [""])[-1]
    return value and blake2b(value.encode("utf-8", "surrogateescape"), digest_size=8).hexdigest()
