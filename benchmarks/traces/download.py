"""Download files, and accept them only if they have the pinned hashes."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path

import requests
from requests.adapters import HTTPAdapter, Retry

GITHUB = "https://raw.githubusercontent.com"
TIMEOUT_SECONDS = 60
THREADS = 4
RETRY = Retry(total=3, backoff_factor=0.5, status_forcelist=(429, 500, 502, 503, 504))


class DownloadError(Exception):
    """A file is unavailable or is not the pinned one."""


def download(pins: dict[str, str], base_url: str, folder: Path) -> int:
    """Download the files that are missing from the folder or damaged, and return their number.

    Raises:
        DownloadError: A file failed. Those that have arrived are kept, so the next call continues.
    """
    missing = [name for name, digest in pins.items() if not _is_intact(folder / name, digest)]
    with ThreadPoolExecutor(THREADS) as pool:
        # After the first error, map cancels the downloads that have not started.
        list(pool.map(lambda name: _fetch(f"{base_url.rstrip('/')}/{name}", pins[name], folder / name), missing))
    return len(missing)


def _is_intact(file: Path, digest: str) -> bool:
    return file.is_file() and sha256(file.read_bytes()).hexdigest() == digest


def _fetch(url: str, digest: str, file: Path) -> None:
    try:
        with requests.Session() as session:
            session.mount(url, HTTPAdapter(max_retries=RETRY))
            response = session.get(url, timeout=TIMEOUT_SECONDS)
            response.raise_for_status()
    except requests.RequestException as error:
        raise DownloadError(f"Cannot download {url}: {error}. Try again, or name a mirror with --mirror.") from error
    if (found := sha256(response.content).hexdigest()) != digest:
        raise DownloadError(f"{url} has the SHA-256 hash {found} instead of {digest}. Use another source: --mirror.")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(response.content)
