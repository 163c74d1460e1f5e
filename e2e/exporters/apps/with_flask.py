"""Flask with prometheus-flask-exporter."""

import json
import logging
import os
import time

from flask import Flask, request
from prometheus_flask_exporter import PrometheusMetrics

app = Flask(__name__)
PrometheusMetrics(app, **json.loads(os.environ["OPTIONS"]))


@app.post("/run")
def run() -> tuple[str, int]:
    time.sleep(float(request.args["seconds"]))
    return "", int(request.args["status"])


@app.get("/health")
def health() -> str:
    return ""


logging.disable()
app.run("127.0.0.1", int(os.environ["PORT"]), threaded=True)
