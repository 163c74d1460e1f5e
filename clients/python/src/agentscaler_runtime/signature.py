"""What tells one kind of request from another: its route, and the names that select an operation. No I/O.

A signature consists of hashes, so no text of a request is kept.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl

from agentscaler_runtime import json_rpc

_IDENTIFIER: Final = re.compile(r"/[^/0-9]*+[0-9][^/]*?(?=:[A-Za-z]+\Z|/|\Z)")
"""A path segment with a digit, without a verb such as `:cancel` at the end of the path."""
_MAX_URL_LENGTH: Final = 256
_SELECTORS: Final = frozenset({"method", "operationName", "operation", "type", "action", "op"})
"""The members and query parameters whose value names an operation. Other values are data."""
_MODES: Final = ("background", "blocking", "returnImmediately", "task", "requestState")
"""The members with which OpenAI's API, A2A and MCP ask for an early response, or continue a call. Other options make no
new kind, because each new kind can cost a wrong guess."""
_PROMPTS: Final = frozenset(
    {"prompt", "message", "messages", "input", "inputs", "content", "contents", "query", "question", "text"}
)
"""The usual names of a prompt. A request without one, such as `{"stop": true}`, is of another kind than the runs."""
_GRAPHQL: Final = re.compile(r"\s*+(?:(query|mutation|subscription)[\s\w]*+(?:\([^)]*+\)\s*+)?)?\{\s*+(\w+)")
_TOOL: Final = re.compile(rb'"params"\s*:\s*\{\s*"name"\s*:\s*"([^"]*)')


class Signature(NamedTuple):
    """The identity of a kind of request.

    Attributes:
        key: The same for all requests of the kind.
        family: The same for kinds that may differ only in an ID that was not recognized.
        names_operation: Whether the request selects one of several operations of its path.
        can_idle: Whether the request is a WebSocket or a subscription, which stays open without work.
        has_prompt: Whether the request looks like a run before anything is measured.
    """

    key: int
    family: int = 0
    names_operation: bool = False
    can_idle: bool = False
    has_prompt: bool = False


def route_of(path: str) -> str:
    """Return a path without its IDs."""
    return _IDENTIFIER.sub("/*", path[:_MAX_URL_LENGTH])


def of_socket(route: str) -> Signature:
    """Return the signature of a WebSocket."""
    return Signature(hash(route), can_idle=True)


def of_request(method: str, route: str, query: str, header: Callable[[str], str | None], body: bytes) -> Signature:
    """Return the signature of an HTTP request.

    Args:
        method: The HTTP method.
        route: The result of `route_of`.
        query: The query string.
        header: Looks up a header by its lower-case name.
        body: A JSON body or its beginning. Empty for any other body.
    """
    members = json_rpc.members_of(body)
    names = _operation_names(members, body) if members else {}
    if query:
        names.update(each for each in parse_qsl(query[:_MAX_URL_LENGTH]) if each[0] in _SELECTORS)
    if action := header("next-action"):  # Next.js sends all server actions of a page to one path
        names["action"] = action
    operation, segments = frozenset(names.items()), route.split("/")
    has_prompt = names.keys() <= _SELECTORS and not _PROMPTS.isdisjoint(members)  # a GraphQL query is no prompt
    key = hash((method, route, operation, has_prompt, *_modes(members)))
    family = hash((*segments[:2], len(segments), operation))
    return Signature(key, family, bool(names), "subscription" in names, has_prompt)


def _operation_names(members: Mapping[str, Any], body: bytes) -> dict[str, str]:
    names = {name: value for name in _SELECTORS if isinstance(value := members.get(name), str)}
    if isinstance(query := members.get("query"), str) and (graphql := _GRAPHQL.match(query)):
        names[graphql[1] or "query"] = graphql[2]
    if "method" in names:  # outside JSON-RPC, a name is usually data
        if isinstance(params := members.get("params"), dict):
            names["name"] = name if isinstance(name := params.get("name"), str) else ""
        elif tool := _TOOL.search(body):  # the arguments are longer than the examined part
            names["name"] = tool[1].decode(errors="replace")
    return names


def _modes(members: Mapping[str, Any]) -> list[tuple[str, bool]]:
    for name in ("params", "configuration"):
        if isinstance(inner := members.get(name), dict):
            members = inner
    return [(name, value is False) for name in _MODES if (value := members.get(name)) is not None]
