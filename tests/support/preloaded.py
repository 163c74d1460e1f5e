"""Prepares the fork server of `forked.py`, which imports this module."""

import gc
from importlib import import_module

from tests.support.forked import end_with_parent

PROGRAMS = (
    "agentscaler.__main__",
    "agentscaler.app",
    "agentscaler_cli.commands",
    "agentscaler_cli.subcommands.run",
    "agentscaler_gate.command",
    "agentscaler_gate.serve",
    "agentscaler_gate.standby.serve",
)

end_with_parent()
for name in PROGRAMS:
    import_module(name)
gc.freeze()  # a collection in a child would copy every page of these modules
