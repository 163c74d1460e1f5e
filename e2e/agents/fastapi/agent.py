"""A FastAPI service with no Agentscaler code. The gate sidecar limits and measures its requests."""

import asyncio
import os

from fastapi import FastAPI

RUN_SECONDS = float(os.environ.get("RUN_SECONDS", "1"))

app = FastAPI()


@app.post("/run")
async def run(question: dict[str, object]) -> dict[str, object]:
    await asyncio.sleep(RUN_SECONDS)  # simulates the calls to a model
    return {"question": question}


@app.get("/health")
async def health() -> dict[str, bool]:
    return {"ok": True}
