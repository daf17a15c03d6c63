"""gRPC and the gateway share one TLS port, distinguished by ALPN."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest
from websockets.asyncio.client import connect
from websockets.typing import Origin

from tests.compat.etcd_v3.client import connected
from tests.support.certificates import Authority
from tests.support.member import running
from tests.support.raw_clients import Raw

pytestmark = pytest.mark.medium


@pytest.mark.parametrize(
    ("offered", "agreed"),
    [(["h2"], "h2"), (["h2", "http/1.1"], "http/1.1"), (["http/1.1"], "http/1.1"), ([], None)],
)
async def test_alpn_selects_the_http_version(
    tmp_path: Path, offered: list[str], agreed: str | None
) -> None:
    """A client that offers only HTTP/2 gets it; one that offers both, like a browser, gets
    HTTP/1.1."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("server")
    context = ssl.create_default_context(cafile=authority.file)
    if offered:
        context.set_alpn_protocols(offered)
    urls = ("https://127.0.0.1:0",)
    data = tmp_path / "data"
    async with (
        running(data, listen_client_urls=urls, cert_file=certificate, key_file=key) as member,
        connected(member.port, greets=agreed == "h2", ssl=context) as grpc,
    ):
        channel = grpc.writer.get_extra_info("ssl_object")
        assert channel.selected_alpn_protocol() == agreed
        if agreed == "h2":
            answer = await grpc.call("/etcdserverpb.KV/Put", key=b"k", value=b"x" * 100_000)
            assert answer.header.revision == member.node.keyspace.origin + 1
        else:
            grpc.task.cancel()
            answer = await Raw(grpc.reader, grpc.writer).request("GET", "/health")
            assert answer.status == 200


async def test_a_page_may_use_the_gateway_of_its_own_member(tmp_path: Path) -> None:
    """A page served by a TLS member may open a WebSocket to it, because the origin is the same."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("server")
    context = ssl.create_default_context(cafile=authority.file)
    urls = ("https://127.0.0.1:0",)
    data = tmp_path / "data"
    async with running(
        data, listen_client_urls=urls, cert_file=certificate, key_file=key
    ) as member:
        page = f"//127.0.0.1:{member.port}"
        watch = f"wss:{page}/v3/watch"
        async with connect(
            watch, ssl=context, origin=Origin(f"https:{page}"), proxy=None
        ) as socket:
            await socket.send('{"create_request": {"key": "YQ=="}}')
            assert "created" in await socket.recv()
