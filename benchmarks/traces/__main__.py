"""Download the public traces from their authors, and derive the loads of the control benchmark."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from benchmarks.traces import collection, sources
from benchmarks.traces.download import GITHUB, DownloadError, download


def main(argv: Sequence[str] | None = None) -> None:
    """Fill the directory of traces, and exit with an error unless every file has its pinned content."""
    parser = argparse.ArgumentParser(prog="benchmarks.traces", description=__doc__)
    add = parser.add_argument
    add("--mirror", default=GITHUB, metavar="URL", help="serves URL/OWNER/REPOSITORY/COMMIT/PATH (default: GitHub)")
    add("--out", type=Path, default=collection.cache_folder(), help="directory for the traces (default: %(default)s)")
    arguments = parser.parse_args(argv)
    pins, raw = sources.read_pins(sources.RAW_PINS), arguments.out / "raw"
    print(f"{sources.credits_text()}Checking {len(pins)} files in {raw}.", flush=True)
    try:
        print(f"Downloaded {download(pins, arguments.mirror, raw)} files.", flush=True)
        collection.derive(raw, pins, arguments.out)
    except (DownloadError, OSError) as error:
        sys.exit(str(error))
    if differing := collection.differing(arguments.out):
        sys.exit(
            f"These files differ from {sources.DERIVED_PINS.name}: {', '.join(differing)}. "
            "The benchmarks accept them, but their results can differ from the published ones."
        )
    print(f"The traces are in {arguments.out}.")


if __name__ == "__main__":
    main()
