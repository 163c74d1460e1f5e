"""Structured logging: constant messages with key-value pairs, as JSON lines or as text."""

from __future__ import annotations

import json
import logging
from datetime import UTC, datetime
from typing import Any

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_MAX_VALUE_LENGTH = 300


def extras(record: logging.LogRecord) -> dict[str, Any]:
    """Return the fields that the caller passed in `extra`."""
    return {key: value for key, value in vars(record).items() if key not in _STANDARD}


class JsonFormatter(logging.Formatter):
    """Writes one JSON object per line."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record. Values that JSON cannot represent are written as strings."""
        fields = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
            **extras(record),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json.dumps(fields, default=str)


class TextFormatter(logging.Formatter):
    """Writes readable lines: `12:00:01 warning agentscaler.kube.watch.resync: message key=value`."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record, with its exception on the following lines."""
        clock = datetime.fromtimestamp(record.created).astimezone().strftime("%H:%M:%S")
        pairs = "".join(f" {key}={_short(str(value))}" for key, value in extras(record).items())
        line = f"{clock} {record.levelname.lower()} {record.name}: {record.getMessage()}{pairs}"
        return f"{line}\n{self.formatException(record.exc_info)}" if record.exc_info else line


def _short(text: str) -> str:
    """Truncate a long value, such as a decision record. `agentscaler explain` shows those in readable form."""
    return text if len(text) <= _MAX_VALUE_LENGTH else f"{text[:_MAX_VALUE_LENGTH]}..."


def configure(log_format: str, log_level: str) -> None:
    """Send all logs to standard error.

    Args:
        log_format: `json` or `text`.
        log_level: The minimum level of the operator's own logs. Libraries log at `warning` and above.
    """
    handler = logging.StreamHandler()
    handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)
    logging.getLogger("agentscaler").setLevel(log_level.upper())
