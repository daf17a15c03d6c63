"""Report readiness and status to systemd, as sd_notify(3) describes; does nothing without it.

This supports ``Type=notify`` and ``WatchdogSec=``. While a starting member waits for others, it
extends systemd's start timeout, and ``systemctl status`` shows which members are missing.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from coordinator.node.node import Node

logger = logging.getLogger("coordinator")

FIRST_SECONDS = 3.0
"""Delay of the first report that a member is still starting; it doubles after each report."""
PAUSE_SECONDS_MAX = 60.0


class Systemd:
    """The notification socket of systemd, if it started this process.

    Args:
        environment: ``NOTIFY_SOCKET`` names the socket, a path or an abstract name behind ``@``;
            ``WATCHDOG_USEC`` is the watchdog timeout.
    """

    def __init__(self, environment: Mapping[str, str]) -> None:
        address = environment.get("NOTIFY_SOCKET", "")
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        microseconds = environment.get("WATCHDOG_USEC", "")
        is_ours = environment.get("WATCHDOG_PID", "") in ("", str(os.getpid()))
        self.watchdog_s = int(microseconds) / 1e6 if microseconds.isdigit() and is_ours else 0.0

    def notify(self, **fields: object) -> None:
        """Send notifications, such as ``READY=1``; errors are ignored."""
        if not self._address:
            return
        text = "\n".join(f"{name}={' '.join(str(value).split())}" for name, value in fields.items())
        with (
            contextlib.suppress(OSError),
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection,
        ):
            connection.setblocking(False)
            connection.sendto(text.encode(), self._address)

    async def feed_watchdog(self) -> None:
        """Send watchdog notifications while the event loop runs."""
        while self._address and self.watchdog_s:
            self.notify(WATCHDOG=1)
            await asyncio.sleep(self.watchdog_s / 2)


@contextlib.asynccontextmanager
async def reporting_startup(node: Node, systemd: Systemd) -> AsyncIterator[None]:
    """Periodically report which members a starting member is waiting for.

    Args:
        node: The member.
        systemd: Receives the status, and extensions of its start timeout.
    """

    async def report() -> None:
        pause_s = FIRST_SECONDS
        while True:
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_SECONDS_MAX)
            text = node.awaited()
            if text:
                logger.info("not serving yet: %s", text)
            systemd.notify(
                STATUS=f"Not serving yet: {text or 'starting'}",
                EXTEND_TIMEOUT_USEC=round(3e6 * pause_s),  # Three pauses, in microseconds.
            )

    reporting = asyncio.create_task(report())
    try:
        yield
    finally:
        reporting.cancel()
