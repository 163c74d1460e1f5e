"""Prepares the fork server of `forked.py`, which imports this module."""

import gc
from importlib import import_module

from tests.support.forked import end_with_parent

end_with_parent()
for name in ("__main__", "process.app", "cli", "gate.command", "gate.serve", "gate.standby.serve"):
    import_module(f"agentscaler.{name}")
gc.freeze()  # a collection in a child would copy every page of these modules
