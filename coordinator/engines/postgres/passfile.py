"""Looks passwords up in libpq's password file, whose escapes the driver does not remove."""

from __future__ import annotations

import getpass
import os
import re
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

_FIELD: Final = r"((?:\\.|[^\\:])*):"
_LINE: Final = re.compile(4 * _FIELD + "(.*)")
"""Host, port, database, user and password."""


def password_from_file(parameters: Mapping[str, str], host: str, port: int | None) -> str | None:
    """Return the password of the first line that matches a connection. Blocks.

    Returns:
        None if the search is left to the driver: no line matches, the password is given in another
        way, or only the driver knows the server.
    """
    host = host or os.environ.get("PGHOST") or "localhost"
    port_text = str(port or os.environ.get("PGPORT") or 5432)
    if "password" in parameters or "service" in parameters or "," in host + port_text:
        return None
    try:
        path = Path(parameters.get("passfile") or Path.home() / ".pgpass")
        if not path.is_file() or path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            return None
        lines = path.read_text().split("\n")
        user = parameters.get("user") or getpass.getuser()
    except (OSError, RuntimeError, KeyError):  # The last two: this user has no home, or no name.
        return None
    hosts = (host, "localhost") if host.startswith("/") else (host,)
    wanted = (hosts, (port_text,), (parameters.get("dbname") or user,), (user,))
    for line in lines:
        match = None if line.startswith("#") else _LINE.fullmatch(line)
        if match is not None and all(
            text == "*" or _unescape(text) in values
            for text, values in zip(match.groups()[:4], wanted, strict=True)
        ):
            return _unescape(match[5])
    return None


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)
