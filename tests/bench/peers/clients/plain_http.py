"""JSON over HTTP/1.1, for clients that treat every system alike."""

from __future__ import annotations

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Any


def ask(port: int, method: str, path: str, body: Any = None, timeout: float = 10) -> bytes:
    """Return the body of a successful answer.

    Raises:
        OSError: There was no answer, or it was an error.
    """
    with closing(HTTPConnection("127.0.0.1", port, timeout=timeout)) as connection:
        content = None if body is None else json.dumps(body).encode()
        connection.request(method, path, content, {"content-type": "application/json"})
        answer = connection.getresponse()
        content = answer.read()
    if answer.status >= 300:
        raise OSError(f"{path}: {answer.status} {content!r}")
    return content


def status(port: int) -> dict[str, Any]:
    """Return a member's status through etcd's JSON gateway."""
    return json.loads(ask(port, "POST", "/v3/maintenance/status", {}))
