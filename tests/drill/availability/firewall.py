"""Keeps SDK clients from bypassing HAProxy with the member URLs that they learn."""

from __future__ import annotations

import socket
from collections.abc import Collection
from contextvars import ContextVar
from typing import Any

import uvloop

open_ports: ContextVar[Collection[int]] = ContextVar("open_ports")
"""The ports that the current task, and the tasks that it starts, can reach. By default, all."""


class FirewalledLoop(uvloop.Loop):
    """An event loop in which a connection attempt to any other port is never answered."""

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        allowed = open_ports.get(None)
        if allowed is not None and address[1] not in allowed:
            await self.create_future()
        await super().sock_connect(sock, address)
