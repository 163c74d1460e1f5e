"""Identification of the model, credential and operation that a provider call uses."""

import hashlib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final, Self
from urllib.parse import parse_qs

_CREDENTIAL_HEADERS: Final = (
    "authorization",
    "x-api-key",
    "api-key",
    "x-goog-api-key",
    "openai-organization",
    "openai-project",
)
_HASH_KEY: Final = os.urandom(16)
_MAX_MODEL_LENGTH: Final = 256
_MODEL_IN_PATH: Final = re.compile(
    r"/(?:deployments|model(?=/[^/]+/(?:converse|invoke)))/([^/]+)/|/(?:models|tunedModels|endpoints)/([^/:]+):"
)
# Quotes inside JSON strings are escaped, so a prompt that mentions the field does not match.
_MODEL_FIELD: Final = re.compile(rb'"model"\s*:\s*"([^"]*)"')
_JSON_TOKEN: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[][{}]', re.DOTALL)
_GENERATION: Final = re.compile(
    r"(/(chat|complete|completions|responses|messages|generate)"
    r"|/model/.+/(converse(-stream)?|invoke(-with-response-stream)?)"
    r"|:(generateContent|streamGenerateContent|rawPredict|streamRawPredict))/?$"
)
_EMBEDDING: Final = re.compile(
    r"(/(embeddings|embed)|:(embedContent|batchEmbedContents)|/model/[^/]*embed[^/]*/invoke)/?$"
)


class Operation(Enum):
    """What a call asks of the provider. A client can fall back only to a model that does the same."""

    GENERATION = auto()
    EMBEDDING = auto()
    OTHER = auto()


@dataclass(frozen=True, slots=True)
class Target:
    """The part of a provider that a call uses. Each target has its own circuit breaker.

    Attributes:
        model: The model or deployment, or an empty string if the call names none.
        credential: A keyed hash of the credential. It is meaningful only within this process.
        operation: What the call asks of the model.
    """

    model: str = ""
    credential: bytes = field(default=b"", repr=False)
    operation: Operation = Operation.OTHER

    @classmethod
    def of(cls, method: str, path_and_query: str, headers: Mapping[str, str], body: bytes | bytearray = b"") -> Self:
        """Identify the target of an HTTP request. The lookup in `headers` must ignore case."""
        path, _, query = path_and_query.partition("?")
        parameters = parse_qs(query)
        secrets = [*(headers.get(name, "") for name in _CREDENTIAL_HEADERS), *parameters.get("key", ())]
        credential = hashlib.blake2b(ascii(secrets).encode(), key=_HASH_KEY, digest_size=16).digest()
        in_path = _MODEL_IN_PATH.search(path)
        model = (in_path[1] or in_path[2]) if in_path else _model_in(body) or parameters.get("model", [""])[0]
        return cls(model[:_MAX_MODEL_LENGTH], credential, _operation(method, path))


def _operation(method: str, path: str) -> Operation:
    # A message that is posted to a thread is only stored, and an upload is completed only once.
    if method != "POST" or "/threads/" in path or "/uploads/" in path:
        return Operation.OTHER
    if _EMBEDDING.search(path):  # first, because Bedrock has one method for both
        return Operation.EMBEDDING
    return Operation.GENERATION if _GENERATION.search(path) else Operation.OTHER


def _model_in(body: bytes | bytearray) -> str:
    """Return the top-level `model` field of a JSON body. Parsing a large body would take several times its size."""
    first = _MODEL_FIELD.search(body) if body[:64].lstrip().startswith(b"{") else None
    if first is None:
        return ""
    if _MODEL_FIELD.search(body, first.end()) is None:
        return first[1].decode(errors="replace")
    found = top_level_field(_MODEL_FIELD, body)  # the arguments of a tool call can have a field of the same name
    return found[1].decode(errors="replace") if found else ""


def top_level_field(field: re.Pattern[bytes], body: bytes | bytearray) -> re.Match[bytes] | None:
    """Return the first match of a pattern that begins with a field's quoted name, at the top level of a JSON body."""
    if field.search(body) is None:
        return None
    depth = 0
    for token in _JSON_TOKEN.finditer(body):
        character = body[token.start()]
        depth += (character in b"[{") - (character in b"]}")
        if depth == 1 and (found := field.match(body, token.start())):
            return found
    return None
