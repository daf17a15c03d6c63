"""Two loopback name servers for the members of one cluster; the first can fall silent.

Each member gets a private mount namespace, in which the system's resolver asks only these servers.
That, and port 53, need root.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import subprocess
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any, cast

from dns import message, rdatatype, rrset

UNSHARE = ["unshare", "--mount", "--propagation", "private"]
SCRIPT = """
set -e
mount --bind "$0/resolv.conf" /etc/resolv.conf
mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
exec "$@"
"""


@cache
def are_possible() -> bool:
    """Whether this process may give others their own name servers."""
    return os.geteuid() == 0 and subprocess.run([*UNSHARE, "true"], check=False).returncode == 0


class NameServer(asyncio.DatagramProtocol):
    """Resolves every name to 127.0.0.1, and counts the queries that it ignores while silent."""

    def __init__(self) -> None:
        self.is_silent = False
        self.ignored = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if self.is_silent:
            self.ignored += 1
            return
        response = message.make_response(message.from_wire(data), recursion_available=True)
        for question in response.question:
            if question.rdtype == rdatatype.A:
                response.answer.append(rrset.from_text(question.name, 0, "IN", "A", "127.0.0.1"))
        self._transport.sendto(response.to_wire(), addr)


@asynccontextmanager
async def serving(first: NameServer, directory: Path) -> AsyncIterator[list[str]]:
    """Run a server and a second one; yield the prefix of a command that uses them."""
    network = f"127.{1 + secrets.randbelow(254)}.{secrets.randbelow(256)}"
    servers = {f"{network}.1": first, f"{network}.2": NameServer()}
    (directory / "resolv.conf").write_text("".join(f"nameserver {host}\n" for host in servers))
    (directory / "nsswitch.conf").write_text("hosts: dns\n")
    with ExitStack() as stack:
        for host in servers:
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                partial(servers.__getitem__, host), local_addr=(host, 53)
            )
            stack.callback(transport.close)
        yield [*UNSHARE, "sh", "-c", SCRIPT, str(directory)]
