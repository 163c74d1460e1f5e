"""The `agentscaler` command, which also works as the kubectl plugin `kubectl agentscaler`. See `commands.py`."""
