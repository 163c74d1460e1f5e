"""Handles: names that an agent gives to state in its memory, and that later requests repeat.

They are the ID of an MCP task, the `requestState` of an MCP call that needs input, and the ID of a job behind a 202.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from agentscaler_runtime.json_rpc import Message

MAX_LENGTH: Final = 128
"""A longer handle is known by its beginning."""
MCP_MEMBERS: Final = ("requestState", "taskId")

_MCP_HANDLE: Final = re.compile(rb'"(?:requestState|taskId)"\s*:\s*"([^"\\]{1,128}+)(?=.)', re.DOTALL)
_OVERLAP_BYTES: Final = MAX_LENGTH + 64
_JOB_HEADERS: Final = ("Location", "Content-Location", "Operation-Location")
_JOB_MEMBER: Final = re.compile(r"id|job|task|.*(_id|Id|ID|url|Url|URL|uri|Uri|location|href)")
_MAX_JOB_BYTES: Final = 4_096
_ID: Final = re.compile(r"(?!v[0-9]\w{0,7}\Z)(?=.*[0-9]|.{16}).{1,128}")
"""Has a digit or is long, and is not an API version."""
_MAX_IDS: Final = 3


def of_messages(messages: Sequence[Message], headers: Mapping[str, str]) -> str | None:
    """Return the MCP handle that a request names."""
    for each in messages:
        if each.params is None and (each.method or "").startswith("tasks/") and "Mcp-Name" in headers:
            return headers["Mcp-Name"][:MAX_LENGTH]
        for name in MCP_MEMBERS:
            if isinstance(each.params, dict) and isinstance(value := each.params.get(name), str):
                return value[:MAX_LENGTH]
    return None


def ids_in(url: str) -> list[str]:
    """Return the last few path segments and query values of a URL that look like IDs, the last one first."""
    path, _, query = url.partition("?")
    segments = path.split("/")[3 if "://" in path else 0 :]
    parts = map(unquote, [*segments, *(each.partition("=")[2] for each in query.split("&"))])
    return [each for each in parts if _ID.fullmatch(each)][: -_MAX_IDS - 1 : -1]


def mcp_reader(found: Callable[[str], None]) -> Callable[[bytes], None]:
    """Return a function that takes the chunks of a JSON-RPC response, and reports the handles in them."""
    rest = b""

    def read(chunk: bytes) -> None:
        nonlocal rest
        data = rest + chunk
        for each in _MCP_HANDLE.findall(data):
            found(each.decode(errors="replace"))
        rest = data[-_OVERLAP_BYTES:]

    return read


def job_reader(target: str, headers: Mapping[str, str], found: Callable[[str], None]) -> Callable[[bytes], None]:
    """Report the IDs in the headers of a 202 response, and return a function that takes the chunks of its body."""
    body = b""

    def report(url: str) -> None:
        for each in ids_in(url):
            if each not in ids_in(target):  # such as a tenant, which every pod knows
                found(each)

    def read(chunk: bytes) -> None:
        nonlocal body
        if len(body) + len(chunk) > _MAX_JOB_BYTES:
            return
        body += chunk
        with suppress(ValueError, RecursionError):
            document = json.loads(body)
            for name, value in document.items() if isinstance(document, dict) else ():
                if isinstance(value, str | int) and _JOB_MEMBER.fullmatch(name):
                    report(str(value))

    for name in _JOB_HEADERS:
        report(headers.get(name, ""))
    return read
