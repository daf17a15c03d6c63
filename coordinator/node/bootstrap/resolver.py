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
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dns.message import Message

RESOLV_CONF: Final = Path("/etc/resolv.conf")
DNS_PORT: Final = 53
ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 2.0
"""How long one name server may take to answer."""
MESSAGE_BYTES_MAX: Final = 65_535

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
                    reason = f"{where} does not respond"
                    continue
                except (OSError, EOFError, ValueError, DNSException) as error:
                    reason = f"{where}: {error}"
                    continue
                if _is_referral(answer):
                    reason = (
                        f"{where} is not authoritative for the name and does not offer recursion"
                    )
                    continue
                if answer.rcode() in (rcode.NOERROR, rcode.NXDOMAIN):
                    return _records_of(answer)
                reason = f"{where} answers {rcode.to_text(answer.rcode())}"
        raise DnsFailed(f"the SRV records of {name} could not be looked up: {reason}")


def _query_for(name: str) -> Message:
    from dns.exception import DNSException
    from dns.message import make_query

    if not name.isascii():
        raise InvalidDomainName(f"{name!r}: a domain name must be ASCII")
    if name.removesuffix("."):  # dnspython would take an empty name for the root.
        with contextlib.suppress(DNSException):
            return make_query(name, "SRV")
    raise InvalidDomainName(f"{name!r} is not a domain name")


async def _ask(server: Server, query: Message) -> Message:
    # The sockets are ours, because dnspython's take no host names, drop answers whose sender is
    # spelled differently from the configured address, and refuse a message for any bad record.
    addresses = await asyncio.get_running_loop().getaddrinfo(*server, type=socket.SOCK_DGRAM)
    for family, _, _, _, address in addresses[:-1]:
        with contextlib.suppress(OSError):
            return await _ask_over_udp(family, address, query) or await _ask_over_tcp(server, query)
    family, _, _, _, address = addresses[-1]
    return await _ask_over_udp(family, address, query) or await _ask_over_tcp(server, query)


async def _ask_over_udp(family: int, address: tuple[Any, ...], query: Message) -> Message | None:
    """Return the answer to a query, or None if it was truncated."""
    from dns import flags
    from dns.exception import DNSException

    loop = asyncio.get_running_loop()
    with socket.socket(family, socket.SOCK_DGRAM) as udp:
        udp.setblocking(False)
        # A connected socket receives only from that server, and fails at once on a closed port.
        udp.connect(address)
        await loop.sock_sendall(udp, query.to_wire())
        while True:
            wire = await loop.sock_recv(udp, MESSAGE_BYTES_MAX)
            # A truncated answer may end anywhere, so only its header is read.
            if int.from_bytes(wire[:2]) == query.id and int.from_bytes(wire[2:4]) & flags.TC:
                return None
            with contextlib.suppress(DNSException):  # The answer may follow a stray datagram.
                return _parse(wire, query)
            await asyncio.sleep(0)  # A flood of such datagrams must not hold off the timeout.


async def _ask_over_tcp(server: Server, query: Message) -> Message:
    reader, writer = await asyncio.open_connection(*server)
    with contextlib.closing(writer):
        writer.write(query.to_wire(prepend_length=True))
        size = int.from_bytes(await reader.readexactly(2))
        return _parse(await reader.readexactly(size), query)


def _parse(wire: bytes, query: Message) -> Message:
    """Parse the sections of an answer that are used, so that a fault in another does no harm.

    Raises:
        DNSException: The message is malformed, or does not answer the query.
    """
    from dns.message import from_wire
    from dns.query import BadResponse

    # Bytes 6 to 11 hold the numbers of answer, authority and additional records.
    authority_count = wire[8:10] if wire[6:8] == bytes(2) else bytes(2)
    answer = from_wire(wire[:8] + authority_count + bytes(2) + wire[12:], ignore_trailing=True)
    if not query.is_response(answer):
        raise BadResponse
    return answer


def _is_referral(answer: Message) -> bool:
    """Whether an empty answer says nothing about the name, so that another server must be asked."""
    from dns import flags, rcode, rdatatype

    kinds = {record_set.rdtype for record_set in answer.authority}
    if answer.rcode() != rcode.NOERROR or answer.answer or answer.flags & flags.AA:
        return False
    return rdatatype.SOA not in kinds and (rdatatype.NS in kinds or not answer.flags & flags.RA)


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
