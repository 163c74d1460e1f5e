"""A model provider, an agent and clients that stream tokens. `python streaming.py ROLE ...` runs one of the servers.

They parse only as much HTTP as this benchmark needs, which leaves most of the machine to the proxy.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import random
import re
import ssl
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

TOKENS_PER_SECOND = 40
"""The speed of one stream, which is typical of a large hosted model."""
TOKENS_PER_RUN = 120
"""A short reply. Longer ones would make the start of a run count for less."""
RUN_SECONDS = TOKENS_PER_RUN / TOKENS_PER_SECOND
PATIENCE_SECONDS = 30.0
"""A client gives up on a run after this time."""

_EVENT_END = b"\n\n"
_BODY_END = b"0\r\n\r\n"
_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)
_STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
_PROMPT = json.dumps({"model": "large", "stream": True, "messages": [{"role": "user", "content": "word " * 400}]})
_COMPLETION = {
    "id": "chatcmpl-0123456789abcdefghijklmnopqrs",
    "object": "chat.completion.chunk",
    "created": 1_800_000_000,
    "model": "large",
    "system_fingerprint": "fp_0123456789",
    "choices": [{"index": 0, "delta": {"content": " word"}, "logprobs": None, "finish_reason": None}],
}
_EVENT = b"data: " + json.dumps(_COMPLETION, separators=(",", ":")).encode() + _EVENT_END
_TOKEN = b"%x\r\n%s\r\n" % (len(_EVENT), _EVENT)
"""One event of OpenAI's chat completions, as one chunk of a response."""

Responder = Callable[[asyncio.StreamWriter], Awaitable[None]]


@dataclass
class Seen:
    """What the clients of one load saw."""

    tokens: int = 0
    failed_runs: int = 0


async def load(host: str, port: int, streams: int, seconds: float) -> Seen:
    """Keep this many runs open. No run starts after `seconds`."""
    seen = Seen()
    began = time.monotonic()

    async def client(number: int) -> None:
        await asyncio.sleep(RUN_SECONDS * number / streams)  # real runs do not start together
        while time.monotonic() < began + seconds:
            try:
                async with asyncio.timeout(PATIENCE_SECONDS):
                    await _run(host, port, seen)
            except (OSError, EOFError):
                seen.failed_runs += 1
                await asyncio.sleep(RUN_SECONDS)

    await asyncio.gather(*map(client, range(streams)))
    return seen


async def _run(host: str, port: int, seen: Seen) -> None:
    """Send one run, and count its tokens."""
    reader, writer = await asyncio.open_connection(host, port)
    try:
        await _post(reader, writer, host, "/run")
        for _ in range(TOKENS_PER_RUN):
            await reader.readuntil(_EVENT_END)
            seen.tokens += 1
        await reader.readuntil(_BODY_END)
    finally:
        writer.close()


async def _post(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str, path: str) -> None:
    """Send the prompt, and read the headers of a successful response."""
    headers = f"Host: {host}\r\nContent-Type: application/json\r\nContent-Length: {len(_PROMPT)}"
    writer.write(f"POST {path} HTTP/1.1\r\n{headers}\r\n\r\n{_PROMPT}".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    if not head.startswith(b"HTTP/1.1 200"):
        raise ConnectionError(f"The response is no stream: {head!r}")


async def _generate(writer: asyncio.StreamWriter) -> None:
    """Respond as the provider. Its pace does not depend on the reader, and its streams are not in step."""
    began = time.monotonic()
    writer.write(_STREAM + _TOKEN)
    for number in range(1, TOKENS_PER_RUN):
        due = began + (number + random.uniform(-0.2, 0.2)) / TOKENS_PER_SECOND
        await asyncio.sleep(due - time.monotonic())
        writer.write(_TOKEN)
        await writer.drain()
    writer.write(_BODY_END)


async def _relay(base_url: str, client: asyncio.StreamWriter) -> None:
    """Respond as the agent, which calls the model once and passes each token on in a write of its own."""
    url = urlsplit(base_url)
    reader, writer = await asyncio.open_connection(url.hostname, url.port)
    try:
        await _post(reader, writer, url.netloc, f"{url.path}/chat/completions")
        client.write(_STREAM)
        for _ in range(TOKENS_PER_RUN):
            await reader.readuntil(_EVENT_END)
            client.write(_TOKEN)
            await client.drain()
        await reader.readuntil(_BODY_END)
        client.write(_BODY_END)
    finally:
        writer.close()


async def _serve(respond: Responder, host: str, port: int, tls: ssl.SSLContext | None = None) -> None:
    """Answer each request with `respond`."""

    async def connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                if length := _LENGTH.search(head):
                    await reader.readexactly(int(length[1]))
                await respond(writer)
        except (OSError, EOFError):
            writer.close()

    server = await asyncio.start_server(connection, host, port, ssl=tls)
    await server.serve_forever()


def main() -> None:
    """Run one role."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("role", choices=("provider", "agent"))
    parser.add_argument("host", help="the address to listen on")
    parser.add_argument("port", type=int)
    parser.add_argument("--certificate", help="the provider's certificate and key, in one file")
    args = parser.parse_args()
    if args.role == "provider":
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(args.certificate)
        asyncio.run(_serve(_generate, args.host, args.port, tls))
    else:
        asyncio.run(_serve(partial(_relay, os.environ["OPENAI_BASE_URL"]), args.host, args.port))


if __name__ == "__main__":
    main()
