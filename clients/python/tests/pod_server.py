"""One of several server processes on one port, as uvicorn and gunicorn start them.

`python -m clients.python.tests.pod_server PORT SETTINGS_DIRECTORY UPSTREAM_URL`
"""

import asyncio
import os
import sys
from contextlib import suppress

from aiohttp import ClientSession, web

from agentscaler_runtime import CONTENT_TYPE, RejectedError, Runtime


async def serve(port: int, settings_directory: str, upstream: str) -> None:
    async with Runtime(settings_directory=settings_directory) as runtime, ClientSession() as session:

        async def run(_: web.Request) -> web.Response:
            try:
                async with (
                    runtime.run(),
                    runtime.provider("upstream").call(),
                    session.get(upstream, params={"pid": os.getpid()}) as response,
                ):
                    return web.Response(text=await response.text())
            except RejectedError as rejection:
                return web.Response(status=503, text=rejection.reason)

        async def metrics(_: web.Request) -> web.Response:
            return web.Response(body=runtime.render_metrics(), headers={"Content-Type": CONTENT_TYPE})

        application = web.Application()
        application.add_routes([web.get("/run", run), web.get("/metrics", metrics)])
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port, reuse_port=True).start()
        print("listening", flush=True)  # noqa: T201 (the test waits for this line)
        await asyncio.Event().wait()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(serve(int(sys.argv[1]), sys.argv[2], sys.argv[3]))
