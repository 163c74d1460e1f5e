"""An object to print, and what a command prints."""

from __future__ import annotations

import io
from collections.abc import Mapping
from typing import Any

from rich.console import Console, RenderableType

NOW = 1_800_000_000.0
AT = "2027-01-15T08:00:00Z"
BODY: Mapping[str, Any] = {
    "metadata": {"namespace": "agents", "name": "researcher"},
    "status": {
        "conditions": [
            {"type": "Ready", "status": "True", "reason": "Available", "message": "fine"},
            {"type": "ScalingLimited", "status": "True", "reason": "BoundedMax", "message": "at the maximum of 8"},
            {"type": "Conflict", "status": "False", "reason": "NoConflict", "message": "nobody else"},
        ],
        "replicas": 8,
        "readyReplicas": 5,
        "settings": {
            "generation": 4,
            "workers": 12,
            "cache": {"size": "64Mi", "ttlSeconds": 600},
            "circuitBreaker": {"failureRateThresholdPercent": 20, "waitDurationInOpenStateSeconds": 10},
        },
        "appliedGeneration": 4,
        "diagnosis": "WorkerBound",
        "lastDecision": {"at": AT, "reason": "Burst", "summary": "replicas 3 -> 8: all workers are busy"},
        "records": [{"at": AT, "reason": "Burst", "summary": "replicas 3 -> 8: all workers are busy"}],
        "signals": [
            {"name": "queueWait", "value": "1.5", "health": "Fresh", "observedAt": AT},
            {"name": "latency", "value": "30", "health": "Stale", "observedAt": AT},
            {"name": "errorRatio", "health": "Idle"},
        ],
    },
}


def printed(renderable: RenderableType, width: int = 200) -> str:
    screen = Console(file=io.StringIO(), width=width)
    screen.print(renderable)
    assert isinstance(screen.file, io.StringIO)
    return screen.file.getvalue()
