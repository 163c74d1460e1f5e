"""What the egress proxy reads from a provider's response: errors and token counts."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from agentscaler_gate.egress.provider_error import ResponseStart
from agentscaler_gate.egress.socket_responses import SocketResponses
from agentscaler_gate.egress.token_usage import RealtimeUsage, TokenLedger, TokenUsage
from agentscaler_runtime.upstream import is_out_of_quota


@pytest.mark.parametrize("chunk_bytes", [1, 1000])
@pytest.mark.parametrize(
    ("stream", "status"),
    [
        (b'event: error\ndata: {"type":"error","error":{"type":"overloaded_error"}}\n\n', 529),
        (b': hi\r\n\r\nevent: ping\r\ndata: {}\r\n\r\ndata: {"error":{"code":"server_is_overloaded"}}\r\n\r\n', 529),
        (b'data: {"error":{"code":503,"status":"UNAVAILABLE"}}', 503),
        (b'data: {"type":"error","code":"rate_limit_exceeded"}\n\n', 429),
        (b'data: {"type":"response.failed","response":{"error":{"code":"server_error"}}}\n\n', 500),
        (b'data: {"error":{"type":"invalid_request_error"}}\n\n', 400),
        (b'data: {"error":{"code":402}}\n\n', 402),
        (b"event: error\ndata: not JSON\n\n", 500),
        (b'data: {"error":null,"text":"overloaded_error"}\n\n', 200),
        (b'data: [1]\n\ndata: {"error":"only the first event counts"}\n\n', 200),
        (b'data: {"type":"response.created"}\n\ndata: {"type":"error","code":"rate_limit_exceeded"}\n\n', 429),
        (b"", 200),
    ],
)
def test_status_of_the_first_event(stream: bytes, status: int, chunk_bytes: int) -> None:
    start = ResponseStart(200, {"Content-Type": "text/event-stream; charset=utf-8"})
    for offset in range(0, len(stream), chunk_bytes):
        start.read(stream[offset : offset + chunk_bytes])
    start.read(b"")
    assert (start.status, start.complete) == (status, True)


def test_a_503_that_names_overload_is_treated_as_529() -> None:
    start = ResponseStart(503, {})
    start.read(b'{"error":{"message":"The model is overloaded."}}')
    assert start.status == 529


def test_google_states_its_delay_in_the_body() -> None:
    start = ResponseStart(429, {})
    start.read(b'{"error":{"details":[{"retryDelay": "34.5s"}]}}')
    assert start.delay_seconds == 34.5


@pytest.mark.parametrize(
    ("body", "lasts"),
    [
        (b'{"details":{"error_code":"enforced_spend_limit_reached"}}', True),
        (b'{"type":"usage_limit_reached"}', True),
        (b"Your prepayment credits are depleted.", True),
        (b'{"code":"credit_balance_exhausted"}', True),
        (b'{"code":"project_spend_limit_exceeded"}', True),
        (b'{"message":"Your billing account has exceeded its monthly spending cap."}', True),
        (b'{"code":"1113","message":"Insufficient balance"}', True),
        (b"Your team has either used all available credits or reached its monthly spending limit.", True),
        (b"You exceeded your current quota, please check your plan and billing details.", False),
        (b"Rate limit exceeded. Add credits to raise it.", False),
        (b"Weekly/Monthly Limit Exhausted", True),
        (b"Rate limit reached on tokens per day (TPD)", True),
        (b"Request too large for gpt on tokens per min (TPM)", True),
        (b"Rate limit reached on tokens per min (TPM)", False),
        (b'{"code":"insufficient_quota","message":"See model-studio/error-code#token-limit"}', False),
    ],
)
def test_limits_that_a_hold_cannot_outlast(body: bytes, lasts: bool) -> None:
    assert is_out_of_quota(body) == lasts


@pytest.mark.parametrize("chunk_bytes", [1, 10_000])
def test_each_realtime_response_counts_once(chunk_bytes: int) -> None:
    done = b'\x81\x7e{"response":{"usage":{"input_tokens":120,"output_tokens":35,"input_token_details":{}}}}'
    frames, counted = 2 * (b'{"response":{"usage":null}}' + done), []
    usage = RealtimeUsage(lambda each: counted.append(each.counted()))
    for offset in range(0, len(frames), chunk_bytes):
        usage.read(frames[offset : offset + chunk_bytes])
    assert counted == [{"in": 120, "out": 35}] * 2


def test_an_endless_event_is_not_buffered() -> None:
    start = ResponseStart(200, {"Content-Type": "text/event-stream"})
    for _ in range(1000):
        start.read(b"x" * 1000)
    assert (start.complete, start.status, len(start.data)) == (True, 200, 33_000)


@pytest.mark.parametrize(
    ("request_line", "usage", "tokens"),
    [
        (
            "POST /v1/messages",
            '"input_tokens":12,"cache_creation_input_tokens":3000,"cache_read_input_tokens":50000',
            53012,
        ),
        ("POST /v1/responses", '"input_tokens":100,"input_tokens_details":{"cached_tokens":90}', 100),
        ("POST /v1/chat/completions", '"prompt_tokens":100,"cache_read_input_tokens":90', 100),
        ("POST /v1beta/models/m:generateContent", '"promptTokenCount":100,"cachedContentTokenCount":90', 100),
        ("POST /v1beta/models/m:generateContent", '"promptTokenCount":100,"toolUsePromptTokenCount":20', 120),
        ("POST /v1beta/interactions", '"total_input_tokens":100,"total_tool_use_tokens":20', 120),
        ("POST /v1/messages", '"input_tokens":20,"iterations":[{"input_tokens":100},{"input_tokens":20}]', 120),
        ("POST /v1/messages/count_tokens", '"input_tokens":9000', 0),
        ("POST /v1/responses/input_tokens", '"input_tokens":9000', 0),
        ("GET /v1/chat/completions/stored", '"prompt_tokens":100', 0),
    ],
)
def test_input_tokens(request_line: str, usage: str, tokens: int) -> None:
    response = TokenUsage()
    response.read(f'{{"usage":{{{usage}}}}}'.encode())
    method, path = request_line.split()
    assert TokenLedger().new_tokens(method, path, response).get("in", 0) == tokens


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize(
    "end", [b"response.completed", b"response.failed", b"response.incomplete", b"response.error", b"error"]
)
def test_each_response_on_a_socket_is_tracked_until_it_ends(size: int, end: bytes) -> None:
    changes = []

    @contextmanager
    def track() -> Iterator[None]:
        changes.append(1)
        yield
        changes.append(-1)

    responses = SocketResponses(track)
    events = (b"error", b"response.created", rb"\"type\":\"error\"", b"response.created", end)
    data = b"".join(b'{"type": "%b"}' % each for each in events)
    for at in range(0, len(data), size):
        responses.read(data[at : at + size])
    assert changes == [1, 1, -1]
    responses.close()
    assert changes == [1, 1, -1, -1]
