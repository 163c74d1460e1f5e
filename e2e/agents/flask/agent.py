"""A Flask service with prometheus-flask-exporter and no Agentscaler code. Runs, probes and scrapes share threads."""

import os
import random
import time

from flask import Flask, request
from prometheus_flask_exporter import PrometheusMetrics

RUN_SECONDS = float(os.environ.get("RUN_SECONDS", "1"))

app = Flask(__name__)
PrometheusMetrics(app, buckets=(1, 2.5, 5, 7.5, 10, 15, 30, 60, 120))  # the default buckets end at 10 s


@app.post("/run")
def run() -> dict[str, object]:
    question = request.get_json()
    time.sleep(RUN_SECONDS * random.uniform(0.8, 1.2))  # simulates the calls to a model
    return {"question": question}


@app.get("/health")
def health() -> dict[str, bool]:
    return {"ok": True}
