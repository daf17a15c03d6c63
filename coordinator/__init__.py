"""Coordinator: services, fair fenced locks, elections and topics on one replicated keyspace."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING

__version__ = "0.16.0"

_CARRIED_SDK = Path(__file__).parent / "_sdk"
"""A wheel of the server has the SDK of its own release here (tools/hatch_build.py)."""

# The server uses that one, whichever is installed beside it for other programs.
if "coordinator_sdk" not in sys.modules and _CARRIED_SDK.is_dir():
    sys.path.insert(0, str(_CARRIED_SDK))

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name == "Client":  # An import statement would discard the text of an AttributeError.
            raise ImportError(
                "this package is the server; use `from coordinator_sdk import Client`"
            )
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
