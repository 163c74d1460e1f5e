"""Import the modules that need the optional extra `simulate`, or explain how to install it."""

from __future__ import annotations

import importlib
from types import ModuleType
from typing import Final

from agentscaler_cli.terminal.errors import CliError

PACKAGES: Final = frozenset({"numpy", "numba", "llvmlite", "plotly"})


def extra(module: str) -> ModuleType:
    """Import a module that needs the optional extra.

    Raises:
        CliError: The extra is not installed.
    """
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        package = (error.name or "").partition(".")[0]
        if package not in PACKAGES:
            raise
        raise CliError(
            f"{package} is not installed. This command needs the simulate extra: "
            "run pipx install --force '.[simulate]' in a clone of the repository.",
            exit_code=2,
        ) from error
