"""A mock of OpenAI's chat completions, which finishes its answers when the test says so."""

from __future__ import annotations

import json
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

NAME = "gpt-4o-mini"
FIRST, LAST = "alpha", "omega"
"""The two parts of every answer. A stream sends the first one before the release."""
REFUSED = "refuse-this-prompt"
"""A call that contains this text gets status 400, which no SDK retries."""


class Model(ThreadingHTTPServer):
    """The provider. `calls` has the body of every call that it accepted, and `held` counts those before the release."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.calls: list[dict[str, Any]] = []
        self.held = 0
        self.tool_call: dict[str, str] | None = None
        """If set, the model calls this function and then repeats its result, without waiting for the release."""
        self.release = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.release.set()
        self.shutdown()
        super().server_close()


class _Handler(BaseHTTPRequestHandler):
    server: Model

    def do_GET(self) -> None:
        self._json(HTTPStatus.OK, {"object": "list", "data": [{"id": NAME, "object": "model"}]})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if REFUSED in body:
            self._json(HTTPStatus.BAD_REQUEST, {"error": {"message": "refused", "type": "invalid_request_error"}})
            return
        call = json.loads(body)
        self.server.held += not self.server.release.is_set()
        self.server.calls.append(call)
        if self.server.tool_call:
            self._use_tool(call)
        elif call.get("stream"):
            self._start(HTTPStatus.OK, "text/event-stream")
            self._chunk({"role": "assistant", "content": f"{FIRST} "})
            self.server.release.wait()
            self._chunk({"content": LAST})
            self._chunk({}, "stop")
            self.wfile.write(b"data: [DONE]\n\n")
        else:
            self.server.release.wait()
            message = {"role": "assistant", "content": f"{FIRST} {LAST}"}
            self._json(HTTPStatus.OK, _completion("chat.completion", message=message, finish_reason="stop"))

    def _use_tool(self, call: dict[str, Any]) -> None:
        message: dict[str, Any] = {"role": "assistant"}
        if (last := call["messages"][-1])["role"] == "tool":
            message["content"], reason = json.dumps(last["content"]), "stop"
        else:
            use = {"index": 0, "id": "call-1", "type": "function", "function": self.server.tool_call}
            message["tool_calls"], reason = [use], "tool_calls"
        if call.get("stream"):
            self._start(HTTPStatus.OK, "text/event-stream")
            self._chunk(message, reason)
            self.wfile.write(b"data: [DONE]\n\n")
        else:
            self._json(HTTPStatus.OK, _completion("chat.completion", message=message, finish_reason=reason))

    def _start(self, status: HTTPStatus, content_type: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()

    def _json(self, status: HTTPStatus, body: object) -> None:
        self._start(status, "application/json")
        self.wfile.write(json.dumps(body).encode())

    def _chunk(self, delta: dict[str, str], finish_reason: str | None = None) -> None:
        chunk = _completion("chat.completion.chunk", delta=delta, finish_reason=finish_reason)
        self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())


def _completion(kind: str, **choice: object) -> dict[str, object]:
    usage = {"prompt_tokens": 1, "completion_tokens": 2, "total_tokens": 3} if choice["finish_reason"] else None
    choices = [{"index": 0, **choice}]
    return {"id": "chat-1", "object": kind, "created": 1, "model": NAME, "choices": choices, "usage": usage}
