"""Settings of the gate's drain."""

from __future__ import annotations

RUNS_ONLY_DRAIN_SECONDS = 6.0
"""Longer than a drain that finds no work."""
