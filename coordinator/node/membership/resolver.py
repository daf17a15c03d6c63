"""Looks up SRV records with dnspython, which is imported on use because few members need it.

The system resolver returns addresses but no SRV records. A query goes to the name servers of
``/etc/resolv.conf`` over UDP, and again over TCP if the answer was truncated.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dns.message import Message

RESOLV_CONF: Final = Path("/etc/resolv.conf")
DNS_PORT: Final = 53
ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 2.0
"""How long one name server may take to answer."""

Server = tuple[str, int]


class DnsFailed(Exception):
    """No name server could answer; asking again later may help."""


class InvalidDomainName(Exception):
    """The text is not a domain name."""


@dataclass(frozen=True, slots=True, order=True)
class Srv:
    """One SRV record."""

    target: str
    port: int
    priority: int = 0
    weight: int = 0


def system_servers(path: Path = RESOLV_CONF) -> list[Server]:
    """Return the name servers that this machine uses."""
    try:
        lines = path.read_text(errors="replace").splitlines()
    except OSError:
        lines = []
    words = [line.split() for line in lines]
    servers = [line[1] for line in words if len(line) > 1 and line[0] == "nameserver"]
    return [(host, DNS_PORT) for host in servers] or [("127.0.0.1", DNS_PORT)]


class Resolver:
    """Queries name servers in order until one answers.

    Args:
        servers: Addresses of name servers; the system's by default.
        attempt_s: Timeout for one server, in seconds.
    """

    def __init__(
        self, servers: Sequence[Server] | None = None, attempt_s: float = ATTEMPT_SECONDS
    ) -> None:
        self._servers = list(servers) if servers is not None else None
        self._attempt_s = attempt_s

    async def srv(self, name: str) -> tuple[Srv, ...]:
        """Return the SRV records of a name, sorted; none if there is no such name.

        Raises:
            DnsFailed: No name server could answer.
            InvalidDomainName: The name is invalid.
        """
        from dns import rcode
        from dns.exception import DNSException

        servers = self._servers if self._servers is not None else system_servers()
        reason = "no name server"
        query = _query_for(name)
        for _ in range(ATTEMPTS):
            for server in servers:
                where = f"{server[0]} port {server[1]}"
                try:
                    async with asyncio.timeout(self._attempt_s):
                        answer = await _ask(server, query)
                except TimeoutError:
                    reason = f"{where} does not answer"
                    continue
                except (OSError, EOFError, ValueError, DNSException) as error:
                    reason = f"{where}: {str(error) or 'not an IP address'}"
                    continue
                if answer.rcode() in (rcode.NOERROR, rcode.NXDOMAIN):
                    return _records_of(answer)
                reason = f"{where} answers {rcode.to_text(answer.rcode())}"
        raise DnsFailed(f"the SRV records of {name} could not be looked up: {reason}")


def _query_for(name: str) -> Message:
    from dns.exception import DNSException
    from dns.message import make_query

    if not name.isascii():
        raise InvalidDomainName(f"{name!r}: a domain name is ASCII")
    if name.removesuffix("."):  # dnspython would take an empty name for the root.
        with contextlib.suppress(DNSException):
            return make_query(name, "SRV")
    raise InvalidDomainName(f"{name!r} is not a domain name")


async def _ask(server: Server, query: Message) -> Message:
    from dns import asyncbackend, asyncquery, inet

    host, port = server
    family = inet.af_for_address(host)
    backend = asyncbackend.get_backend("asyncio")
    # On a connected socket, a port on which nothing listens fails at once instead of timing out.
    udp = await backend.make_socket(family, socket.SOCK_DGRAM, destination=server)  # type: ignore[no-untyped-call]
    async with udp:
        answer, _ = await asyncquery.udp_with_fallback(
            query,
            host,
            port=port,
            udp_sock=udp,
            backend=backend,
            ignore_trailing=True,
            ignore_errors=True,  # The real answer may still follow a stray datagram.
        )
    return answer


def _records_of(answer: Message) -> tuple[Srv, ...]:
    from dns.name import root
    from dns.rdtypes.IN.SRV import SRV

    records = [
        Srv(each.target.to_text(omit_final_dot=True).lower(), each.port, each.priority, each.weight)
        for record_set in answer.answer
        for each in record_set
        # The root as a target means that there is no such service.
        if isinstance(each, SRV) and each.target != root
    ]
    return tuple(sorted(records))
