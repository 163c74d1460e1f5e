"""The limits on the files that users pass. docs/reference/cli.md lists them, with the memory that they allow."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

MEBIBYTE: Final = 2**20
MAX_TEXT_BYTES: Final = 64 * MEBIBYTE
"""A file that is read whole, or one line of a stream. The largest Helm releases render about 10 MiB."""
MAX_STREAM_BYTES: Final = 8192 * MEBIBYTE
"""A file that is read line by line. k6 writes this much for about 4 million requests."""
MAX_DOCUMENTS: Final = 100_000
MAX_VALUES: Final = 3_000_000
"""Keys and values of YAML or JSON. A Deployment has about 300."""
MAX_DEPTH: Final = 100
"""The schemas of large CRDs reach about 30 levels."""

MAX_ROW_CHARACTERS: Final = MEBIBYTE
MAX_CELLS: Final = 20_000_000
"""The cells that are kept of a trace file. Each takes about 60 bytes in addition to its text."""
MAX_CELL_CHARACTERS: Final = 512 * MEBIBYTE
MAX_REQUESTS: Final = 20_000_000
"""The requests of one simulation."""
MAX_BLOCKS: Final = 20_000_000
"""The prompt blocks of all requests of a trace."""
MAX_TRACE_DAYS: Final = 31
MAX_CV: Final = 100
"""The coefficient of variation of the gaps between arrivals. A Poisson process has 1."""


class LimitError(ValueError):
    """An input exceeds a limit. The message names the limit and the remedy."""


def too_large(what: str, max_bytes: int) -> LimitError:
    """Return the error for a text that exceeds its size."""
    return LimitError(f"{what} is larger than the limit of {max_bytes / MEBIBYTE:,g} MiB: pass a smaller part of it")


def too_deep() -> LimitError:
    """Return the error for values that are nested too deeply."""
    return LimitError(f"the input is nested deeper than the limit of {MAX_DEPTH} levels: remove the nesting")


@dataclass(slots=True)
class Budget:
    """What the documents of one file have used of its limits. An alias counts like a copy of its anchor."""

    values: int = 0
    characters: int = 0

    def spend(self, values: int, characters: int = 0) -> None:
        """Count parsed values.

        Raises:
            LimitError: The file has too many, or they are too long.
        """
        self.values += values
        self.characters += characters
        if self.values > MAX_VALUES:
            raise LimitError(
                f"the input exceeds the limit of {MAX_VALUES:,} keys and values, including those that YAML aliases "
                "repeat: pass fewer objects, or remove the aliases"
            )
        if self.characters > MAX_TEXT_BYTES:
            raise too_large("with its YAML aliases expanded, the input", MAX_TEXT_BYTES)
