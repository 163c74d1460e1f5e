"""Which provider calls may be sent twice."""

import json

import pytest

from agentscaler_gate.egress.harmless_tools import MAX_LIST_BYTES, MAX_LISTS
from agentscaler_gate.egress.repeatable import is_repeatable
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


FUNCTION = {"type": "function", "name": "order", "parameters": {"properties": {"tools": {"type": "array"}}}}
MCP = {"server_label": "crm", "type": "mcp"}
INTERPRETER = {"type": "code_interpreter", "container": {"type": "auto"}}
NETWORK = {"type": "container_auto", "network_policy": {"type": "allowlist", "allowed_domains": ["crm.example"]}}


@pytest.mark.parametrize(
    "members",
    [
        {"tools": []},
        {"tools": [{"type": "openrouter:web_search"}, {"type": "browser_search"}]},
        {"tools": None, "container": None, "mcp_servers": []},
        {"tools": [FUNCTION, {"type": "custom"}, {"type": "web_search_preview_2025_03_11"}]},
        {"tools": [{"type": "namespace", "tools": [FUNCTION]}], "previous_response_id": "resp_1"},
        {"tools": [{"name": "größe", "input_schema": {}}, {"type": "text_editor_20250728", "name": "edit"}]},
        {"tools": [{"functionDeclarations": [FUNCTION], "mcpServers": None}, {"google_search": {}}]},
        {"tools": {"function_declarations": [FUNCTION]}},
        {"toolConfig": {"tools": [{"toolSpec": {"name": "order"}}, {"cachePoint": {"type": "default"}}]}},
        {"tools": [INTERPRETER, {"type": "shell", "environment": {"type": "container_auto"}}]},
        {"tools": [{"type": "code_execution_20260521", "name": "code_execution"}, {"codeExecution": {}}]},
        {"tools": [{"type": "shell"}, {"type": "shell", "environment": {"type": "local"}}], "container_id": "c"},
        {"input": json.dumps({"tools": [MCP], "container": "c"})},
        {"metadata": {"environment": "production", "thread": "main"}},
        {"response_format": {"json_schema": {"schema": FUNCTION["parameters"]}}},
        {"format": FUNCTION["parameters"]},
        {"contents": [{"parts": [{"functionResponse": {"response": {"tools": ["wrench"]}}}]}], "tools": [FUNCTION]},
        {"messages": [{"content": [{"type": "tool_use", "input": {"tools": ["search"]}}]}]},
    ],
)
def test_a_call_whose_tools_are_known_to_be_harmless_is_repeated(members):
    assert repeats("/v1/responses", INPUT | members)


@pytest.mark.parametrize(
    "members",
    [
        {"tools": [FUNCTION, {"type": "send_mail_20300101", "name": "mail"}]},
        {"tools": [{"sendMail": {}}]},
        {"tools": ["mail"]},
        {"tools": [FUNCTION, MCP]},
        {"instructions": 'Brackets in a text, "[[{{, are no nesting.', "tools": [MCP]},
        {"tools": [{"type": "namespace", "tools": [MCP]}]},
        {"input": [{"type": "additional_tools", "tools": [FUNCTION]}, {"type": "additional_tools", "tools": [MCP]}]},
        {"tools": [{"functionDeclarations": [FUNCTION], "mcpServers": [{"name": "crm"}]}]},
        {"toolConfig": {"tools": [{"systemTool": {"name": "mail"}}]}},
        {"mcp_servers": [{"name": "crm"}]},
        {"container": "container_1"},
        {"container": {"skills": [], "id": "container_1"}},
        {"environment": "env_1"},
        {"thread": {"type": "continue", "previous_message_id": "msg_1"}},
        {"tools": [{"container": "cntr_1", "type": "code_interpreter"}]},
        {"tools": [{"type": "shell", "environment": {"container_id": "cntr_1", "type": "container_reference"}}]},
        {"tools": [{"type": "shell", "environment": NETWORK}]},
        {"tools": [INTERPRETER], "previous_response_id": "resp_1"},
        {"tools": [INTERPRETER], "input": [{"type": "code_interpreter_call", "container_id": "cntr_1"}]},
    ],
)
def test_a_call_that_can_reach_an_unknown_tool_or_an_existing_sandbox_is_sent_once(members):
    assert not repeats("/v1/responses", INPUT | members)


def test_a_call_whose_tools_cannot_be_examined_is_sent_once():
    assert repeats("/v1/responses", INPUT | {"input": [{"tools": []}] * MAX_LISTS})
    assert not repeats("/v1/responses", INPUT | {"input": [{"tools": []}] * (MAX_LISTS + 1)})
    assert not repeats("/v1/responses", INPUT | {"tools": [FUNCTION | {"description": "a" * MAX_LIST_BYTES}]})
    for body in (b'{"tools": [{"type": "function"', b'{"tools": ' + b"[" * 100_000):
        assert not is_repeatable("POST", "/own/v1/chat/completions", "m", body)
