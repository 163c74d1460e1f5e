"""Polling of the settings file."""

import fcntl
import logging
import os
from pathlib import Path

from agentscaler_runtime.errors import TuningError
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.settings import Settings
from agentscaler_runtime.tuning import MAX_BYTES, Tuning, parse

FILE_NAME = "tuning.json"

logger = logging.getLogger("agentscaler_runtime")


class SettingsFile:
    """Reads `tuning.json` on each poll and reports changes.

    It opens the file by path and compares the content. This is cheap for one small file and needs no inotify. It also
    detects changes that keep the size and the timestamp, and the `..data` symlink swap of a ConfigMap volume, which a
    watch on the file would miss.
    """

    def __init__(self, directory: Path, defaults: Settings, metrics: Metrics) -> None:
        self._path = directory / FILE_NAME
        self._defaults = defaults
        self._metrics = metrics
        self._seen: bytes | str | None = None  # the last content, or the read error
        self._claimed: int | None = None

    def claim(self) -> bool:
        """Lock the directory until `release`. Return False if another process holds the lock."""
        self.release()
        try:
            self._claimed = os.open(self._path.parent, os.O_RDONLY | os.O_CLOEXEC)
            fcntl.flock(self._claimed, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        except OSError:  # the directory is missing, or the file system has no locks
            pass
        return True

    def release(self) -> None:
        """Release the lock on the directory."""
        if self._claimed is not None:
            os.close(self._claimed)
            self._claimed = None

    def poll(self) -> Tuning | None:
        """Return the settings if the file has changed, or None if it is unchanged, missing or invalid."""
        try:
            with self._path.open("rb") as file:
                content = file.read(MAX_BYTES + 1)
        except FileNotFoundError:
            # The mount is optional. Keep the last content, so that the same file is not applied again if it returns.
            return None
        except OSError as error:
            self._broken(seen=str(error), why=str(error))
            return None
        if content == self._seen:
            return None
        try:
            tuning = parse(content, self._defaults)
        except TuningError as error:
            self._broken(seen=content, why=str(error))
            return None
        self._seen = content
        if tuning.unknown_keys:
            logger.warning("Ignoring unknown keys in tuning.json: %s", ", ".join(tuning.unknown_keys))
        return tuning

    def forget(self) -> None:
        """Make the next poll return the file's settings even if they are unchanged."""
        self._seen = None

    def _broken(self, *, seen: bytes | str, why: str) -> None:
        if seen == self._seen:
            return
        self._seen = seen
        self._metrics.tuning_errors.inc()
        logger.error("Cannot apply tuning.json, so the previous settings are kept: %s", why)
