"""The error that ends a command."""

from __future__ import annotations

import sys
from typing import NoReturn


class CliError(Exception):
    """An error that the user has to fix. The message says how.

    `exit_code` is 2 for invalid input and 1 for any other failure.
    """

    def __init__(self, message: str, *, exit_code: int = 1) -> None:
        super().__init__(message)
        self.exit_code = exit_code


def fail(error: CliError) -> NoReturn:
    """Print the error and exit with its exit code."""
    print(f"agentscaler: {error}", file=sys.stderr)
    sys.exit(error.exit_code)
