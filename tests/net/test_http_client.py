"""Requests with httpx: bounded bodies, the errors of the socket, and no secrets in logs."""

import gzip
import logging
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from coordinator.api.login.credentials.oidc import fetch_key_set
from coordinator.api.login.credentials.token_key import InvalidKey
from coordinator.net.http_client import connections, send
from coordinator.node.bootstrap import discovery_client
from coordinator.node.bootstrap.discovery_client import ANSWER_BYTES_MAX, DiscoveryClient
from tests.support.certificates import Authority

PACKED = gzip.compress(bytes(1 << 20))


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = {"/packed": PACKED, "/long": bytes(ANSWER_BYTES_MAX + 1)}.get(self.path, b"{}")
        self.send_response(200)
        if body is PACKED:
            self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        self.wfile.write(body)

    def do_CONNECT(self) -> None:
        self.server.tunnels.append((self.path, self.headers["Authorization"]))
        self.send_error(403)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def server() -> Iterator[Any]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.tunnels = f"http://127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


async def test_a_body_is_bounded_and_never_decompressed(server: Any) -> None:
    with connections(None) as pool:
        assert send(pool, "GET", f"{server.url}/packed", 30, len(PACKED)) == (200, PACKED)
        with pytest.raises(OSError, match="too long"):
            send(pool, "GET", f"{server.url}/packed", 30, len(PACKED) - 1)
    with pytest.raises(ValueError, match="too long"):
        await DiscoveryClient(server.url).request("GET", "/long", b"")


async def test_no_secret_reaches_a_log_or_an_error(
    server: Any, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    assert await DiscoveryClient(server.url).request("GET", "/planted", b"") == (200, {})
    with connections(None) as pool, pytest.raises(OSError, match="single line") as caught:
        send(pool, "GET", f"{server.url}/planted", 30, headers={"Authorization": "planted\nx"})
    assert "planted" not in f"{caplog.text} {caught.value}"


def test_a_stopped_server_is_recognized() -> None:
    """coordctl does not wait for a member that is not running."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as stopped:
        url = f"http://127.0.0.1:{stopped.server_port}"
    with connections(None) as pool, pytest.raises(ConnectionRefusedError):
        send(pool, "GET", url, 30)


async def test_discovery_tries_each_address_and_verifies_the_name(
    tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as stopped:
        addresses = [stopped.server_address]
        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)

    async def resolve(host: str, port: int) -> list[Any]:
        return [*addresses, server.server_address]

    monkeypatch.setattr(discovery_client, "resolve", resolve)
    server.socket = authority.context("localhost").wrap_socket(server.socket, server_side=True)
    with server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            client = DiscoveryClient("https://localhost", authority.file)
            assert await client.request("GET", "/", b"") == (200, {})
            with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
                await DiscoveryClient("https://other.test", authority.file).request("GET", "/", b"")
        finally:
            server.shutdown()


def test_only_an_issuer_with_tls_is_reached_through_a_proxy(
    server: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The proxy may be given without a scheme, and `no_proxy` overrides it."""
    address = server.url.removeprefix("http://")
    monkeypatch.setenv("https_proxy", address)
    for scheme, excluded in (("https", "::1/128"), ("https", "127.0.0.1"), ("http", "")):
        monkeypatch.setenv("no_proxy", excluded)
        with pytest.raises(InvalidKey):
            fetch_key_set(f"{scheme}://{address}")
        assert server.tunnels == [(address, None)]
