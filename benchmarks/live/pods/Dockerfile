# The agent, the mock provider and the load generator of `make bench-live`. The build context is benchmarks/live.
ARG BASE=python:3.11-slim-bookworm
FROM ${BASE}
RUN python3 -m venv /opt/agent
ENV PATH=/opt/agent/bin:$PATH PYTHONUNBUFFERED=1
COPY pods/requirements.lock /
RUN pip install --quiet --disable-pip-version-check --no-cache-dir --no-deps --require-hashes --only-binary :all: -r /requirements.lock
# The official image has no bytecode for the standard library, so every pod would compile it at startup.
RUN python -c "import aiohttp.web, prometheus_client, starlette.applications, urllib.request, uvicorn"
WORKDIR /agent
COPY plan.py benchmarks/live/
COPY pods/*.py benchmarks/live/pods/
USER 65532:65532
EXPOSE 8000
