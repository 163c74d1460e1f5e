"""The RabbitMQ templates with a real broker, which Prometheus and VictoriaMetrics scrape in real time."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from agentscaler.core.model.observation import SignalName
from harness.process import START_SECONDS, Process, free_port
from harness.prometheus import Prometheus
from harness.victoria_metrics import VictoriaMetrics
from tests.support.signals.stage import collector, request

DEBIAN = "/usr/lib/rabbitmq/bin"
"""The command on Debian's PATH would switch to the system's user and directories."""
SCRAPES = {
    "per-object": {"__metrics_path__": "/metrics/per-object"},
    "detailed": {"__metrics_path__": "/metrics/detailed", "__param_family": "queue_coarse_metrics"},
    "aggregated": {},
}
"""The labels of each way to scrape, by the namespace that stands for it."""


class Broker(NamedTuple):
    stomp_port: int
    metrics_port: int


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    program = shutil.which("rabbitmq-server", path=f"{os.environ.get('RABBITMQ_BIN', DEBIAN)}:{os.environ['PATH']}")
    assert program, "RabbitMQ is not installed. On Debian, run: apt-get install rabbitmq-server"
    ports, mapper_port = Broker(free_port(), free_port()), free_port()
    (tmp_path / "plugins").write_text("[rabbitmq_prometheus,rabbitmq_stomp].")
    (tmp_path / "rabbitmq.conf").write_text(
        f"listeners.tcp = none\nstomp.listeners.tcp.1 = 127.0.0.1:{ports.stomp_port}\n"
        f"prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = {ports.metrics_port}\n"
        "distribution.listener.interface = 127.0.0.1\ncollect_statistics_interval = 500\nlog.console = true\n"
    )
    env = {
        "HOME": str(tmp_path),
        "ERL_EPMD_PORT": str(mapper_port),
        "RABBITMQ_NODENAME": "test@localhost",
        "RABBITMQ_DIST_PORT": str(free_port()),
        "RABBITMQ_CONFIG_FILE": str(tmp_path / "rabbitmq.conf"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(tmp_path / "plugins"),
        "RABBITMQ_MNESIA_BASE": str(tmp_path / "data"),
        "RABBITMQ_LOG_BASE": str(tmp_path / "logs"),
    }
    with ExitStack() as stack:
        # Erlang would otherwise start its port mapper as a daemon, which outlives the test.
        mapper = ["epmd", "-address", "127.0.0.1", "-port", str(mapper_port)]
        for name, argv in (("epmd", mapper), ("rabbitmq", [program])):
            process = Process(argv, tmp_path / f"{name}.log", env=env)
            stack.callback(process.stop)
            process.start()
        log = tmp_path / "rabbitmq.log"
        process.wait_for(lambda: "startup complete" in log.read_text(), START_SECONDS, "RabbitMQ")
        yield ports


def send(connection: socket.socket, command: str, **headers: str) -> None:
    """Send a STOMP frame, which is simple enough to need no client library."""
    lines = (f"{name.replace('_', '-')}:{value}" for name, value in headers.items())
    connection.sendall("\n".join([command, *lines, "", "\0"]).encode())


async def until_seen(urls: list[str], waiting: int, running: int) -> None:
    """Wait until both endpoints give these numbers on each server. `/metrics` has no queue label, so it is unknown."""
    templates = {"external_template": "rabbitmq-waiting", "running_template": "rabbitmq-running"}
    asked = [request("worker", each, external_parameters=(("queue", "jobs"),), **templates) for each in SCRAPES]
    names, expected = (SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING), [[waiting, running]] * 2
    deadline = time.monotonic() + 25  # By default, VictoriaMetrics would show a change only after 30 s.
    for url in urls:
        signals = collector(url)
        while True:
            seen = await signals.collect(asked, time.time())
            found = [[seen[each.uid].value(name) for name in names] for each in asked]
            if found == [*expected, [None, None]]:
                break
            assert time.monotonic() < deadline, (url, found)
            await asyncio.sleep(1)
        await signals.close()


async def test_templates_follow_a_real_queue(broker: Broker) -> None:
    targets = [(f"127.0.0.1:{broker.metrics_port}", {"namespace": name, **how}) for name, how in SCRAPES.items()]
    with (
        Prometheus(scrape_interval_seconds=1, static_targets=targets) as prometheus,
        VictoriaMetrics(targets) as victoria,
        socket.create_connection(("127.0.0.1", broker.stomp_port), timeout=30) as client,
    ):
        urls = [prometheus.url, victoria.url]
        send(client, "CONNECT", accept_version="1.2", login="guest", passcode="guest")
        assert client.recv(4096).startswith(b"CONNECTED")
        for queue in ["jobs"] * 7 + ["jobs-other"] * 2:
            send(client, "SEND", destination=f"/queue/{queue}")
        await until_seen(urls, waiting=7, running=0)
        send(client, "SUBSCRIBE", id="busy", destination="/queue/jobs", ack="client", prefetch_count="3")
        await until_seen(urls, waiting=4, running=3)
        send(client, "SUBSCRIBE", id="quick", destination="/queue/jobs", ack="auto")
        await until_seen(urls, waiting=0, running=3)
