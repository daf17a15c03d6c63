"""Checks that uWSGI runs with the options that a client's background thread needs."""

from __future__ import annotations

import logging
import sys
from functools import cache
from typing import Any

from ..errors import InvalidRequest

_log = logging.getLogger("coordinator_sdk")
_SAFE_FORK_OPTIONS = ("py-call-uwsgi-fork-hooks", "lazy-apps", "lazy")
"""With any of these, uWSGI does not fork while the client's thread holds the GIL."""


@cache
def check_uwsgi_options() -> None:
    """Raise `InvalidRequest` if uWSGI has no threads, and warn once if it lacks the fork hooks."""
    uwsgi: Any = sys.modules.get("uwsgi")
    options = getattr(uwsgi, "opt", None)
    if not isinstance(options, dict):
        return
    if not getattr(uwsgi, "has_threads", True):
        raise InvalidRequest(
            "uWSGI runs without threads, so idle workers would lose their locks and registrations: "
            "start it with --enable-threads"
        )
    if not any(_is_enabled(options.get(name, False)) for name in _SAFE_FORK_OPTIONS):
        _log.warning(
            "uWSGI workers can hang at startup if the application uses a client at import time: "
            "start uWSGI with --py-call-uwsgi-fork-hooks"
        )


def _is_enabled(value: object) -> bool:
    """Interpret an entry of ``uwsgi.opt``, which is a list if the option was repeated."""
    if isinstance(value, list):
        value = value[-1]
    if isinstance(value, bytes):
        return value.lower() not in (b"false", b"off", b"no", b"0")
    return bool(value)
