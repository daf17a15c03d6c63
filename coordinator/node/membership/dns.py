"""A DNS client for SRV records: the part of RFC 1035 and RFC 2782 that they need.

The system resolver returns addresses but no SRV records. A query goes to the name servers of
``/etc/resolv.conf`` over UDP, and again over TCP if the answer was truncated.
"""

from __future__ import annotations

import asyncio
import secrets
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

RESOLV_CONF: Final = Path("/etc/resolv.conf")
DNS_PORT: Final = 53
ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 2.0
"""How long one name server may take to answer."""
ANSWERS_MAX: Final = 256
"""Most records that are read from one answer."""

_CLASS_IN, _TYPE_SRV = 1, 33
_RECURSION_WANTED, _TRUNCATED, _IS_ANSWER = 0x0100, 0x0200, 0x8000
_NO_SUCH_NAME = 3
_CODES = {1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED"}
_HEADER = struct.Struct("!6H")

Server = tuple[str, int]


class DnsFailed(Exception):
    """No name server could answer; asking again later may help."""


class MalformedAnswer(Exception):
    """A domain name or a DNS message is malformed."""


@dataclass(frozen=True, slots=True, order=True)
class Srv:
    """One SRV record."""

    target: str
    port: int
    priority: int = 0
    weight: int = 0


# ---------------------------------------------------------------- messages


def encode_name(name: str) -> bytes:
    """Encode a domain name.

    Raises:
        MalformedAnswer: The name is invalid.
    """
    labels = name.removesuffix(".").split(".")
    try:
        encoded = [label.encode("ascii") for label in labels]
    except UnicodeEncodeError:
        raise MalformedAnswer(f"{name!r}: a domain name is ASCII") from None
    if any(not 1 <= len(label) <= 63 for label in encoded) or len(name) > 253:
        raise MalformedAnswer(f"{name!r} is not a domain name")
    return b"".join(bytes((len(label),)) + label for label in encoded) + b"\0"


def encode_question(id: int, name: str) -> bytes:
    """Encode the question for the SRV records of a name."""
    question = encode_name(name) + struct.pack("!2H", _TYPE_SRV, _CLASS_IN)
    return _HEADER.pack(id, _RECURSION_WANTED, 1, 0, 0, 0) + question


def decode_name(message: bytes, at: int) -> tuple[str, int]:
    """Decode the name at a position.

    Returns:
        The name without its trailing dot, and the position after it.

    Raises:
        MalformedAnswer: The name is invalid.
    """
    labels: list[str] = []
    end = 0
    limit = at
    """Compression pointers must point before this position, which rules out loops."""
    while True:
        size = _byte(message, at)
        if size >= 0xC0:  # A compression pointer.
            target = (size & 0x3F) << 8 | _byte(message, at + 1)
            end = end or at + 2
            if target >= limit:
                raise MalformedAnswer("a name points forward")
            at = limit = target
        elif size >= 0x40:
            raise MalformedAnswer("a label of unknown kind")
        elif size == 0:
            return ".".join(labels), end or at + 1
        else:
            label = message[at + 1 : at + 1 + size]
            if len(label) < size or len(labels) > 127:
                raise MalformedAnswer("a name ends early")
            labels.append(label.decode("ascii", "backslashreplace").lower())
            at += 1 + size


def _byte(message: bytes, at: int) -> int:
    if at >= len(message):
        raise MalformedAnswer("the message ends early")
    return message[at]


@dataclass(frozen=True, slots=True)
class DnsAnswer:
    """A name server's answer: the records, whether it was truncated, or why it failed."""

    records: tuple[Srv, ...] = ()
    is_truncated: bool = False
    failure: str = ""


def decode_answer(message: bytes, id: int, name: str) -> DnsAnswer:
    """Decode the answer to the question for the SRV records of a name.

    Raises:
        MalformedAnswer: The message is not a valid answer to that question.
    """
    try:
        answer_id, flags, questions, answers, _, _ = _HEADER.unpack_from(message)
        if answer_id != id or not flags & _IS_ANSWER or questions != 1:
            raise MalformedAnswer("not the answer to the question")
        question, at = decode_name(message, _HEADER.size)
        if question != name.removesuffix(".").lower():
            raise MalformedAnswer("the answer to another question")
        at += 4  # The question's type and class.
        code = flags & 0x0F
        if code and code != _NO_SUCH_NAME:
            return DnsAnswer(failure=_CODES.get(code, f"code {code}"))
        if flags & _TRUNCATED:
            return DnsAnswer(is_truncated=True)
        records = []
        for _ in range(min(answers, ANSWERS_MAX)):
            _, at = decode_name(message, at)
            kind, kind_class, _, size = struct.unpack_from("!2HIH", message, at)
            at += 10
            if (kind, kind_class) == (_TYPE_SRV, _CLASS_IN):
                priority, weight, port = struct.unpack_from("!3H", message, at)
                target, _ = decode_name(message, at + 6)
                if target:  # The root as a target means that there is no such service.
                    records.append(Srv(target, port, priority, weight))
            at += size
        return DnsAnswer(tuple(sorted(records)))
    except struct.error:
        raise MalformedAnswer("the message ends early") from None


# ---------------------------------------------------------------- querying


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
            MalformedAnswer: The name is invalid.
        """
        servers = self._servers if self._servers is not None else system_servers()
        reason = "no name server"
        encode_name(name)
        for _ in range(ATTEMPTS):
            for server in servers:
                where = f"{server[0]} port {server[1]}"
                try:
                    answer = await self._ask(server, name)
                except TimeoutError:
                    reason = f"{where} does not answer"
                    continue
                except (OSError, MalformedAnswer, EOFError) as error:
                    reason = f"{where}: {error}"
                    continue
                if not answer.failure:
                    return answer.records
                reason = f"{where} answers {answer.failure}"
        raise DnsFailed(f"the SRV records of {name} could not be looked up: {reason}")

    async def _ask(self, server: Server, name: str) -> DnsAnswer:
        id = secrets.randbits(16)
        question = encode_question(id, name)
        async with asyncio.timeout(self._attempt_s):
            answer = await _over_udp(server, question, id, name)
            if answer.is_truncated:
                answer = decode_answer(await _over_tcp(server, question), id, name)
        return answer


async def _over_udp(server: Server, question: bytes, id: int, name: str) -> DnsAnswer:
    loop = asyncio.get_running_loop()
    arrived: asyncio.Queue[bytes | Exception] = asyncio.Queue()
    transport, _ = await loop.create_datagram_endpoint(
        lambda: _Listener(arrived), remote_addr=server
    )
    try:
        transport.sendto(question)
        while True:
            message = await arrived.get()
            if isinstance(message, Exception):
                raise message
            try:
                return decode_answer(message, id, name)
            except MalformedAnswer:
                continue  # A stray datagram; the real answer may still come.
    finally:
        transport.close()


class _Listener(asyncio.DatagramProtocol):
    def __init__(self, arrived: asyncio.Queue[bytes | Exception]) -> None:
        self._arrived = arrived

    def datagram_received(self, data: bytes, addr: object) -> None:
        self._arrived.put_nowait(data)

    def error_received(self, exc: Exception) -> None:
        self._arrived.put_nowait(exc)


async def _over_tcp(server: Server, question: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(*server)
    try:
        writer.write(len(question).to_bytes(2, "big") + question)
        size = int.from_bytes(await reader.readexactly(2), "big")
        return await reader.readexactly(size)
    finally:
        writer.close()
