"""Make the SDK clients of one process connect as separate programs would."""

from __future__ import annotations

import contextlib
import importlib


class _NoSharing:
    """Replaces the SDK's table of handshake limits, and gives each caller its own."""

    def setdefault(self, key: object, limit: object) -> object:
        return limit


def unshare_handshake_limit() -> None:
    """Keep the clients of this process from waiting for, or observing, each other's handshakes.

    A program with one client never reaches the limit, so this is the same as a limit per client.
    """
    with contextlib.suppress(ModuleNotFoundError):  # The drill's baseline has no such module.
        tls = importlib.import_module("coordinator_sdk._connection.tls")
        vars(tls)["_handshake_limits"] = _NoSharing()
