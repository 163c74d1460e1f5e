"""A FastAPI service with prometheus-fastapi-instrumentator and no Agentscaler code. Variables give it a weakness."""

import asyncio
import itertools
import mmap
import os
import random
import time

from fastapi import FastAPI, HTTPException
from prometheus_fastapi_instrumentator import Instrumentator

RUN_SECONDS = float(os.environ.get("RUN_SECONDS", "1"))
RUN_BYTES = int(os.environ.get("RUN_BYTES", "1"))
POOL_TIMEOUT_SECONDS = float(os.environ.get("POOL_TIMEOUT_SECONDS", "600"))
FAIL_EVERY = int(os.environ.get("FAIL_EVERY", "0"))
IS_BLOCKING = os.environ.get("IS_BLOCKING") == "true"

app = FastAPI()
Instrumentator(excluded_handlers=["/health", "/metrics"]).instrument(app).expose(app)
pool = asyncio.Semaphore(int(os.environ.get("POOL_SIZE", "1000")))
numbers = itertools.count(random.randrange(1000))


async def call_model() -> None:
    seconds = RUN_SECONDS * random.uniform(0.8, 1.2)
    if IS_BLOCKING:
        time.sleep(seconds)  # noqa: ASYNC251 - a synchronous client of a model blocks the event loop
    else:
        await asyncio.sleep(seconds)


@app.post("/run")
async def run(question: dict[str, object]) -> dict[str, object]:
    try:
        await asyncio.wait_for(pool.acquire(), POOL_TIMEOUT_SECONDS)
    except TimeoutError:
        raise HTTPException(500, "no free connection in the pool") from None
    try:
        with mmap.mmap(-1, RUN_BYTES, flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE):
            await call_model()
    finally:
        pool.release()
    if FAIL_EVERY and next(numbers) % FAIL_EVERY == 0:
        raise HTTPException(500, "the model's answer could not be parsed")
    return {"question": question}


@app.get("/health")
async def health() -> dict[str, bool]:
    return {"ok": True}
