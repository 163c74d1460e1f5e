"""Choose the data of a benchmark. The choice is kept in the environment, which worker processes inherit."""

from __future__ import annotations

import os
from argparse import ArgumentParser

from agentscaler_cli.simulate.traces import suite
from benchmarks.traces import collection


def choose(parser: ArgumentParser, *, synthetic: bool, needed: bool = True) -> str:
    """Select the public traces or none, and return the words with which a report names its data.

    Args:
        parser: Reports that the traces are missing, and exits.
        synthetic: Whether the user has asked for synthetic loads.
        needed: Whether any result depends on the traces.
    """
    folder = collection.folder().resolve()
    missing = collection.missing(folder)
    if synthetic or (missing and not needed):
        os.environ.pop(suite.VARIABLE, None)
        return "**synthetic loads** instead of the public traces"
    if missing:
        parser.error(
            f"{folder} lacks {missing[0]}. Run `make bench-traces`, which writes to {collection.cache_folder()}. "
            f"If {suite.VARIABLE} is set, it must name a directory with those files. "
            "To use synthetic loads instead, pass --synthetic (SYNTHETIC=1 with make)."
        )
    os.environ[suite.VARIABLE] = str(folder)
    if differing := collection.differing(folder):
        return f"**other traces** than those of `make bench-traces` ({', '.join(differing)})"
    return "the public traces of `make bench-traces`"
