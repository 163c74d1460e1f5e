"""The service of the tutorials. It has prometheus-fastapi-instrumentator and no Agentscaler code.

A run embeds its question and then asks a model. Four threads make these calls, so further runs wait inside the pod.
"""

import asyncio
import json
import os
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from fastapi import FastAPI
from prometheus_fastapi_instrumentator import Instrumentator

PROVIDER_URL = os.environ["OPENAI_BASE_URL"]
THREADS = 4
"""The number of runs that one pod works on at once."""
CALL_TIMEOUT_SECONDS = 120
"""Timeout of one call to the provider. It leaves time for the gate to hold a call during a short outage."""

app = FastAPI()
instrumentator = Instrumentator(
    excluded_handlers=["/health", "/metrics"],
    should_group_status_codes=False,
    should_instrument_requests_inprogress=True,
    inprogress_labels=True,
)
instrumentator.instrument(app).expose(app)
threads = ThreadPoolExecutor(THREADS)


def call_provider(path: str, body: dict[str, object]) -> object:
    request = urllib.request.Request(
        f"{PROVIDER_URL}/{path}", json.dumps(body).encode(), {"Content-Type": "application/json"}
    )
    with urllib.request.urlopen(request, timeout=CALL_TIMEOUT_SECONDS) as response:
        return json.load(response)


def answer(question: str) -> object:
    call_provider("embeddings", {"model": "embedder", "input": question})
    return call_provider("chat/completions", {"model": "chat", "messages": [{"role": "user", "content": question}]})


@app.post("/run")
async def run(body: dict[str, object]) -> object:
    question = str(body.get("key", "Hello"))
    return await asyncio.get_running_loop().run_in_executor(threads, answer, question)


@app.get("/health")
async def health() -> dict[str, bool]:
    return {"ok": True}
