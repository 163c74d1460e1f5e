"""Checks whether the tools of a model call allow the egress proxy to retry that call. No I/O.

A model call lists the tools that the model may use. The provider runs some kinds of tool itself, and the call can fail
after one has run. A retry would then run that tool again. A tool is *harmless* if that cannot change anything: the
agent runs it, it only reads or computes, or it runs code in a new sandbox without a network.

Invariant: a tool is harmless only if its kind is listed here, because providers keep adding tools.

Example: a call with `"tools": [{"type": "function", ...}, {"type": "web_search"}]` may be retried. With a further tool
of the type `mcp`, it may not.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Final

MAX_LIST_BYTES: Final = 2**20
"""The longest list of tools that is examined. Parsing takes several times this much of the sidecar's memory."""
MAX_LISTS: Final = 64
"""The most lists of tools in one call that are examined. Each tool search of a conversation adds one."""
MAX_DEPTH: Final = 3
"""How deeply an API nests a list of tools: Bedrock at 2, and items of OpenAI's input at 3. Users' data lies deeper."""

_RUN_BY_CLIENT: Final = frozenset(
    {
        *("function", "custom", "functiondeclarations", "toolspec"),
        *("applypatch", "bash", "localshell", "memory", "texteditor", "wait"),
        *("browsertoolset", "computer", "computertoolset", "computeruse", "computerusepreview"),
    }
)
"""Tools that the agent runs after the response. All kinds are in lower case, without underscores and version dates."""
_READ_ONLY: Final = frozenset(
    {
        *("websearch", "websearchpreview", "webfetch", "urlcontext", "filesearch", "retrieval", "videoread"),
        *("googlesearch", "googlesearchretrieval", "googlemaps", "enterprisewebsearch"),
        *("exaaisearch", "parallelaisearch", "xsearch", "browsersearch"),
        *("openrouter:websearch", "openrouter:webfetch", "openrouter:datetime"),
        *("toolsearch", "toolsearchtoolbm25", "toolsearchtoolregex", "programmatictoolcalling"),
        *("advisor", "cachepoint", "clock", "imagegeneration"),
    }
)
"""The provider runs these, but they only read or compute."""
_SANDBOXES: Final = frozenset({"codeexecution", "codeinterpreter", "shell"})
"""These run code, which is harmless only in a new sandbox without a network."""
_LIST: Final = re.compile(rb'"tools"\s*:\s*(?=[\[{])')
"""A member "tools" at any depth. It cannot match inside a JSON string, where the quotes would be escaped."""
_STRING_OR_BRACKET: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[][{}]', re.DOTALL)
"""A whole JSON string, or one bracket. Matching strings as a whole skips the brackets inside them."""
_EARLIER_SANDBOX: Final = re.compile(rb'"(container_id|previous_response_id|previous_interaction_id)"\s*:\s*"')
"""A provider can reuse the sandbox of an earlier turn, although the tool asks for an automatic one."""
_SPELLING: Final = re.compile(r"_\d{4}_?\d\d_?\d\d$|_")
"""The parts of a tool's type that are ignored. For example, `web_search_20250305` becomes `websearch`."""
_DECODER: Final = json.JSONDecoder()


def has_only_harmless_tools(body: bytes | bytearray) -> bool:
    """Return whether all tools of a JSON request are known to be harmless. Tools that cannot be read are not."""
    at_any_depth = (found.end() for found in _LIST.finditer(body))
    # The quick search finds every member "tools", including those in the user's data. If all are harmless, that settles
    # it. Only otherwise does the slower pass run, which finds the depth of each and skips the user's data.
    return _are_lists_harmless(at_any_depth, body) or _are_lists_harmless(_declared_lists(body), body)


def _declared_lists(body: bytes | bytearray) -> Iterator[int]:
    """Yield the offset of each list that declares tools. A schema or a tool's result can have a member "tools" too."""
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(body):
        character = body[token.start()]
        depth += (character in b"[{") - (character in b"]}")
        found = _LIST.match(body, token.start()) if depth <= MAX_DEPTH else None
        # Below the top level, only an array declares tools. An object there is a schema's property with that name.
        if found and (depth == 1 or body.startswith(b"[", found.end())):
            yield found.end()


def _are_lists_harmless(starts: Iterable[int], body: bytes | bytearray) -> bool:
    """Parse the list at each offset, and return whether all are harmless. A list inside an examined one is skipped."""
    examined_lists = 0
    examined_until = 0
    for start in starts:
        if start < examined_until:
            continue
        examined_lists += 1
        text = body[start : start + MAX_LIST_BYTES].decode("latin-1")  # one character for each byte
        try:
            tools, length = _DECODER.raw_decode(text)
            if examined_lists > MAX_LISTS or not _are_harmless(tools, body):
                return False
        except (ValueError, RecursionError):
            return False
        examined_until = start + length
    return True


def _are_harmless(tools: object, body: bytes | bytearray) -> bool:
    """Return whether a parsed tool, or each one of a list or a namespace, is harmless. An unknown form is not."""
    match tools:
        case list():
            return all(_are_harmless(tool, body) for tool in tools)
        case {"type": "namespace", "tools": members}:
            return _are_harmless(members, body)
        case {"type": str(kind)}:
            return _is_harmless(kind, tools, body)
        case {"name": str()}:  # a function of Anthropic or Cohere
            return True
        case dict():  # Gemini and Bedrock name each kind in a key
            return all(_is_harmless(kind, options, body) for kind, options in tools.items() if options is not None)
    return False


def _is_harmless(name: str, options: object, body: bytes | bytearray) -> bool:
    """Return whether one tool is harmless. For a tool that runs code, that depends on where the code runs."""
    kind = _SPELLING.sub("", name).lower()
    if kind not in _SANDBOXES:
        return kind in _RUN_BY_CLIENT or kind in _READ_ONLY
    place = (options.get("container") or options.get("environment")) if isinstance(options, dict) else None
    match place:
        case {"type": "local"}:  # the agent runs it
            return True
        case None if kind == "shell":  # without a place, the agent runs a shell
            return True
        case {"network_policy": {"type": policy}} if policy != "disabled":
            return False  # code with a network can change other systems
        # The provider chooses the sandbox. It is a new one, unless the call continues an earlier turn.
        case None | {"type": "auto" | "container_auto"}:
            return _EARLIER_SANDBOX.search(body) is None
    return False  # an existing or unknown sandbox, in which a first attempt may have changed files
