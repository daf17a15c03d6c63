"""A host name whose lookups succeed late, as they do when the first name server is silent."""

from __future__ import annotations

import socket
import time
from typing import Any

import pytest

TIMEOUT_SECONDS = 0.75
"""A timeout that is ample for a loopback connection, but shorter than a lookup."""
LOOKUP_SECONDS = 1.0


def slow_name(monkeypatch: pytest.MonkeyPatch, seconds: float = LOOKUP_SECONDS) -> str:
    """Return a name of 127.0.0.1, each of whose lookups in this process takes some time."""
    look_up = socket.getaddrinfo

    def look_up_slowly(host: Any, *args: Any, **options: Any) -> Any:
        if host in ("localhost", b"localhost") and options.get("flags") != socket.AI_NUMERICHOST:
            time.sleep(seconds)
            host = "127.0.0.1"
        return look_up(host, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up_slowly)
    return "localhost"
