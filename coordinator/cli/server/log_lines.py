"""How a member writes its log: a line for people, or JSON for programs."""

from __future__ import annotations

import asyncio
import json
import logging
import sys
import time

from coordinator.api.trace import TRACE, ids
from coordinator.cli.terminal import safe_message
from coordinator_sdk.protocol.urls import mask_passwords

JSON = "json"
_STANDARD_ATTRIBUTES = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime"}
"""The attributes of every log record; any other is an extra field to include in the JSON."""


def configure(level: str, log_format: str) -> None:
    """Log to standard error, given the values of ``--log-level`` and ``--log-format``."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == JSON else LineFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    for name in ("uvicorn", "uvicorn.error", "asyncio", "aiosqlite", "alembic", "httpcore"):
        logging.getLogger(name).setLevel(logging.WARNING)
    logging.getLogger("uvicorn.error").addFilter(_explain_cancellation)
    logging.getLogger("asyncio").addFilter(_is_not_about_dropped_output)


def _is_not_about_dropped_output(record: logging.LogRecord) -> bool:
    """Hide the event loop's warning for each write to a client that has left.

    TLS reports the end of a connection only after its remaining output has been sent. After a
    partition, the member therefore keeps writing until it closes the silent connection.
    """
    return record.msg != "SSL connection is closed"


def _explain_cancellation(record: logging.LogRecord) -> bool:
    """Replace the traceback of a request that was canceled on purpose with the reason."""
    error = record.exc_info[1] if record.exc_info else None
    if isinstance(error, asyncio.CancelledError) and error.args:
        record.msg, record.args, record.exc_info = "a request was canceled: %s", (str(error),), None
    return True


def _time_of(record: logging.LogRecord) -> str:
    at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
    return f"{at}.{int(record.msecs):03d}Z"


class LineFormatter(logging.Formatter):
    """Formats a log record as one line: time, level, logger, text."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record; only a traceback adds lines."""
        text = record.getMessage().replace("\n", "\\n")
        line = f"{_time_of(record)} {record.levelname:7} {record.name}: {text}"
        if record.exc_info:
            line = f"{line}\n{self.formatException(record.exc_info)}"
        return safe_message(line)


class JsonFormatter(logging.Formatter):
    """Formats a log record as one line with a JSON object."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record, with the trace of the request that it is about."""
        entry = {
            "time": _time_of(record),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": mask_passwords(record.getMessage()),
        }
        if parent := TRACE.get():
            entry["trace_id"], entry["span_id"] = ids(parent)
        entry |= {
            name: value for name, value in vars(record).items() if name not in _STANDARD_ATTRIBUTES
        }
        if record.exc_info:
            entry["exception"] = mask_passwords(self.formatException(record.exc_info))
        return json.dumps(entry, default=str)
