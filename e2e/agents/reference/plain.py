"""The reference agent without Agentscaler code: it has no concurrency limit, queue, metrics or drain.

`PORT=N OPENAI_BASE_URL=URL python -m e2e.agents.reference.plain` reads its provider's URL as the SDKs do.
The URL ends in `/v1`. Each run first embeds its prompt, as an agent that searches documents does.
"""

from __future__ import annotations

import argparse
import os

from aiohttp import ClientError, ClientSession, ClientTimeout, TCPConnector, web

from e2e.agents.reference.agent import Agent
from e2e.agents.reference.shape import Shape
from e2e.agents.request import parse_request

CALL_TIMEOUT_SECONDS = 120.0  # before the time scale


async def application(upstream: str, shape: Shape, call_timeout_seconds: float) -> web.Application:
    """Return an application that serves `POST /run` and `GET /readyz`."""
    session = ClientSession(
        f"{upstream}/",
        timeout=ClientTimeout(total=call_timeout_seconds),
        headers={"x-stainless-read-timeout": str(call_timeout_seconds)},  # as OpenAI's SDK sends it
        connector=TCPConnector(limit=0),
    )
    agent = Agent(session)

    async def run(request: web.Request) -> web.Response:
        job = shape.draw(**parse_request(await request.read())._asdict())
        try:
            embedding = {"model": "embedder", "input": job.key}
            async with session.post("embeddings", json=embedding, raise_for_status=True) as response:
                await response.read()
            return web.json_response({"key": job.key, "context_bytes": await agent.work(job)})
        except (ClientError, TimeoutError) as error:
            return web.json_response({"error": str(error)}, status=502)

    async def readyz(_: web.Request) -> web.Response:
        return web.Response(text="ready")

    app = web.Application()
    app.add_routes([web.post("/run", run), web.get("/readyz", readyz)])
    app.on_cleanup.append(lambda _: session.close())
    return app


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m e2e.agents.reference.plain", description=__doc__)
    parser.add_argument("--time-scale", type=float, default=0.05)
    parser.add_argument("--memory-scale", type=float, default=0.05)
    parser.add_argument("--run-seconds", type=float, help="fixed duration of a run, before the time scale")
    arguments = parser.parse_args()
    shape = Shape(
        time_scale=arguments.time_scale, memory_scale=arguments.memory_scale, run_seconds=arguments.run_seconds
    )
    served = application(os.environ["OPENAI_BASE_URL"], shape, CALL_TIMEOUT_SECONDS * arguments.time_scale)
    web.run_app(
        served, host="127.0.0.1", port=int(os.environ["PORT"]), access_log=None, print=None, handler_cancellation=True
    )


if __name__ == "__main__":
    main()
