"""A user's base settings file."""

from __future__ import annotations

from tests.support.controller.stage import Stage

BASE = "# mine\nOPENAI_API_KEY=secret\nTOOL_EXECUTOR_MAX_WORKERS=3\nTOOL_EXECUTOR_TIMEOUT=20\n"


def put_base(stage: Stage, text: str, key: str = "aiecs.env") -> None:
    stage.cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "mine", "namespace": stage.namespace},
            "data": {key: text, "other": "x"},
        }
    )
