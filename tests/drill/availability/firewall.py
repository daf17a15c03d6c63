"""Keeps SDK clients from bypassing HAProxy with the member URLs that they learn."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection
from contextvars import Context, ContextVar
from typing import Any

import uvloop

open_ports: ContextVar[Collection[int]] = ContextVar("open_ports")
"""The ports that the current task, and the tasks that it starts, can reach. By default, all."""


class FirewalledLoop(uvloop.Loop):
    """An event loop in which a connection attempt to any other port is never answered."""

    def call_later(
        self, delay: float, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> Any:
        """Keep a client behind the firewall, although its timer has a context of its own."""
        allowed = open_ports.get(None)
        if allowed is not None and context is not None and open_ports not in context:
            context.run(open_ports.set, allowed)
        return super().call_later(delay, callback, *args, context=context)

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        allowed = open_ports.get(None)
        if allowed is not None and address[1] not in allowed:
            await self.create_future()
        await super().sock_connect(sock, address)
