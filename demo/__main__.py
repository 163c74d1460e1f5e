"""The entry point of `make demo`.

FULL=1 adds a loss of metrics and a scale-in, which take 3 more minutes. KEEP=1 leaves everything running. OPERATOR=off
runs without the operator, and so misses the objectives. TRACE=file replays the request rate of a trace's busiest hour
in a few minutes, and COLUMN=name selects one of several rate columns. JSON=file and REPORT=file.html save the results.

The exit code is 0 if all objectives, goals and checks were met, 1 if one was not, and 2 if the demo could not finish.
"""

from __future__ import annotations

import os
import shlex
import signal
import sys
import threading
import time
from pathlib import Path
from subprocess import CalledProcessError
from types import FrameType

import requests
from rich.console import Console

from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.simulation_extra import extra
from demo.goals import is_reached
from demo.judge import Span
from demo.observed import Observations
from demo.options import options
from demo.plan import CLIENT_TIMEOUT_SECONDS, GOAL_TIMEOUT_SECONDS, QUIET_RATE, Event, Phase, manifest
from demo.report import WIDTH, judged, keep, show
from demo.stage import DemoComponents, stage
from demo.view import View
from demo.watch import follow, follow_operator
from harness import tools
from harness.process import tolerated

STEP_SECONDS = 0.5
LOAD_WINDOW_SECONDS = 15.0
LAST_RESPONSES_SECONDS = CLIENT_TIMEOUT_SECONDS + 5.0


def main() -> int:
    """Run the demo and return the exit code."""
    console = Console(width=None if sys.stdout.isatty() else WIDTH)
    try:
        config = options(os.environ)
    except CliError as error:
        console.print(str(error), markup=False, highlight=False, soft_wrap=True)
        return error.exit_code
    phases, operator_on = config.script.phases, config.operator_on
    for number in (signal.SIGINT, signal.SIGTERM):  # a shell starts background jobs with SIGINT ignored
        signal.signal(number, _end)
    # Only a user who explores the cluster afterwards needs kubectl.
    needed = (*tools.CONTROL_PLANE, "prometheus", *(["kubectl"] if config.keep_running else []))
    try:
        binaries = tools.ensure(*map(tools.quickest, needed))
        versions = ", ".join(
            f"{name.removesuffix('-old')} {tools.version(name, path)}" for name, path in binaries.items()
        )
    except RuntimeError as error:
        console.print(f"The demo cannot start: {error}", markup=False, highlight=False, soft_wrap=True)
        return 2
    console.print(versions, markup=False, highlight=False, soft_wrap=True)
    for note in config.script.notes:
        console.print(note, markup=False, highlight=False, soft_wrap=True)
    began = time.time()
    wanted, observed = manifest(), Observations()
    view = View(observed, console, operator_on=operator_on)
    view.say(
        "Starting the control plane, the provider, Prometheus, the agents" + (", the operator" if operator_on else "")
    )
    try:
        with stage(wanted, operator_on=operator_on) as parts:
            follower = follow(observed, parts.cluster, parts.fleet, parts.upstream.url, wanted.name)
            try:
                if operator_on:
                    follow_operator(follower, observed, parts.cluster, parts.operator_url, wanted.name)
                objective = wanted.policy.objectives.queue_wait
                late_seconds = objective.target_seconds if objective else 1.0
                with view.live():
                    spans = [
                        _run_phase(number, phases, parts, observed, view, late_seconds=late_seconds)
                        for number in range(len(phases))
                    ]
                    _await_last_responses(parts, view, spans[-1].ended)
                records = parts.load.records(spans[0].began)
                report = judged(
                    wanted.policy,
                    wanted.memory_limit_bytes,
                    observed,
                    spans,
                    records,
                    operator_on=operator_on,
                    seconds=time.time() - began,
                    script=config.script,
                )
                show(report, console)
                keep(report, config.json)
                if config.report:
                    config.report.write_text(extra("demo.page").html(report, wanted, observed, records), "utf-8")
                    console.print(
                        f"Wrote the report to {config.report}.", markup=False, highlight=False, soft_wrap=True
                    )
                if config.keep_running:
                    _keep_running(parts, console)
            finally:
                follower.stop()
    except KeyboardInterrupt:
        console.print("Interrupted. All processes were stopped.")
        return 130
    except (RuntimeError, OSError, CalledProcessError) as error:  # OSError includes timeouts and the errors of requests
        notes = "\n".join(getattr(error, "__notes__", ()))
        console.print(f"The demo cannot continue: {error}\n{notes}", markup=False, highlight=False, soft_wrap=True)
        return 2
    return report.exit_code


def _run_phase(
    number: int,
    phases: tuple[Phase, ...],
    parts: DemoComponents,
    observed: Observations,
    view: View,
    *,
    late_seconds: float,
) -> Span:
    """Run one phase and perform its acts on schedule. `late_seconds` is the queue-wait target."""
    phase, began = phases[number], time.time()
    parts.load.set_rate(rate := phase.runs_per_second(0.0))
    goal = phase.goal if parts.operator else None
    view.say(f"--- {phase.name}: {phase.load} for {phase.seconds:g} s" + (f", and until {goal}" if goal else ""))
    events = sorted(phase.events)
    total, left = (sum(each.seconds for each in some) for some in (phases, phases[number:]))
    reached = goal is None
    while (elapsed := time.time() - began) < (phase.seconds if reached else GOAL_TIMEOUT_SECONDS) or events:
        # Set it only on a change, because an act may have set another rate.
        if (wanted := phase.runs_per_second(elapsed)) != rate:
            parts.load.set_rate(rate := wanted)
        while events and events[0][0] <= elapsed:
            _, event = events.pop(0)
            view.say(f"+++ {event}")
            parts.perform(event)
            if event is Event.METRICS_DISAPPEAR:
                observed.metrics_missing_since = time.time()
        parts.check()
        progress = view.progress
        progress.phase, progress.phase_left_seconds = phase.name, max(0.0, phase.seconds - elapsed)
        progress.left_seconds = left - min(elapsed, phase.seconds)
        progress.done_share = 1 - progress.left_seconds / total
        with tolerated(requests.RequestException):
            observed.load = parts.load.stats(time.time() - LOAD_WINDOW_SECONDS, late_seconds=late_seconds)
        time.sleep(STEP_SECONDS)
        reached = goal is None or is_reached(phase, observed, began, time.time())
    if any(event is Event.PROMETHEUS_RESTARTS for _, event in phase.events):
        parts.prometheus.wait_ready()
    return Span(phase, began, time.time(), None if goal is None else reached)


def _await_last_responses(parts: DemoComponents, view: View, ended: float) -> None:
    """Wait for the runs of the last phase to finish, because they are judged too."""
    parts.load.set_rate(0)
    deadline = ended + LAST_RESPONSES_SECONDS
    while parts.load.stats()["in_flight"] and time.time() < deadline:
        view.progress.phase, view.progress.phase_left_seconds = "waiting for the last responses", deadline - time.time()
        time.sleep(STEP_SECONDS)


def _keep_running(parts: DemoComponents, console: Console) -> None:
    """Print how to reach the components, and wait for Ctrl-C."""
    parts.load.set_rate(QUIET_RATE)
    kubectl = tools.ensure("kubectl")["kubectl"]
    console.print(
        f"\nThe demo keeps running at {QUIET_RATE:g} runs/s until you press Ctrl-C.\n"
        f"export KUBECONFIG={parts.cluster.kubeconfig}\n"
        f"{f'export AGENTSCALER_URL={parts.operator_url}' if parts.operator else '# The operator is not running.'}\n"
        f"export PATH={shlex.quote(f'{Path(sys.executable).parent}:{kubectl.parent}')}:$PATH\n"
        f"kubectl get agd; kubectl agentscaler explain researcher; kubectl edit agd researcher\n"
        f"Prometheus  {parts.prometheus.url}\n"
        f"Load        curl -X PUT {parts.load.url}/load -d '{{\"rate\": 8}}' -H 'Content-Type: application/json'\n"
        f'Provider    curl -X PUT {parts.upstream.url}/mode -d \'{{"mode": "failing"}}\' '
        f"-H 'Content-Type: application/json'   (healthy, failing, rate_limited, slow, outage)",
        soft_wrap=True,
        highlight=False,
    )
    threading.Event().wait()


def _end(_signal: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
