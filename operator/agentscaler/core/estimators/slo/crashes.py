"""Has an agent recently crashed or been OOMKilled?

The agent's own metrics cannot answer that: a process that dies never counts the runs that it loses, and scrapes rarely
catch the memory peak that kills it. The answer therefore comes from the status of the pods.

Invariant: a pod that has never been ready does not count as crashed, because it had no runs to lose.

The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

For example, an OOM kill at 12:00 counts as a miss of the memory objective for one window, until 12:02. If the pod was
last seen down at 12:01, the status reports the crash for two windows, until 12:05, because the error rate omits the
lost runs.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext

RECENT_CRASH_WINDOWS = 2.0
"""How long a crash counts as recent, in metrics windows.

A missed objective can be reported for the same time after its signal has recovered (`misses.RECOVERY_WINDOWS`).
"""


def was_killed(ctx: DecisionContext) -> bool:
    """Return whether a pod was OOMKilled in the last metrics window."""
    killed_at = ctx.state.pod_limit.killed_at
    return killed_at > 0 and ctx.now - killed_at < ctx.policy.window_seconds


def watch_crashes(ctx: DecisionContext) -> float:
    """Return when a pod was last seen down after its agent had terminated, as a Unix time; 0 if none was.

    `Pod.was_ready` means that the pod has been ready before and is not ready now.
    """
    recent_since = ctx.now - RECENT_CRASH_WINDOWS * ctx.policy.window_seconds
    for pod in ctx.target.pods:
        has_recently_terminated = pod.ended_at is not None and pod.ended_at > recent_since
        if pod.was_ready and has_recently_terminated:
            return ctx.now
    return ctx.state.crashed_at


def has_crashed(ctx: DecisionContext) -> bool:
    """Return whether an agent has recently crashed, so that the error rate may omit lost runs."""
    crashed_at = ctx.state.crashed_at
    return crashed_at > 0 and ctx.now - crashed_at < RECENT_CRASH_WINDOWS * ctx.policy.window_seconds
