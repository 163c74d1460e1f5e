"""Which provider calls may be sent twice."""

import json

import pytest

from agentscaler.gate.egress.repeatable import is_repeatable
from agentscaler_runtime.target import Target

CHAT = {"model": "m", "messages": [{"role": "user", "content": "?"}]}
INPUT, PROMPT = {"model": "m", "input": "?"}, {"model": "m", "prompt": "?"}


def repeats(path, members, method="POST"):
    body = json.dumps(members).encode()
    return is_repeatable(method, f"/own{path}", Target.of(method, path, {}, body).model, body)


@pytest.mark.parametrize(
    ("path", "members"),
    [
        ("/chat/completions", CHAT),
        ("/team/7/llm/chat/completions", {"messages": []}),
        ("/team/7/llm/completions", PROMPT),
        ("/team/7/llm/responses", INPUT),
        ("/team/7/llm/embeddings", INPUT),
        ("/team/7/llm/v1/messages", CHAT),
        ("/messages", CHAT),
        ("/v1/messages/count_tokens", CHAT),
        ("/v1/responses", {"prompt": {"id": "pmpt_1"}}),
        ("/v1/images/generations", {"prompt": "?"}),
        ("/openai/deployments/d/embeddings", {"input": "?"}),
        ("/v1beta/models/m:streamGenerateContent", {"contents": []}),
        ("/v1/projects/p/locations/l/publishers/anthropic/models/m:rawPredict", {"messages": []}),
        ("/v1beta/interactions", INPUT),
        ("/ollama/api/chat", CHAT),
        ("/api/generate", PROMPT),
        ("/v2/embed", {"model": "m", "texts": ["?"]}),
        ("/model/us.amazon.nova-pro-v1:0/converse-stream", {"messages": []}),
        ("/model/arn:aws:bedrock:us-east-1:1:inference-profile/p/invoke", {}),
        ("/generate", {"inputs": "?"}),
    ],
)
def test_a_call_of_a_model_is_repeated_under_any_prefix(path, members):
    assert repeats(path, members)
    assert not repeats(path, members, "PUT")


@pytest.mark.parametrize(
    ("path", "members"),
    [
        ("/v1/orders", CHAT),
        ("/tools/send/invoke", INPUT),
        ("/async-invoke", {"modelId": "m"}),
        ("/v1/tickets/7/messages", CHAT),
        ("/v1/workspace/w/chat", CHAT),
        ("/v1/invoices/generate", PROMPT),
        ("/v1/tasks/7/complete", {}),
        ("/v1/messages", {"to": "+1", "text": "?"}),
        ("/v1/messages", {"messages": [{"to": "+1"}]}),
        ("/v1/chat", {"model": "m", "message": "?"}),
        ("/v1/surveys/7/responses", {"answers": [INPUT]}),
        ("/v1/collections/c/embeddings", {"model": "m", "vectors": []}),
        ("/v1/interactions", {"customer": 7}),
        ("/v1/tokenize", {"card": "4"}),
        ("/v1/images/upload", {}),
        ("/v1/async/chat/completions", CHAT),
        ("/v1/agents/a/chat/completions", CHAT),
        ("/v1/chat/completions", CHAT | {"chatId": "c"}),
    ],
)
def test_any_other_call_is_sent_once(path, members):
    assert not repeats(path, members)
    assert repeats(path, {}, "GET")
