"""The cluster of `make kind-up` and `make kind-down`, which outlives the command that starts it.

It has the operator with the chart's defaults and both PodMonitors, the images of the example agents, and a Prometheus
that the Prometheus Operator runs. As with kube-prometheus-stack, Prometheus scrapes the kubelet. There is no Grafana.
The images of both programs come from Docker Hub and quay.io. `make kind-down` leaves the programs in
`~/.cache/agentscaler` and the images in Docker, so that the next start is quick.

A background process, the holder, keeps the cluster inside ``kind_cluster``. That also keeps a private Docker engine
alive, and everything is removed when the holder ends for any reason. The holder locks a file for as long as it runs, so
a process ID that is left from before a reboot is never signaled.
"""

from __future__ import annotations

import fcntl
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import typer

from agentscaler.api.values import DNS_LABEL
from harness import tools
from harness.kind import images, lifecycle, operator, prometheus_operator
from harness.kind.cluster import kind
from harness.kind.engine import Engine
from harness.kind.stages import stage
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

NAME = os.environ.get("AGENTSCALER_PLAYGROUND") or "agentscaler-playground"
"""The name of the cluster. It differs from that of the scenarios, which would otherwise reuse and change it."""
ENVIRONMENT_LINK = Path("build/kind.env")
"""The file that the user sources, relative to the repository root."""
POLL_SECONDS = 0.2
"""Time between two reads of the holder's log."""
STOP_SECONDS = 600.0
"""Timeout for the holder to delete the cluster. It first finishes an image build that is in progress."""

DIRECTORY = tools.cache_directory() / "playgrounds" / NAME
"""It is outside the work tree, so that `make kind-down` works after `make clean` and from another clone."""
LOCK = DIRECTORY.with_suffix(".lock")
"""The holder locks this file and writes its process ID into it."""
LOG = DIRECTORY / "log"
KUBECONFIG = DIRECTORY / "kubeconfig"
ENVIRONMENT = DIRECTORY / "env"
"""The holder writes this file last, so it also means that the cluster is ready."""

NEXT_STEPS = f"""
The cluster is ready. It has Prometheus, the operator and the example images.
In each shell, run this first. It selects the cluster, and provides kubectl, helm, kind and agentscaler:

  source {ENVIRONMENT_LINK}

Then follow docs/getting-started/existing-service.md, or start an example agent:

  kubectl apply -f examples/any-agent.yaml
  kubectl get agd --watch

To use an image of your own, run `kind load docker-image IMAGE:TAG` with a tag other than latest.
To delete the cluster, run `make kind-down`."""

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False)


@app.callback()
def check_name() -> None:
    """Start or delete a kind cluster to play with."""
    if not re.fullmatch(DNS_LABEL, NAME):  # it also names a directory that is removed
        _fail(f"AGENTSCALER_PLAYGROUND must consist of lower-case letters, digits and hyphens, not {NAME!r}.")


@app.command()
def up() -> None:
    """Start the cluster unless it is running, and print the next steps."""
    if _holder_id() is None:
        _start()
    elif ENVIRONMENT.exists():
        print("The cluster is already running. To rebuild its images, run `make kind-down kind-up`.")
    else:
        _fail(f"Another `make kind-up` is in progress, and logs to {LOG}. Wait for it, or run `make kind-down`.")
    link = images.ROOT / ENVIRONMENT_LINK
    link.parent.mkdir(exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(ENVIRONMENT)
    print(NEXT_STEPS)


@app.command()
def down() -> None:
    """Delete the cluster and its files. Downloaded programs and built images stay, as a cache."""
    existed = DIRECTORY.exists()
    if (holder := _holder_id()) is not None:
        os.kill(holder, signal.SIGTERM)
        wait_until(lambda: _holder_id() is None, STOP_SECONDS, "the deletion of the cluster")
    elif existed and (engine := Engine()).is_reachable():
        # A reboot ends the holder, but the host's engine keeps the node.
        lifecycle.remove(engine, NAME, KUBECONFIG)
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    (images.ROOT / ENVIRONMENT_LINK).unlink(missing_ok=True)
    if existed:
        print(f"The cluster is deleted. Close the shells in which you sourced {ENVIRONMENT_LINK}.")
    else:
        print("No cluster is running.")


@app.command(hidden=True)
def hold() -> None:
    """Create the cluster, and keep it until SIGTERM."""
    signal.signal(signal.SIGTERM, _exit_once)
    with LOCK.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        lock.truncate(0)
        print(os.getpid(), file=lock, flush=True)
        try:
            with lifecycle.kind_cluster(NAME, prometheus=False) as cluster:
                install(cluster)
                cluster.load_images(*images.build_tutorial_agent(cluster.engine))
                _write_environment(cluster)
                signal.pause()
        except (RuntimeError, TimeoutError) as error:
            _fail(str(error))


def _exit_once(*_: object) -> None:
    """Leave through the context managers. A second signal must not interrupt their cleanup."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    sys.exit(0)


def _holder_id() -> int | None:
    """Return the process ID of the holder, or None if none is running."""
    if not LOCK.exists():
        return None
    with LOCK.open() as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return int(wait_until(LOCK.read_text, STOP_SECONDS, "the process ID of the cluster's holder"))
    return None


def _start() -> None:
    """Start the holder, and print its log until the cluster is ready. Ctrl-C deletes the unfinished cluster."""
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    DIRECTORY.mkdir(mode=0o700, parents=True)
    with LOG.open("w") as output, LOG.open() as progress:
        holder = subprocess.Popen(
            [sys.executable, "-m", "harness.kind.playground", "hold"],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            cwd=images.ROOT,
            start_new_session=True,  # it must survive the terminal
        )
        try:
            while holder.poll() is None and not ENVIRONMENT.exists():
                time.sleep(POLL_SECONDS)
                print(progress.read(), end="", flush=True)
        except KeyboardInterrupt:
            print("Deleting the unfinished cluster.", flush=True)
            holder.terminate()
            holder.wait()
        print(progress.read(), end="", flush=True)
    if holder.poll() is not None:
        shutil.rmtree(DIRECTORY, ignore_errors=True)
        _fail("The cluster did not start.")


def install(cluster: KindCluster) -> None:
    """Install Prometheus, and the chart with the values that connect it. All others keep their defaults."""
    prometheus_operator.install(cluster)
    values = {
        "prometheus": {"main": {"url": prometheus_operator.URL}},
        "agents": {"podMonitor": {"enabled": True, "labels": prometheus_operator.SELECTED_LABELS}},
        "podMonitor": {"enabled": True, "labels": prometheus_operator.SELECTED_LABELS},
    }
    # An empty tag is the default, which the README's Helm command also selects.
    operator.install(cluster, over={"image": {"tag": ""}, **values}, fast=False)


def _write_environment(cluster: KindCluster) -> None:
    """Write the script that points a shell to the cluster and to the programs."""
    programs = DIRECTORY / "bin"
    programs.mkdir()
    with stage("provide kubectl, helm, kind and agentscaler"):
        paths = tools.ensure("kubectl", "helm", "kind") | {"agentscaler": Path(sys.executable).with_name("agentscaler")}
        for name, path in paths.items():
            (programs / name).symlink_to(path)
    # kind's own kubeconfig has a certificate, which outlasts the token of the scenarios.
    KUBECONFIG.touch(mode=0o600)
    KUBECONFIG.write_text(kind(cluster.engine, "get", "kubeconfig", "--name", NAME))
    variables = {**cluster.engine.environment, "KUBECONFIG": str(KUBECONFIG), "KIND_CLUSTER_NAME": NAME}
    lines = [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
    lines.append(f'export PATH={shlex.quote(str(programs))}:"$PATH"')
    # The API server listens on loopback, which an HTTP proxy cannot reach.
    lines.append('export no_proxy="127.0.0.1,localhost,${no_proxy:-${NO_PROXY:-}}"')
    lines.append('export NO_PROXY="$no_proxy"')
    draft = ENVIRONMENT.with_suffix(".draft")
    draft.write_text("\n".join(lines) + "\n")
    draft.replace(ENVIRONMENT)


def _fail(message: str) -> NoReturn:
    print(f"Error: {message}", file=sys.stderr)
    raise typer.Exit(1)


if __name__ == "__main__":
    app()
