"""What LiteLLM's proxy needs beside `e2e/agents/litellm/config.yaml`, as a process and in a pod."""

from pathlib import Path

from harness.load_clients import API_KEY

CONFIGURATION = Path(__file__).parents[1] / "agents/litellm/config.yaml"
LIMITED_KEY = "sk-limited"
_DOWNLOADS = ("ANTHROPIC_BETA_HEADERS", "AUTOROUTER_PRESETS", "BLOG_POSTS", "MODEL_COST_MAP", "POLICY_TEMPLATES")
"""The files that LiteLLM downloads unless it is told to use its own copies."""


def variables(provider_url: str) -> dict[str, str]:
    """Return the environment of a proxy that connects only to this provider."""
    local_copies = {f"LITELLM_LOCAL_{name}": "True" for name in _DOWNLOADS}
    return {**local_copies, "PROVIDER_URL": f"{provider_url}/v1", "LITELLM_MASTER_KEY": API_KEY}
