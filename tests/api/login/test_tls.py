"""TLS on the client port: https beside http, and client certificates."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from coordinator.config import Config, ConfigError
from coordinator.server.server import listen
from coordinator_sdk.protocol.cluster import Ping
from coordinator_sdk.protocol.codec import MSGPACK
from tests.support.certificates import Authority
from tests.support.member import running
from tests.support.raw_clients import Raw, Socket
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.asyncio]


async def get_health(port: int, context: ssl.SSLContext) -> int:
    """Ask for the health over TLS; give the status."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
    try:
        return (await Raw(reader, writer).request("GET", "/health")).status
    finally:
        writer.close()


@pytest.mark.threat("eavesdropping")
async def test_https_beside_http(tmp_path: Path) -> None:
    """One list of addresses mixes http and https; both serve HTTP and the WebSocket."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
    ) as member:
        context = ssl.create_default_context(cafile=authority.file)
        assert (await member.request("GET", "/health")).status == 200
        assert await get_health(member.ports[1], context) == 200
        url = f"wss://127.0.0.1:{member.ports[1]}/v1/ws"
        async with connect(
            url,
            ssl=context,
            subprotocols=[MSGPACK.name],  # type: ignore[list-item]
            origin=f"https://127.0.0.1:{member.ports[1]}",  # type: ignore[arg-type]
        ) as inner:
            socket = Socket(inner, MSGPACK)
            await socket.greet()
            await socket.call(Ping())


async def test_a_reloaded_certificate_is_served_on_the_probe_address(tmp_path: Path) -> None:
    """The addresses for clients and for probes both switch to a replaced certificate."""
    certificate, key = Authority(tmp_path).issue("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        listen_metrics_urls=("https://127.0.0.1:0",),
        cert_file=certificate,
        key_file=key,
    ) as member:
        successor = Authority(tmp_path, "successor")
        successor.issue("member")
        await until(lambda: member.serving.credentials[0].reloads, interval=0.01)
        context = ssl.create_default_context(cafile=successor.file)
        assert [await get_health(port, context) for port in member.ports[1:]] == [200, 200]


async def test_a_required_client_certificate_is_enforced(tmp_path: Path) -> None:
    """Where client certificates are required, a client without one is rejected."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("https://127.0.0.1:0",),
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=authority.file,
        client_cert_auth=True,
    ) as member:
        context = ssl.create_default_context(cafile=authority.file)
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await get_health(member.port, context)
        context = ssl.create_default_context(cafile=authority.file)
        context.load_cert_chain(*authority.issue("client"))
        assert await get_health(member.port, context) == 200


async def test_a_mismatched_certificate_and_key_are_rejected(tmp_path: Path) -> None:
    """A certificate and a key that do not match are rejected before anything starts."""
    authority = Authority(tmp_path)
    certificate, _ = authority.issue("member")
    _, key = authority.issue("other")
    config = Config(
        listen_client_urls=("https://127.0.0.1:0",), cert_file=certificate, key_file=key
    )
    with pytest.raises(ConfigError, match="--key-file .* is not the key of --cert-file"):
        listen(config)


async def test_the_wrong_scheme_gets_an_explanation(tmp_path: Path) -> None:
    """Plain HTTP on an https address, and TLS on an http address, get a response that says so."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("https://127.0.0.1:0", "http://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
    ) as member:
        answer = await member.request("GET", "/health")
        assert answer.status == 400
        assert answer.error["message"] == "this address speaks TLS: use https"
        reader, writer = await asyncio.open_connection("127.0.0.1", member.ports[1])
        writer.write(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03")
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 400 ")
        assert b"this address does not speak TLS: use http" in body
        writer.close()
        context = ssl.create_default_context(cafile=authority.file)
        reader, writer = await asyncio.open_connection("127.0.0.1", member.ports[0], ssl=context)
        text = (await Raw(reader, writer).request("GET", "/metrics")).body.decode()
        assert 'coordinator_tls_expiry_timestamp_seconds{port="client",file="certificate"}' in text
        writer.close()


async def test_an_origin_with_another_scheme_is_foreign(tmp_path: Path) -> None:
    """A page on the same host is cross-origin if its scheme differs from the connection's."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
    ) as member:
        for context, own, other in (
            (None, "http", "https"),
            (ssl.create_default_context(cafile=authority.file), "https", "http"),
        ):
            port = member.ports[own == "https"]
            for scheme, status in ((own, 200), (other, 403)):
                reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
                result = [("host", f"127.0.0.1:{port}"), ("origin", f"{scheme}://127.0.0.1:{port}")]
                answer = await Raw(reader, writer).request("PUT", "/v1/kv/page", b"1", result)
                assert answer.status == status, (own, scheme)
                writer.close()
            url = f"ws{own[4:]}://127.0.0.1:{port}/v1/ws"
            origin = f"{other}://127.0.0.1:{port}"
            with pytest.raises(InvalidStatus) as refused:
                async with connect(url, ssl=context, origin=origin):  # type: ignore[arg-type]
                    pass
            assert refused.value.response.status_code == 403
