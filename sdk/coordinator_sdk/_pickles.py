"""Keeps pickles of earlier releases loadable, although they name modules that have moved."""

import sys
from importlib import import_module
from typing import Any

_FORMER_MODULES = (
    "_backup.download",
    "_config.document",
    "_streaming.key_events",
    "_topics.publishing",
)
_CURRENT_MODULES = {
    "ConfigVersion": ".config._document",
    "Event": ".kv._events",
    "NewMessage": "._base.publishing",
    "SnapshotInfo": ".cluster._backup_download",
    "SyntheticEvent": ".kv._events",
}


def alias_former_modules() -> None:
    """Let this module stand in for the former modules and their packages."""
    for name in _FORMER_MODULES:
        for alias in (name.partition(".")[0], name):
            sys.modules[f"{__package__}.{alias}"] = sys.modules[__name__]


def __getattr__(name: str) -> Any:
    if name not in _CURRENT_MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_CURRENT_MODULES[name], __package__), name)
