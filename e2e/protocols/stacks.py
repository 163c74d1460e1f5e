"""The environments in which the third-party software runs."""

from __future__ import annotations

import os
from pathlib import Path

from harness import environments

HERE = Path(__file__).parent
OFFLINE = {
    "DO_NOT_TRACK": "true",
    "GRADIO_ANALYTICS_ENABLED": "False",
    "HAYSTACK_TELEMETRY_ENABLED": "False",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "HF_HUB_OFFLINE": "1",
    "LANGGRAPH_CLI_NO_ANALYTICS": "1",
    "LANGGRAPH_NO_VERSION_CHECK": "true",
    "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS": "True",
    "LITELLM_LOCAL_MODEL_COST_MAP": "True",
    "NO_GCE_CHECK": "true",
}
"""Turns off telemetry, update checks and downloads."""


def python_command(stack: str, home: Path, **variables: str) -> list[str]:
    """Return the command that starts a stack's Python. Stacks without their own lock file use `requirements.lock`.

    The process inherits no variables and has its own home directory, so it finds no API key or consent to telemetry.
    """
    if (lock := HERE / f"{stack}.lock").exists():
        python = environments.ensure(f"protocols-{stack}", lock)
    else:
        python = environments.ensure("protocols", HERE / "requirements.lock")
    variables |= {"PATH": os.environ["PATH"], "HOME": str(home), **OFFLINE}
    return ["env", "-i", *(f"{name}={value}" for name, value in variables.items()), str(python)]
