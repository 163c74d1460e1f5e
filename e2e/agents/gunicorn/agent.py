"""A WSGI service with no Agentscaler code. Under gunicorn, each sync worker serves one request at a time."""

import json
import random
import time
from collections.abc import Iterable
from wsgiref.types import StartResponse, WSGIEnvironment

MEAN_RUN_SECONDS = 3.0
GAMMA_SHAPE = 4.0  # run times have a standard deviation of half their mean


def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    """Respond to a POST after a delay that simulates the calls to a model, and to other requests at once."""
    if environ["REQUEST_METHOD"] == "POST":
        environ["wsgi.input"].read()
        time.sleep(random.gammavariate(GAMMA_SHAPE, MEAN_RUN_SECONDS / GAMMA_SHAPE))
    body = json.dumps({"ok": True}).encode()
    start_response("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return [body]
