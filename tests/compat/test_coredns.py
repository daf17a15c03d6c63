"""CoreDNS, configured as on the DNS page, resolves registered services."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import shutil
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import dns.name
import pytest

from coordinator.all_domains import apis
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Access, KeyPermission
from coordinator_sdk.protocol.kv import prefix_end
from coordinator_sdk.testing import free_port
from tests.docs.blocks import blocks
from tests.support.member import Running, running

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(60)]

TYPES = {"A": 1, "CNAME": 5, "TXT": 16, "AAAA": 28, "SRV": 33}
NXDOMAIN = 3


def program(repository: Path) -> str:
    """Find CoreDNS."""
    made = Path(os.environ.get("COMPAT_CLIENTS", repository / ".data" / "compat-clients"))
    found = shutil.which(
        "coredns", path=f"{made / 'coredns' / 'bin'}{os.pathsep}{os.environ['PATH']}"
    )
    if found is None:
        pytest.skip("coredns is not installed: make compat-clients")
    return found


class Resolver:
    """Asks one name server."""

    def __init__(self, port: int) -> None:
        self._port = port

    async def ask(self, name: str, kind: str) -> tuple[int, list[Any]]:
        """Ask over TCP; gives the status, and the answers of that type."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
        try:
            question = dns.name.from_text(name).to_digestable() + struct.pack("!2H", TYPES[kind], 1)
            message = struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + question
            writer.write(len(message).to_bytes(2, "big") + message)
            size = int.from_bytes(await reader.readexactly(2), "big")
            answer = await reader.readexactly(size)
        finally:
            writer.close()
        _, flags, _, count, _, _ = struct.unpack_from("!6H", answer)
        at = 12 + len(question)
        found = []
        for _ in range(count):
            _, at = decode_name(answer, at)
            type_, _, _, length = struct.unpack_from("!2HIH", answer, at)
            at += 10
            if type_ == TYPES[kind]:
                found.append(_value(kind, answer, at, length))
            at += length
        return flags & 15, sorted(found)


def decode_name(message: bytes, at: int) -> tuple[str, int]:
    """Return the name at a position of a message, and the position after it."""
    name, size = dns.name.from_wire(message, at)
    return name.to_text(omit_final_dot=True).lower(), at + size


def _value(kind: str, answer: bytes, at: int, length: int) -> Any:
    data = answer[at : at + length]
    if kind in ("A", "AAAA"):
        return str(ipaddress.ip_address(data))
    if kind == "SRV":
        _, _, port = struct.unpack_from("!3H", data)
        return port, decode_name(answer, at + 6)[0]
    if kind == "CNAME":
        return decode_name(answer, at)[0]
    text = b""
    while data:
        text, data = text + data[1 : 1 + data[0]], data[1 + data[0] :]
    return text.decode()


@asynccontextmanager
async def name_server(
    member: Running, folder: Path, repository: Path, more: str = ""
) -> AsyncIterator[Resolver]:
    """Run CoreDNS with the page's file, at other ports and without its cache.

    It also knows the name of a host elsewhere. ``more`` follows the address of the member.
    """
    path = program(repository)
    port = free_port()
    text = blocks(repository / "docs/extras/dns.md")["Corefile"]
    for old, new in (
        (":1053", f":{port}"),
        (":2379", f":{member.port}{more}"),
        ("cache 5", "bind 127.0.0.1"),
    ):
        assert old in text
        text = text.replace(old, new)
    text += f"other:{port} {{\n bind 127.0.0.1\n hosts {{\n 10.0.0.9 db.other\n }}\n}}\n"
    (folder / "Corefile").write_text(text)
    process = await asyncio.create_subprocess_exec(
        *(path, "-conf", str(folder / "Corefile")),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    assert process.stdout is not None
    printed = b""
    try:
        while b"CoreDNS-" not in printed:
            line = await process.stdout.readline()
            assert line, printed
            printed += line
        yield Resolver(port)
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def test_coredns_resolves_registered_services(tmp_path: Path, repository: Path) -> None:
    """Each instance that takes traffic has address, SRV and text records, under its own name and
    its service's."""
    async with (
        running(tmp_path / "data", domains=apis(), dns_zones=("svc.example",)) as member,
        name_server(member, tmp_path, repository) as dns,
    ):
        session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]

        async def register(instance: str, **facts: Any) -> None:
            body = {"session": session, "instance": instance, "port": 80} | facts
            answer = await member.request("POST", "/v1/services/orders/instances", body)
            assert answer.status == 200

        assert await dns.ask("orders.svc.example", "A") == (NXDOMAIN, [])
        await register("one", address="10.0.0.5", version="2.3", metadata={"note": 'a\\b "c"'})
        await register("two", address="10.0.0.6", port=81, status="warning")
        await register("six", address="fd00::5", port=82, tags=["a", "b"])
        await register("ill", address="10.0.0.7", status="critical")
        name = "orders.svc.example"
        assert await dns.ask(name, "A") == (0, ["10.0.0.5", "10.0.0.6"])
        assert await dns.ask("ORDERS.svc.example", "AAAA") == (0, ["fd00::5"])
        places = [(80, f"one.{name}"), (81, f"two.{name}"), (82, f"six.{name}")]
        assert await dns.ask(name, "SRV") == (0, places)
        assert await dns.ask(f"one.{name}", "A") == (0, ["10.0.0.5"])
        assert await dns.ask(f"six.{name}", "SRV") == (0, [(82, f"six.{name}")])
        text = "instance=one version=2.3 'note=a\\b \"c\"'"
        assert await dns.ask(f"one.{name}", "TXT") == (0, [text])
        assert await dns.ask(f"six.{name}", "TXT") == (0, ["instance=six tags=a,b"])
        assert await dns.ask(f"ill.{name}", "A") == (NXDOMAIN, [])

        standard = "_orders._tcp.svc.example"
        targets = [(80, f"one.{standard}"), (81, f"two.{standard}"), (82, f"six.{standard}")]
        assert await dns.ask(standard, "SRV") == (0, targets)
        assert await dns.ask(f"one.{standard}", "A") == (0, ["10.0.0.5"])
        await register("two", address="10.0.0.6", port=81, tags=["Primary", "a", "no/label"])
        primary = "primary.orders._tag.svc.example"
        assert await dns.ask(primary, "A") == (0, ["10.0.0.6"])
        assert await dns.ask(primary, "SRV") == (0, [(81, f"two.{primary}")])
        assert len((await dns.ask("a.orders._tag.svc.example", "SRV"))[1]) == 2
        assert await dns.ask(name, "SRV") == (0, places)
        await register("two", address="10.0.0.6", port=81)
        assert await dns.ask(primary, "A") == (NXDOMAIN, [])

        await register("far", address="db.other", port=83)
        assert await dns.ask(f"far.{name}", "CNAME") == (0, [])
        assert await dns.ask(f"far.{name}", "A") == (0, ["10.0.0.9"])
        assert await dns.ask(f"far.{name}", "SRV") == (0, [(83, "db.other")])
        await register("far", port=0, status="critical")

        await register("one", address="10.0.0.5", status="draining")
        assert await dns.ask(name, "A") == (0, ["10.0.0.6"])
        await member.request("DELETE", f"/v1/sessions/{session}")
        assert await dns.ask(name, "A") == (NXDOMAIN, [])


async def test_coredns_works_with_authentication(tmp_path: Path, repository: Path) -> None:
    """With authentication on, CoreDNS logs in as a user whose role may read the records."""
    settings: dict[str, Any] = {"dns_zones": ("svc.example",), "password_cost": 10}
    async with running(tmp_path / "data", domains=apis(), **settings) as member:
        session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
        body = {"session": session, "address": "10.0.0.5", "port": 80}
        await member.request("POST", "/v1/services/orders/instances", body)
        place = b"/skydns/example/svc/"
        right = KeyPermission(Access.READ, place, prefix_end(place))
        for name in ("root", "dns"):
            user = {"user": name, "password": "secret"}
            assert (await member.request("POST", "/v1/users", user)).status == 201
        for change in (
            auth.UserGrantRole("root", "root"),
            auth.RoleAdd("dns"),
            auth.RoleGrant("dns", right),
            auth.UserGrantRole("dns", "dns"),
            auth.AuthEnable(),
        ):
            await member.node.execute(change)
        login = "\n credentials dns secret"
        async with name_server(member, tmp_path, repository, login) as dns:
            assert await dns.ask("orders.svc.example", "A") == (0, ["10.0.0.5"])
