"""A LiveKit agent server whose jobs join no room. Usage: livekit_worker.py start."""

import os

from job import job
from livekit.agents import AgentServer, JobContext, cli, utils
from livekit.agents.telemetry import metrics

server = AgentServer(
    host="127.0.0.1",
    port=0,
    prometheus_port=int(os.environ["METRICS_PORT"]),
    load_fnc=lambda: 0.0,  # by default, a busy machine makes it refuse jobs
    num_idle_processes=2,
    initialize_process_timeout=90,
)


@server.rtc_session()
async def session(context: JobContext) -> None:
    await job(context.job.id)
    context.shutdown()


if __name__ == "__main__":
    if os.environ["EXPORT_IDLE"] == "true":
        metrics.RUNNING_JOB_GAUGE.labels(nodename=utils.nodename())
    cli.run_app(server)
