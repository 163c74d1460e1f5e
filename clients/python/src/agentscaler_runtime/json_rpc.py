"""Recognition of JSON-RPC messages from the beginning of a request body.

MCP and A2A send work and control messages to the same path. A run can depend on a control message, such as the user's
reply to a question, so a control message that waited for a worker could deadlock the pod.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

PREFIX_BYTES: Final = 32_768
"""How much of a body is examined."""

_MEMBERS: Final = frozenset({"jsonrpc", "id", "method", "params", "result", "error"})
_CONTROL: Final = re.compile(
    # MCP. `tools/call`, `resources/read` and `prompts/get` execute the server's code, so they are runs.
    r"initialize|ping|server/discover|notifications/.+|(tools|prompts|resources|resources/templates)/list"
    r"|resources/(un)?subscribe|subscriptions/listen|logging/setLevel|completion/complete"
    # Tasks of MCP and A2A 0.3. `tasks/send` and `tasks/sendSubscribe` of earlier A2A versions are runs.
    r"|tasks/(get|list|cancel|update|result|resubscribe|pushNotificationConfig/.+)|agent/getAuthenticatedExtendedCard"
    # A2A 1.0
    r"|(Get|Cancel|SubscribeTo)Task|ListTasks|(Create|Get|List|Delete)TaskPushNotificationConfigs?|GetExtendedAgentCard"
)
_FIRST_NAME: Final = re.compile(rb'\s*(?:\[\s*)?(?:\{\s*(?:"([^"]{0,7})("?))?)?')
_NAME: Final = re.compile(r'\s*[{,]\s*"(\w+)"\s*:\s*')
_END: Final = re.compile(r"\s*\}\s*")
_DECODER: Final = json.JSONDecoder()


@dataclass(frozen=True, slots=True)
class Message:
    """The envelope of a JSON-RPC message.

    Attributes:
        method: The method of a request or notification, or None for a response.
        id: The ID, or None if the examined part of the message has none.
        params: The parameters, or None if they are not within the examined part.
    """

    method: str | None
    id: str | int | None = None
    params: Any = None

    @property
    def is_control(self) -> bool:
        """Whether the message starts no work. An unknown method counts as work."""
        return self.method is None or _CONTROL.fullmatch(self.method) is not None


def is_examined(header: Callable[[str], str | None]) -> bool:
    """Return whether a request can be JSON-RPC, given a function that looks up its headers by lower-case name."""
    return "json" in (header("content-type") or "").lower() and header("content-encoding") in (None, "identity")


def is_mcp(header: Callable[[str], str | None]) -> bool:
    """Return whether a request has one of MCP's headers."""
    return header("mcp-session-id") is not None or header("mcp-protocol-version") is not None


def needs_more(prefix: bytes) -> bool:
    """Return whether more of a body should be read. An ordinary JSON body is ruled out by its first key."""
    start = _FIRST_NAME.match(prefix)
    assert start is not None  # every part of the pattern is optional
    if len(prefix) >= PREFIX_BYTES:
        return False
    return start[1].decode("latin-1") in _MEMBERS if start[2] else start.end() == len(prefix)


def read_messages(prefix: bytes, *, mcp: bool = False) -> tuple[Message, ...]:
    """Return the messages of a body, or nothing if it is not JSON-RPC. A batch must fit into `PREFIX_BYTES`.

    Args:
        prefix: The body or its beginning.
        mcp: Whether the body is known to be MCP. SDKs write the `jsonrpc` member after parameters or a result of any
            size, so it can be missing from the prefix. A result alone is then taken for JSON-RPC too.
    """
    if not needs_more(prefix[:256]):
        return ()
    text = prefix[:PREFIX_BYTES].decode("utf-8", "replace")
    if text.lstrip().startswith("["):
        try:
            batch = [_message(each) for each in json.loads(text)]
        except (ValueError, RecursionError):
            return ()
    else:
        members, complete = _members(text)
        assumed = not complete and (mcp or members.keys() >= {"method", "params"})
        batch = [_message({"jsonrpc": "2.0", **members} if assumed else members)]
    return tuple(filter(None, batch)) if all(batch) else ()


def only_control(messages: tuple[Message, ...]) -> bool:
    """Return whether there are messages and none of them starts work."""
    return bool(messages) and all(each.is_control for each in messages)


def members_of(prefix: bytes) -> dict[str, Any]:
    """Return the top-level members of a JSON object or of its beginning. A truncated value is None."""
    text = prefix[:PREFIX_BYTES].decode("utf-8", "replace").lstrip()
    if not text.startswith("{"):
        return {}
    try:
        members: dict[str, Any] = _DECODER.raw_decode(text)[0]
    except (ValueError, RecursionError):
        return _members(text)[0]
    return members


def _members(text: str) -> tuple[dict[str, Any], bool]:
    """Return the top-level members of an object, and whether it is complete. A truncated value is None."""
    members: dict[str, Any] = {}
    at = 0
    with suppress(ValueError, RecursionError):
        while name := _NAME.match(text, at):
            members[name[1]] = None
            members[name[1]], at = _DECODER.raw_decode(text, name.end())
        if _END.fullmatch(text, at):
            return members, True
        if not re.fullmatch(r'\s*(,\s*("\w*("\s*)?)?)?', text[at:]):  # neither complete nor cut within a name
            return {}, True
    return members, False


def _message(members: object) -> Message | None:
    if not isinstance(members, dict) or members.get("jsonrpc") != "2.0" or not members.keys() <= _MEMBERS:
        return None
    identifier = members.get("id") if isinstance(members.get("id"), str | int) else None
    if isinstance(members.get("method"), str):
        return Message(members["method"], identifier, members.get("params"))
    if members.keys() & {"result", "error"} and not members.keys() & {"method", "params"}:
        return Message(None, identifier)
    return None
