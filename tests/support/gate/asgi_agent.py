"""An ASGI agent for the tests that run the gate in front of uvicorn."""

from __future__ import annotations

import asyncio

from agentscaler_runtime.asgi import Message, Receive, Send


async def app(scope: Message, receive: Receive, send: Send) -> None:
    """Serve `/download` (endless), `/stream` (one event) and any other path (counts the body)."""
    path, size = scope["path"], 0
    while True:
        message = await receive()
        size += len(message.get("body", b""))
        if not message.get("more_body"):
            break
    await send({"type": "http.response.start", "status": 200, "headers": []})
    if path not in ("/download", "/stream"):
        await send({"type": "http.response.body", "body": str(size).encode()})
        return
    left = asyncio.ensure_future(receive())
    await send({"type": "http.response.body", "body": b"data: 1\n\n", "more_body": True})
    while path == "/download" and not left.done():
        await send({"type": "http.response.body", "body": bytes(65_536), "more_body": True})
        await asyncio.sleep(0)
    await left
