"""A mock of LiveKit's server, which assigns a job for each file `submit-NAME`. Usage: livekit_dispatcher.py PORT."""

import asyncio
import sys
from pathlib import Path

from aiohttp import web
from livekit.api import AccessToken
from livekit.protocol.agent import ServerMessage, WorkerMessage


async def offer_jobs(worker: web.WebSocketResponse) -> None:
    while True:
        for file in await asyncio.to_thread(lambda: list(Path().glob("submit-*"))):
            await asyncio.to_thread(file.unlink)
            job = {"id": file.name.removeprefix("submit-"), "room": {"name": file.name}}
            await worker.send_bytes(ServerMessage(availability={"job": job}).SerializeToString())
        await asyncio.sleep(0.05)


async def serve_worker(request: web.Request) -> web.WebSocketResponse:
    worker = web.WebSocketResponse()
    await worker.prepare(request)
    await worker.receive_bytes()
    await worker.send_bytes(ServerMessage(register={"worker_id": "worker"}).SerializeToString())
    offers = asyncio.create_task(offer_jobs(worker))
    async for frame in worker:
        answer = WorkerMessage.FromString(frame.data).availability
        if answer.available:
            assignment = {"job": {"id": answer.job_id}, "token": AccessToken().with_identity("agent").to_jwt()}
            await worker.send_bytes(ServerMessage(assignment=assignment).SerializeToString())
    offers.cancel()
    return worker


application = web.Application()
application.router.add_get("/agent", serve_worker)
web.run_app(application, host="127.0.0.1", port=int(sys.argv[1]))
