"""Recognizes the provider calls that change nothing, and that the gate may therefore send twice.

The gate's egress proxy retries the agent's failed calls to model providers. A call that has reached the provider may
have had an effect before it failed, so the proxy retries such a call only if it is *repeatable*.

Invariant: an unknown call is not repeatable. If that is too careful, the agent only gets an error that a retry might
have avoided. The opposite mistake could, for example, create a file or run a remote tool twice.

Example: a POST to `/openai/v1/chat/completions` with function tools is repeatable. The same call is not if it names an
MCP server, and neither is a POST to `/openai/v1/files`.
"""

from __future__ import annotations

import re
from typing import Final

from agentscaler_gate.egress.harmless_tools import has_only_harmless_tools
from agentscaler_runtime.target import top_level_field

_MODEL_PATH: Final = re.compile(
    r"(/(chat/completions|moderations|rerank|count_tokens|input_tokens|images/(generations|edits|variations)"
    r"|audio/(speech|transcriptions|translations))|/(models|tunedModels|endpoints)/[^/]+:"
    r"((streamG|g)enerateContent|(streamRawP|rawP|p)redict|embedContent|batchEmbedContents|countTokens)"
    r"|/model/.+/(converse(-stream)?|invoke(-with-response-stream)?|count-tokens))/?$"
)
"""Path endings that only a model's API has."""
_COMMON_PATH: Final = re.compile(
    r"(/(completions|responses|embeddings)|(^/[^/]+|/api|/v\d\w*|/models/[^/]+)"
    r"/(chat|messages|generate|complete|embed|tokenize|interactions))/?$"
)
"""Path endings that other APIs can have too, such as `/messages`. The body must confirm that it is a model call.

OpenAI's three endings may follow any prefix. The others must follow the provider's name, `/api`, a version or a model.
"""
_PROMPT: Final = re.compile(rb'"(messages|chat_history|texts)"\s*:\s*\[|"(input|prompt|text_input)"\s*:')
"""The body members that carry a prompt. They confirm a model call only if the call also names a model."""
_PROMPT_WITHOUT_MODEL: Final = re.compile(rb'"(inputs|sampling_params)"\s*:|"prompt"\s*:\s*\{')
"""Members that confirm a model call alone: those of single-model servers (TGI, SGLang) and OpenAI's stored prompts."""
_STATEFUL_PATH: Final = re.compile(r"./((agents|assistants|chats|conversations|sessions|threads)/[^/]+|async)/")
"""Paths below an object that the provider stores, such as a thread, and those of asynchronous jobs."""
_STATEFUL_FIELD: Final = re.compile(
    rb'"background"\s*:\s*true|"(conversation|thread|(conversation|chat|thread)(_id|Id))"\s*:\s*["{]'
    rb'|"(container|environment)"\s*:\s*["{]|"(mcp_servers|mcpServers)"\s*:\s*(\[\s*)?["{]'
)
"""State that the provider keeps, a sandbox, or remote tools that are not listed among the tools."""


def is_repeatable(method: str, path: str, model: str, body: bytes | bytearray) -> bool:
    """Return whether a call only reads or computes. The path begins with the provider's name."""
    if method != "POST":
        return method in ("GET", "HEAD")
    if not _is_model_call(path, model, body) or _STATEFUL_PATH.search(path):
        return False
    return not top_level_field(_STATEFUL_FIELD, body) and has_only_harmless_tools(body)


def _is_model_call(path: str, model: str, body: bytes | bytearray) -> bool:
    """Return whether a POST calls a model. `model` is the name that the call gives, or empty."""
    if _MODEL_PATH.search(path):
        return True
    if not _COMMON_PATH.search(path):
        return False
    has_model_and_prompt = model and top_level_field(_PROMPT, body)
    return bool(has_model_and_prompt or top_level_field(_PROMPT_WITHOUT_MODEL, body))
