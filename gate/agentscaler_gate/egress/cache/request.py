"""Decides from an agent's call to a model provider whether the gate may cache the response, and under which key.

Question: would an identical call get an equivalent response, and does skipping the call lose nothing at the provider?

Invariant: a call is cached only if every top-level member of its JSON body is known to leave no state behind. HTTP
itself allows no reuse of the response to a POST.

Example: a chat completion with `"temperature": 0` and no tools may be cached. With `"store": true` it is skipped for
the reason `STATE`, and with a member that the gate does not know for the reason `MEMBER`.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from agentscaler_gate.egress.cache.json_members import members
from agentscaler_gate.egress.cache.skipped import Skipped
from agentscaler_gate.egress.headers import PER_REQUEST_HEADER
from agentscaler_runtime.target import Operation, Target

_HASH_KEY: Final = os.urandom(32)
"""A secret of this process, so that no reader of a key can test a guessed prompt or credential."""

_COMMON_MEMBERS: Final = b"model user safety_identifier metadata labels service_tier provider options keep_alive"
_EMBEDDING_MEMBERS: Final = (
    b"input inputs prompt texts content requests encoding_format dimensions input_type embedding_types truncate "
    b"truncation output_dimension output_dtype task taskType task_type title outputDimensionality output_dimensionality"
)
_GENERATION_MEMBERS: Final = (
    # The prompt
    b"messages input prompt contents system instructions systemInstruction system_instruction suffix message "
    b"chat_history preamble documents images template raw chat_template_kwargs truncation "
    # Sampling
    b"temperature top_p top_k min_p p k n best_of seed random_seed frequency_penalty presence_penalty "
    b"repetition_penalty logit_bias generationConfig generation_config safetySettings safety_settings "
    b"reasoning reasoning_effort thinking think verbosity prediction "
    # The form of the answer
    b"max_tokens max_completion_tokens max_output_tokens stop stop_sequences response_format text format output_config "
    b"output_format modalities logprobs top_logprobs echo include stream stream_options usage "
    # Tools that the agent runs
    b"tools functions tool_choice function_call parallel_tool_calls toolConfig tool_config "
    # The provider's prompt cache and API version
    b"prompt_cache_key prompt_cache_retention cache_control anthropic_version anthropic_beta"
)
_ALLOWED: Final = {
    Operation.EMBEDDING: frozenset(_COMMON_MEMBERS.split() + _EMBEDDING_MEMBERS.split()),
    Operation.GENERATION: frozenset(_COMMON_MEMBERS.split() + _GENERATION_MEMBERS.split()),
}
"""The members of OpenAI's, Anthropic's, Google's, Cohere's and Ollama's APIs that are known to be safe."""
_SAMPLING: Final = (b"generationConfig", b"generation_config", b"options")
"""The objects in which Google's and Ollama's APIs expect the temperature."""
_TEMPERATURE: Final = b"temperature"
_ZERO: Final = re.compile(rb"-?0(\.0+)?([eE][+-]?[0-9]+)?\s*[,}]")
"""The JSON number zero in any notation."""
_UNSET: Final = re.compile(rb"null|\[\s*\]")
"""The values with which SDKs send a member that the user has not set."""
_REFERENCE: Final = re.compile(
    rb'"(?:(?:\w{0,32}(?:url|uri|Url|Uri)|image)"\s*:\s*"(?!data:)|file_id"\s*:|item_reference")|"id"\s*:\s*"pmpt_'
)
"""Content that the provider fetches, which can change while the request stays the same.

The pattern matches these five forms:

- A member whose name ends in `url` or `uri`, such as `"image_url": "https://..."` or `"fileUri": "gs://..."`.
- The member `"image": "https://..."`. In both of these forms, a `data:` URL does not match, as it contains its content.
- An uploaded file: `"file_id": "file-1"`.
- A reference to a stored item: `"type": "item_reference"`.
- A prompt that is stored at OpenAI: `"id": "pmpt_1"`.

Quotes inside JSON strings are escaped, so a prompt that mentions a URL or one of these names does not match.
"""
_JSON_MODE: Final = re.compile(
    rb'"type"\s*:\s*"json_(?:object|schema)"|"response_?[mM]ime_?[tT]ype"\s*:\s*"application/json"'
    rb'|"format"\s*:\s*(?:"json"|\{[^{]*"(?:properties|items|\$defs)"\s*:)'
)
"""The options that ask for JSON: those of OpenAI, Anthropic and Cohere, of Google, and of Ollama."""
_SEARCH_MODEL: Final = re.compile(r":online|sonar|search|compound", re.IGNORECASE)
"""Parts of the names of models that search the web by themselves."""
_MAX_TOOLS_BYTES: Final = 2**20
"""The longest list of tools that is parsed. It bounds the memory, and a call with a longer one is not cached."""


class Scope(StrEnum):
    """The calls that are cached."""

    DETERMINISTIC = "deterministic"
    """Embeddings, and generation with temperature 0 and no tools."""
    ALL = "all"
    """Embeddings, and generation at any temperature and with tools that the agent runs."""


def objection(target: Target, path: str, body: bytes | bytearray, scope: Scope) -> Skipped | None:
    """Return why a call must not be answered with the response to an identical call, or None if it may be."""
    if target.operation not in _ALLOWED:
        return Skipped.OPERATION
    if (document := members(body)) is None:
        return Skipped.MEMBER
    # The body is not parsed. For each member that is set, `offsets` has the position of its value in the body.
    all_offsets, _ = document  # the second part is the position at which the object ends
    offsets = {name: offset for name, offset in all_offsets.items() if not _UNSET.match(body, offset)}
    # `store` and `background` make the provider keep state, so they are allowed only with the value false.
    turned_off = {
        name for name in (b"store", b"background") if name in offsets and body.startswith(b"false", offsets[name])
    }
    is_stored_by_default = path.rstrip("/").endswith("/responses")  # OpenAI's Responses API
    provider_stores_response = b"store" not in turned_off and (b"store" in offsets or is_stored_by_default)
    if provider_stores_response:
        return Skipped.STATE
    unknown_members = offsets.keys() - turned_off - _ALLOWED[target.operation]
    if unknown_members:
        return Skipped.MEMBER
    if _REFERENCE.search(body):
        return Skipped.EXTERNAL
    if target.operation is Operation.EMBEDDING:
        return None
    return _objection_to_generation(target.model, body, offsets, scope)


def _objection_to_generation(
    model: str, body: bytes | bytearray, offsets: Mapping[bytes, int], scope: Scope
) -> Skipped | None:
    """Return why a generation must not be cached: the provider searches or runs tools, or it is outside the scope."""
    if _SEARCH_MODEL.search(model):
        return Skipped.EXTERNAL
    if b"tools" in offsets and not _are_functions(body, offsets[b"tools"]):
        return Skipped.EXTERNAL
    if scope is Scope.ALL:
        return None
    has_tools = bool(offsets.keys() & {b"tools", b"functions"})
    return None if _has_zero_temperature(body, offsets) and not has_tools else Skipped.SAMPLING


def _has_zero_temperature(body: bytes | bytearray, offsets: Mapping[bytes, int]) -> bool:
    """Return whether a request sets a temperature, and sets it to 0 in every place where an API expects it."""
    # The first part of the result of `members` has the positions of the object's values, like `offsets`.
    nested_objects = [found[0] for name in _SAMPLING if name in offsets and (found := members(body, offsets[name]))]
    temperature_offsets = [place[_TEMPERATURE] for place in (offsets, *nested_objects) if _TEMPERATURE in place]
    return bool(temperature_offsets) and all(_ZERO.match(body, offset) for offset in temperature_offsets)


def asks_for_json(body: bytes | bytearray) -> bool:
    """Return whether a request turns on JSON mode or structured output.

    The cache then stores the response only if its text is valid JSON, because the client would reject any other text.
    """
    return _JSON_MODE.search(body) is not None


def _are_functions(body: bytes | bytearray, start: int) -> bool:
    """Return whether all tools in the list at `start` are run by the agent, and none by the provider."""
    try:
        tools, _ = json.JSONDecoder().raw_decode(body[start : start + _MAX_TOOLS_BYTES].decode(errors="replace"))
    except (ValueError, RecursionError):
        return False
    return isinstance(tools, list) and all(map(_is_function, tools))


def _is_function(tool: object) -> bool:
    """Return whether a parsed tool is one that the agent runs."""
    match tool:
        case {"type": kind}:
            return kind in ("function", "custom")
        case {"name": _}:  # a function of Anthropic or Cohere has no type
            return True
        # Google names each kind of tool in a key, so any further key may be a tool that the provider runs.
        case {"functionDeclarations": _, **others} | {"function_declarations": _, **others}:
            return not others
    return False


def cache_key(provider: str, url: str, headers: Mapping[str, str], body: bytes | bytearray) -> bytes:
    """Return a keyed hash of a call. Neither the credential nor the prompt can be recovered from it."""
    relevant = [(name.lower(), value) for name, value in headers.items() if not PER_REQUEST_HEADER.fullmatch(name)]
    relevant.sort(key=lambda header: header[0])  # the order of a repeated header's values can matter
    digest = hashlib.blake2b(ascii((provider, url, relevant)).encode() + b"\n", key=_HASH_KEY, digest_size=32)
    digest.update(body)
    return digest.digest()
