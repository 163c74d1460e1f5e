"""The harness's Prometheus: backfilled samples, service discovery and restarts."""

from __future__ import annotations

import http.server
import json
import threading
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest
import requests

from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from harness.prometheus import Prometheus

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.xdist_group("servers")


def test_backfilled_samples_can_be_queried(prometheus: Prometheus) -> None:
    now = int(time.time())
    lines = [f'agent_queue_depth{{pod="a-1"}} {second // 10} {now - 3600 + second}' for second in range(0, 3000, 10)]
    prometheus.backfill("\n".join(["# TYPE agent_queue_depth gauge", *lines, "# EOF", ""]))
    [series] = prometheus.query("count_over_time(agent_queue_depth[2h])")
    assert series["metric"] == {"pod": "a-1"}
    assert float(series["value"][1]) == 300
    [series] = prometheus.query("agent_queue_depth", time=now - 3600 + 1000)
    assert float(series["value"][1]) == 100


def test_invalid_backfill_raises_with_the_cause(prometheus: Prometheus) -> None:
    with pytest.raises(ValueError, match=r"rejected the samples: \S|'what is this' is not a sample"):
        prometheus.backfill("what is this\n")


def test_rejected_query_raises_with_the_cause(prometheus: Prometheus) -> None:
    with pytest.raises(requests.HTTPError, match="parse error"):
        prometheus.query("sum(")


class Exporter(http.server.BaseHTTPRequestHandler):
    """Serves a pod's /metrics and the service discovery that lists it."""

    metrics = """# TYPE agent_queue_wait_seconds histogram
agent_queue_wait_seconds_bucket{le="0.5"} 3
agent_queue_wait_seconds_bucket{le="1"} 4
agent_queue_wait_seconds_bucket{le="+Inf"} 4
agent_queue_wait_seconds_sum 2
agent_queue_wait_seconds_count 4
"""

    def do_GET(self) -> None:
        address = self.headers["Host"]
        labels = {"job": "agents", "namespace": "ns", "pod": "a-1"}
        body, content_type = self.metrics, "text/plain; version=0.0.4"
        if self.path == "/sd":
            body, content_type = json.dumps([{"targets": [address], "labels": labels}]), "application/json"
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        return


@contextmanager
def exporter() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Exporter) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}/sd"
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.full
def test_discovered_targets_keep_their_labels_and_both_histogram_forms_are_stored() -> None:
    with exporter() as url, Prometheus(scrape_interval_seconds=1, http_sd_urls=[url], native_histograms=True) as server:
        [native] = wait_until(
            lambda: server.query("agent_queue_wait_seconds"), WAIT_TIMEOUT_SECONDS, "the first scrape"
        )
        assert {key: native["metric"][key] for key in ("job", "namespace", "pod")} == {
            "job": "agents",
            "namespace": "ns",
            "pod": "a-1",
        }
        assert native["histogram"][1]["count"] == "4"
        assert len(server.query("agent_queue_wait_seconds_bucket")) == 3


def test_series_survive_a_kill() -> None:
    with exporter() as url, Prometheus(scrape_interval_seconds=1, http_sd_urls=[url]) as server:
        assert wait_until(lambda: server.query("up"), WAIT_TIMEOUT_SECONDS, "the first scrape")
        before = server.url
        server.process.kill()
        assert not server.ready()
        server.process.start()
        server.wait_ready()
        assert server.url == before
        assert server.query("count_over_time(up[5m])")
