"""Decides which managed Deployment gets the operator's gate image next.

Invariant: until some Deployment runs the image, the updates stall at most `MAX_TRIALS` of them.
"""

from __future__ import annotations

from math import inf
from typing import Final

from agentscaler.controller.write_progress import TemplateProgress
from agentscaler.kube.read.workload import Workload

MAX_TRIALS: Final = 3
"""Each namespace gets one trial, so that a tenant whose own pods are broken cannot keep a fix from the others."""
_FORGET_SECONDS: Final = 900.0
"""A Deployment that was not seen for this long is gone. The longest reconcile interval is 300 s."""
_RETRY_TURNS: Final = 100


class GateUpdates:
    """The turns for updates to one image."""

    def __init__(self, image: str) -> None:
        self._image = image
        self._updated_at = -inf
        self._is_proven = False
        self._trials: dict[str, float] = {}
        """By namespace: when a rollout of the image was last seen unfinished."""

    def note(self, facts: Workload, now: float) -> None:
        """Learn from a Deployment whether the image works."""
        if facts.template.gate_image != self._image or facts.paused or not facts.replicas:
            return
        if facts.ready and not facts.rolling_out:
            self._is_proven = True
        else:
            self._trials[facts.namespace] = now

    def takes_turn(self, facts: Workload, progress: TemplateProgress, pause_seconds: float, now: float) -> bool:
        """Return whether it is this Deployment's turn, and if so, use up the turn."""
        if not pause_seconds or facts.template.gate_image in {"", self._image} or facts.paused or facts.slept_with:
            return False
        # A stalled rollout is not left alone, because the gate of an earlier update may be its cause.
        if now < progress.gate_update_due_at or (facts.rolling_out and not facts.failure):
            return False
        if 0 <= now - self._updated_at < pause_seconds or not self._may_try(facts.namespace, now):
            return False
        # If the write fails, or a webhook renames the image, this Deployment must not take every turn.
        self._updated_at, progress.gate_update_due_at = now, now + _RETRY_TURNS * pause_seconds
        self._trials[facts.namespace] = now
        return True

    def _may_try(self, namespace: str, now: float) -> bool:
        trying = {each for each, at in self._trials.items() if 0 <= now - at < _FORGET_SECONDS}
        return self._is_proven or (namespace not in trying and len(trying) < MAX_TRIALS)
