"""Writes the files that a command's options ask for."""

from __future__ import annotations

from pathlib import Path

from agentscaler_cli.terminal.errors import CliError


def write(file: Path, text: str) -> None:
    """Write a text file.

    Raises:
        CliError: The file cannot be written.
    """
    try:
        file.write_text(text, encoding="utf-8")
    except OSError as error:
        raise CliError(f"Cannot write {file}: {error.strerror or error}.", exit_code=2) from error


def writable(*files: str | Path | None) -> None:
    """Check the output paths before the long work of a command starts.

    Raises:
        CliError: A directory does not exist.
    """
    for file in files:
        if file is not None and str(file) != "-" and not Path(file).absolute().parent.is_dir():
            raise CliError(f"Cannot write {file}: its directory does not exist. Create it first.", exit_code=2)
