"""The `agentscaler` command, which also works as the kubectl plugin `kubectl agentscaler`."""

from agentscaler_cli.commands import app

__all__ = ["app"]
