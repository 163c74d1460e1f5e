"""A Prometheus on loopback, with backfilling for tests."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import requests
import yaml

from harness import remote_write, tools
from harness.part import Startable
from harness.process import REQUEST_SECONDS, START_SECONDS, Process, free_port, serves
from harness.workspace import Workspace

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

NEWER_FLAGS = ("--scrape.discovery-reload-interval=1s",)
"""Without this flag, which the older version lacks, new targets are delayed by up to 5 s."""
OLDER_FLAGS = ("--web.enable-remote-write-receiver", "--storage.tsdb.min-block-duration=100y")
"""For `Prometheus.backfill`. The server accepts samples that are up to half a block older than its newest one."""


class Prometheus(Startable):
    """A context manager that runs one Prometheus server.

    ``process.kill()`` stops it, ``process.start()`` restarts it with the same port and data, and ``wait_ready()`` waits
    until it responds again.

    Args:
        directory: Directory for data and the log. None uses a temporary directory.
        scrape_interval_seconds: Scrape interval and scrape timeout of every job.
        http_sd_urls: HTTP service discovery endpoints, polled every second. Their labels are kept, including ``job``.
        static_targets: Address and labels of each static target. The labels of its samples take precedence, so that one
            exporter can represent many pods.
        native_histograms: Whether to store native histograms, and also convert classic ones to custom buckets.
        rules: Content of a rules file.
        extra_flags: Additional command-line flags.
        program: Name of the binary, for `tools.ensure`. The default is `tools.preferred`.

    Attributes:
        url: URL of the server.
        process: The server process.
        config: The configuration file. Call ``reload()`` after changing it.
        takes_samples_while_running: Whether `backfill` needs no restart.
    """

    def __init__(
        self,
        directory: Path | None = None,
        *,
        scrape_interval_seconds: int = 5,
        http_sd_urls: Sequence[str] = (),
        static_targets: Sequence[tuple[str, dict[str, str]]] = (),
        native_histograms: bool = False,
        rules: str | None = None,
        extra_flags: Sequence[str] = (),
        program: str = "",
    ) -> None:
        program = program or tools.preferred("prometheus")
        is_older = program == tools.OLDER["prometheus"]
        self.takes_samples_while_running = is_older
        self._workspace = Workspace(directory, "prometheus")
        self.directory = self._workspace.path
        self.config = self.directory / "prometheus.yml"
        self._data = self.directory / "data"
        address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{address}"
        self._http = requests.Session()
        self._http.trust_env = False  # no proxy for 127.0.0.1
        self.process = Process(
            [
                tools.ensure(program)[program],
                f"--config.file={self.config}",
                f"--storage.tsdb.path={self._data}",
                f"--web.listen-address={address}",
                "--web.enable-lifecycle",
                *(OLDER_FLAGS if is_older else NEWER_FLAGS),
                *extra_flags,
            ],
            self.directory / "logs" / "prometheus.log",
        )
        if rules is not None:
            (self.directory / "rules.yml").write_text(rules)
        configuration = _configuration(
            scrape_interval_seconds, http_sd_urls, static_targets, native_histograms, rules is not None
        )
        self.config.write_text(yaml.safe_dump(configuration, sort_keys=False))

    def start(self) -> None:
        """Start the server and wait until it serves queries."""
        self.process.start()
        self.wait_ready()

    def stop(self) -> None:
        """Stop the server and remove a temporary directory."""
        self.process.stop()
        self._http.close()
        self._workspace.close()

    def ready(self) -> bool:
        """Return whether the server is serving queries."""
        try:
            return serves(f"{self.url}/-/ready")
        except requests.RequestException:
            return False

    def wait_ready(self, timeout_seconds: float = START_SECONDS) -> None:
        """Wait until the server is ready. Raises the same errors as `Process.wait_for`."""
        self.process.wait_for(self.ready, timeout_seconds, "Prometheus")

    def reload(self) -> None:
        """Reload the configuration file. Raise requests.HTTPError if the server rejects it."""
        self._http.post(f"{self.url}/-/reload", timeout=REQUEST_SECONDS).raise_for_status()

    def query(self, promql: str, time: float | None = None) -> list[Any]:
        """Return the raw result of an instant query.

        Args:
            promql: The expression.
            time: Evaluation time in Unix seconds. None means now.

        Raises:
            requests.HTTPError: The server rejected the query. The message is the server's.
        """
        form = {"query": promql} if time is None else {"query": promql, "time": repr(time)}
        response = self._http.post(f"{self.url}/api/v1/query", data=form, timeout=REQUEST_SECONDS)
        if not response.ok:
            raise requests.HTTPError(f"{response.status_code}: {response.text}", response=response)
        result: list[Any] = response.json()["data"]["result"]
        return result

    def backfill(self, openmetrics: str) -> None:
        """Add historical samples. A running server sees them immediately, but may be restarted for that.

        Args:
            openmetrics: OpenMetrics text that ends with ``# EOF``. Every sample needs a timestamp in seconds.

        Raises:
            ValueError: The text was rejected. The message has the cause.
        """
        if not self.takes_samples_while_running:
            self._create_blocks(openmetrics)
        elif self.process.alive:
            self.write(remote_write.encode(openmetrics))
        else:  # this server's own flags may require credentials
            with Prometheus(program=tools.OLDER["prometheus"]) as writer:
                writer.backfill(openmetrics)
                writer.process.stop()
                shutil.move(writer.directory / "data", self.directory)

    def write(self, body: bytes) -> None:
        """Send a request from `remote_write`, if the server `takes_samples_while_running`."""
        url = f"{self.url}/api/v1/write"
        response = self._http.post(url, data=body, headers=remote_write.HEADERS, timeout=REQUEST_SECONDS)
        if not response.ok:
            raise ValueError(f"Prometheus rejected the samples: {response.text}")

    def _create_blocks(self, openmetrics: str) -> None:
        running = self.process.alive
        self.process.stop()
        samples = self.directory / "backfill.om"
        samples.write_text(openmetrics)
        argv = [
            str(tools.ensure("promtool")["promtool"]),
            "tsdb",
            "create-blocks-from",
            "openmetrics",
            str(samples),
            str(self._data),
        ]
        try:
            subprocess.run(argv, capture_output=True, text=True, check=True)
        except subprocess.CalledProcessError as error:
            raise ValueError(f"promtool rejected the samples: {error.stderr}") from None
        if running:
            self.start()


@contextmanager
def backfilled(openmetrics: str) -> Iterator[Prometheus]:
    """Run a Prometheus that has these samples. Unlike `Prometheus.backfill`, this never starts a server twice."""
    server = Prometheus()
    if not server.takes_samples_while_running:
        server.backfill(openmetrics)
    with server:
        if server.takes_samples_while_running:
            server.backfill(openmetrics)
        yield server


def _configuration(
    interval_seconds: int,
    http_sd_urls: Sequence[str],
    static_targets: Sequence[tuple[str, dict[str, str]]],
    native_histograms: bool,
    rules: bool,
) -> dict[str, Any]:
    configuration: dict[str, Any] = {
        "global": {
            "scrape_interval": f"{interval_seconds}s",
            "scrape_timeout": f"{interval_seconds}s",
            "evaluation_interval": f"{interval_seconds}s",
        },
        "scrape_configs": [],
    }
    if native_histograms:
        configuration["global"] |= {
            "scrape_native_histograms": True,
            "convert_classic_histograms_to_nhcb": True,
            "always_scrape_classic_histograms": True,
        }
    if rules:
        configuration["rule_files"] = ["rules.yml"]
    jobs = configuration["scrape_configs"]
    if http_sd_urls:
        sources = [{"url": url, "refresh_interval": "1s"} for url in http_sd_urls]
        jobs.append({"job_name": "discovered", "http_sd_configs": sources})
    if static_targets:
        targets = [{"targets": [address], "labels": dict(labels)} for address, labels in static_targets]
        jobs.append({"job_name": "static", "honor_labels": True, "static_configs": targets})
    return configuration
