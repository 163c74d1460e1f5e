"""The error for an invalid settings file."""

from __future__ import annotations


class BrokenFile(ValueError):  # noqa: N818 (the name describes the problem)
    """A settings file cannot be parsed, or a required change cannot be made to it.

    Attributes:
        line: The line number, starting at 1, or None if it is unknown.
    """

    def __init__(self, why: str, line: int | None = None) -> None:
        super().__init__(why)
        self.line = line
