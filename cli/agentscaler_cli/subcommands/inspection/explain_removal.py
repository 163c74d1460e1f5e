"""The part of `explain` about how a scale-in treats busy pods, and about the pods that are still finishing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agentscaler.core.model.wording import counted
from agentscaler_cli.terminal.formatting import age


def removal_lines(record: Mapping[str, Any]) -> tuple[str, ...]:
    """Describe the rule for a scale-in and each terminating pod, as of one decision record."""
    target = record["target"]
    now = record.get("now") or record["observation"]["evaluated_at"]
    return (*_rule(target), *(_pod(each, now) for each in target.get("terminating_pods") or ()))


def _rule(target: Mapping[str, Any]) -> tuple[str, ...]:
    if target.get("grace_obstacle"):
        period = f"{target['grace_seconds']:.0f} s"
        return (f"A removed pod gets only the template's {period} for its runs, because {target['grace_obstacle']}.",)
    if target.get("can_extend_grace"):
        return ("A removed pod gets the time that its runs need, if its gate confirms and the operator may delete it.",)
    return ()


def _pod(pod: Mapping[str, Any], now: float) -> str:
    periods = f"{age(max(now - pod['deleted_at'], 0))} of at most {age(pod['grace_seconds'])}"
    return f"Pod {pod['name']} has been terminating for {periods}.{_work(pod)}"


def _work(pod: Mapping[str, Any]) -> str:
    runs = pod.get("runs")
    oldest_seconds = pod.get("oldest_run_seconds")
    if runs is None:
        return ""
    if not runs:
        return " It shows no work. Its gate waits for a job, a call or a session, or the agent ignores SIGTERM."
    oldest = f", and the oldest is {age(oldest_seconds)} old" if oldest_seconds else ""
    return f" It is finishing {counted(round(runs), 'run')}{oldest}."
