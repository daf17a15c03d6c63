"""HTTP under attack: slow, huge, malformed and foreign requests, and too many of them."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import msgspec
import pytest

from coordinator.server.http.protocol import HttpProtocol
from coordinator_sdk.errors import Stopping
from tests.support.member import Running, few, running
from tests.support.raw_clients import Raw
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def refused(raw: Raw) -> tuple[int, dict[str, str]]:
    """Read a refusal to the end of the connection; give its status and details."""
    answer = await raw.answer()
    assert answer.headers["connection"] == "close"
    assert await raw.rest() == b""
    details: dict[str, str] = answer.error["details"]
    return answer.status, details


# ---------------------------------------------------------------- slow


@pytest.mark.medium
async def test_silent_connection_is_closed(hasty: Running) -> None:
    """A connection that sends nothing is closed without a response."""
    async with hasty.raw() as raw:
        assert await raw.rest() == b""


@pytest.mark.medium
async def test_slow_headers_time_out(hasty: Running) -> None:
    """Headers that do not arrive in time are rejected, even if bytes keep trickling in."""
    async with hasty.raw() as raw:
        raw.send(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n")
        trickle = asyncio.ensure_future(trickling(raw, b"x: y\r\n"))
        assert await refused(raw) == (408, {"field": "headers"})
        trickle.cancel()


async def trickling(raw: Raw, piece: bytes) -> None:
    """Send a piece again and again."""
    while True:
        raw.send(piece)
        await asyncio.sleep(0.02)


@pytest.mark.medium
async def test_slow_headers_of_a_second_request_time_out(hasty: Running) -> None:
    """The header timeout applies to every request of a connection."""
    async with hasty.raw() as raw:
        assert (await raw.request("GET", "/livez")).status == 200
        raw.send(b"G")
        assert await refused(raw) == (408, {"field": "headers"})


@pytest.mark.medium
async def test_a_slow_body_times_out(hasty: Running) -> None:
    """A body that does not arrive in time is refused."""
    async with hasty.raw() as raw:
        raw.send(b"PUT /v1/kv/slow HTTP/1.1\r\nhost: localhost\r\ncontent-length: 10\r\n\r\nx")
        assert await refused(raw) == (408, {"field": "body"})


@pytest.mark.medium
async def test_idle_connection_is_closed(hasty: Running) -> None:
    """After an answer a connection may idle for a while, not for ever."""
    async with hasty.raw() as raw:
        assert (await raw.request("GET", "/livez")).status == 200
        assert await raw.rest() == b""


@pytest.mark.medium
async def test_a_client_that_never_reads_is_disconnected(hasty: Running) -> None:
    """A client that does not read its response is disconnected."""
    value = b"x" * 1_000_000
    for number in range(20):
        await hasty.request("PUT", f"/v1/kv/big/{number}", value)
    async with hasty.raw() as raw:
        raw.writer.transport.pause_reading()  # type: ignore[attr-defined]
        raw.send(b"GET /v1/kv?prefix=big/ HTTP/1.1\r\nhost: localhost\r\n\r\n")
        await until(lambda: bool(stalled(hasty)))
        await until(lambda: not stalled(hasty))


def stalled(member: Running) -> list[HttpProtocol]:
    """Find the connections whose client does not read."""
    return [
        one
        for one in member.server.server_state.connections
        if isinstance(one, HttpProtocol) and one.flow.write_paused
    ]


# ---------------------------------------------------------------- large


@pytest.mark.medium
async def test_too_many_headers_get_431(member: Running) -> None:
    """More than a hundred headers are refused with 431."""
    async with member.raw() as raw:
        raw.send(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n" + b"a: b\r\n" * 101)
        assert await refused(raw) == (431, {"field": "headers"})


@pytest.mark.medium
@pytest.mark.parametrize(("headers", "status"), [(101, 431), (1, 408)])
async def test_a_refusal_keeps_its_status_under_v2(
    hasty: Running, headers: int, status: int
) -> None:
    """Excessive and unfinished headers get their usual status, with the body of a v2 error."""
    async with hasty.raw() as raw:
        raw.send(b"GET /v2/keys HTTP/1.1\r\nhost: localhost\r\n" + b"a: b\r\n" * headers)
        answer = await raw.answer()
    assert (answer.status, msgspec.json.decode(answer.body)["errorCode"]) == (status, 209)


@pytest.mark.parametrize(
    "framing",
    [
        b"content-length: 1099511627776\r\n\r\n",
        b"content-length: 3000000\r\n\r\n",
        b"transfer-encoding: chunked\r\n\r\n" + b"80000\r\n" + b"x" * 0x80000 + b"\r\n",
    ],
)
async def test_an_oversized_body_gets_413(member: Running, framing: bytes) -> None:
    """A body that is declared too large, or turns out so, is refused with 413 and not kept."""
    async with member.raw() as raw:
        raw.send(b"PUT /v1/kv/large HTTP/1.1\r\nhost: localhost\r\n" + framing)
        if b"chunked" in framing:
            with contextlib.suppress(ConnectionError):
                for _ in range(5):
                    raw.send(b"80000\r\n" + b"x" * 0x80000 + b"\r\n")
                    await raw.writer.drain()
        status, details = await refused(raw)
        assert (status, details["field"]) == (413, "body")


async def test_an_oversized_value_gets_etcds_error(member: Running) -> None:
    """A body that fits but results in an oversized request is rejected with etcd's message."""
    answer = await member.request("PUT", "/v1/kv/large", b"x" * 1_600_000)
    assert (answer.status, answer.error["code"]) == (413, "request_too_large")
    assert answer.error["message"] == "etcdserver: request is too large"


# ---------------------------------------------------------------- malformed

MALFORMED = {
    "no http": b"\x16\x03\x01\x02\x00\x01\x00\x01",
    "no version": b"GET /\r\n\r\n",
    "wrong version": b"GET / HTTP/9.9\r\nhost: localhost\r\n\r\n",
    "unknown method": b"FLY / HTTP/1.1\r\nhost: localhost\r\n\r\n",
    "length and chunks": b"POST /v1/leases HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n"
    b"transfer-encoding: chunked\r\n\r\n0\r\n\r\n",
    "two lengths": b"POST /v1/leases HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n"
    b"content-length: 2\r\n\r\nxx",
    "negative length": b"POST / HTTP/1.1\r\nhost: localhost\r\ncontent-length: -1\r\n\r\n",
    "length that is no number": b"POST / HTTP/1.1\r\nhost: localhost\r\n"
    b"content-length: 1e3\r\n\r\n",
    "chunk of 2^64": b"POST /v1/leases HTTP/1.1\r\nhost: localhost\r\n"
    b"transfer-encoding: chunked\r\n\r\nfffffffffffffffff\r\n",
    "chunk that is no number": b"POST /v1/leases HTTP/1.1\r\nhost: localhost\r\n"
    b"transfer-encoding: chunked\r\n\r\nxyz\r\n",
    "folded header": b"GET / HTTP/1.1\r\nhost: localhost\r\na: b\r\n c\x00: d\r\n\r\n",
    "space before colon": b"GET / HTTP/1.1\r\nhost : localhost\r\n\r\n",
    "zero byte": b"GET / HTTP/1.1\r\nhost: localhost\r\na: b\x00c\r\n\r\n",
    "no host": b"GET / HTTP/1.1\r\n\r\n",
    "two hosts": b"GET / HTTP/1.1\r\nhost: localhost\r\nhost: localhost\r\n\r\n",
}


@pytest.mark.parametrize("name", MALFORMED)
async def test_malformed_requests_get_400(member: Running, name: str) -> None:
    """A request that is not HTTP or is ambiguous gets 400, and the connection is closed."""
    async with member.raw() as raw:
        raw.send(MALFORMED[name])
        status, _ = await refused(raw)
        assert status == 400
    assert (await member.request("GET", "/livez")).status == 200


async def test_http_1_0_without_host(member: Running) -> None:
    """A request of HTTP/1.0 needs no host."""
    async with member.raw() as raw:
        raw.send(b"GET /livez HTTP/1.0\r\n\r\n")
        assert (await raw.answer()).status == 200


async def test_other_upgrades_are_ignored(member: Running) -> None:
    """A request to upgrade to another protocol is served without the upgrade."""
    answer = await member.request(
        "GET", "/livez", headers=[("connection", "upgrade"), ("upgrade", "h2c")]
    )
    assert answer.status == 200


# ---------------------------------------------------------------- foreign


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost", 200),
        ("LOCALHOST:1", 200),
        ("127.0.0.1:2379", 200),
        ("[::1]:2379", 200),
        ("192.0.2.7", 200),
        ("evil.example", 403),
        ("127.0.0.1.evil.example", 403),
        ("localhost.evil.example:2379", 403),
        ("", 403),
        ("[::1", 200),
    ],
)
async def test_host_must_be_known(member: Running, host: str, status: int) -> None:
    """The host must be an address or a known name; a foreign name that resolves here is
    rejected."""
    answer = await member.request("GET", "/v1/kv", headers=[("host", host)])
    assert answer.status == status


@pytest.mark.parametrize(
    ("method", "origin", "status"),
    [
        ("PUT", "http://evil.example", 403),
        ("PUT", "null", 403),
        ("DELETE", "http://127.0.0.1:9999", 403),
        ("POST", "extension://abc", 403),
        ("PUT", "http://127.0.0.1", 200),
        ("PUT", "http://127.0.0.1:80", 200),
        ("GET", "http://evil.example", 200),
    ],
)
async def test_cross_origin_writes_are_rejected(
    member: Running, method: str, origin: str, status: int
) -> None:
    """A modifying request from a page of another origin is rejected."""
    await member.request("PUT", "/v1/kv/page", b"1")
    answer = await member.request(method, "/v1/kv/page", b"", [("origin", origin)])
    assert answer.status == status
    if status == 403:
        assert answer.error["details"] == {"field": "origin"}


async def test_no_response_allows_cross_origin_reads(member: Running) -> None:
    """No response allows another origin to read it."""
    answer = await member.request("GET", "/v1/kv/page", headers=[("origin", "http://evil.example")])
    assert not [name for name in answer.headers if name.startswith("access-control")]


@pytest.mark.medium
async def test_more_hosts_and_origins_can_be_allowed(tmp_path: Path) -> None:
    """Further host names and origins can be allowed."""
    async with running(
        tmp_path,
        allowed_hosts=("db.example",),
        allowed_origins=("https://ui.example",),
        insecure_open=True,
    ) as named:
        headers = [("host", "db.example:2379"), ("origin", "https://ui.example")]
        assert (await named.request("PUT", "/v1/kv/a", b"1", headers)).status == 200


@pytest.mark.medium
async def test_the_advertised_url_is_an_allowed_origin(tmp_path: Path) -> None:
    """A page at a member's advertised URL may use the member, even if a proxy terminates TLS."""
    async with running(
        tmp_path, advertise_client_urls=("https://db.example:443",), insecure_open=True
    ) as behind:
        headers = [("host", "db.example"), ("origin", "https://db.example")]
        assert (await behind.request("PUT", "/v1/kv/a", b"1", headers)).status == 200
        headers = [("host", "db.example"), ("origin", "https://db.example:444")]
        assert (await behind.request("PUT", "/v1/kv/a", b"1", headers)).status == 403


@pytest.mark.medium
async def test_a_wildcard_allows_only_subdomains(tmp_path: Path) -> None:
    """`*.` allows every name below a domain; not the domain itself, nor one that ends like it."""
    async with running(
        tmp_path, allowed_hosts=("*.Db.example", "https://ui.example:443"), insecure_open=True
    ) as named:
        for host, status in {
            "a.db.example:2379": 200,
            "A.b.DB.example.": 200,
            "ui.example": 200,
            "db.example": 403,
            "evildb.example": 403,
        }.items():
            answer = await named.request("GET", "/v1/kv", headers=[("host", host)])
            assert answer.status == status, host


async def test_probes_accept_any_host_name(member: Running) -> None:
    """Routes that report health and no stored data accept any host name; the others name the flag
    in their error."""
    headers = [("host", "coordinator.default.svc:2379")]
    for path in ("/health", "/livez", "/metrics", "/readyz?verbose", "/version"):
        assert (await member.request("GET", path, headers=headers)).status == 200, path
    for method, path in (
        ("GET", "/v1/kv?prefix="),
        ("GET", "/"),
        ("GET", "/livez/../v1/kv"),
        ("POST", "/livez"),
    ):
        refused = await member.request(method, path, headers=headers)
        assert refused.status == 403, path
        assert "--allowed-hosts" in refused.error["message"]


# ---------------------------------------------------------------- too many


@pytest.mark.medium
async def test_connections_beyond_the_cap_get_429(tmp_path: Path) -> None:
    """Connections beyond the cap get 429 until others close."""
    async with running(tmp_path, limits=few(connections=1, connections_reserve=1)) as narrow:
        async with narrow.raw() as first, narrow.raw():
            assert (await first.request("GET", "/livez")).status == 200
            async with narrow.raw() as third:
                answer = await third.answer()
                assert (answer.status, answer.error["details"]) == (429, {"limit": "connections"})
                assert answer.headers["retry-after"] == "1"
                assert answer.headers["x-content-type-options"] == "nosniff"
        await until(lambda: narrow.serving.connection_slots.connections == 0)
        async with narrow.web_socket() as socket:
            assert narrow.serving.connection_slots.connections == 1
            await socket.inner.close()
        await until(lambda: narrow.serving.connection_slots.connections == 0)


# ---------------------------------------------------------------- stopping


@pytest.mark.medium
async def test_shutdown_notifies_clients_and_ends_streams(tmp_path: Path) -> None:
    """A stopping member sends a notice and 1012 to its clients and ends their streams, in time."""
    async with running(tmp_path) as stopping, contextlib.AsyncExitStack() as stack:
        sockets = [await stack.enter_async_context(stopping.web_socket()) for _ in range(3)]
        events = await stack.enter_async_context(stopping.raw())
        events.send(b"GET /v1/watch?key=a HTTP/1.1\r\nhost: localhost\r\n\r\n")
        await events.answer("HEAD")
        silent = await stack.enter_async_context(stopping.raw())
        stopping.server.stop()
        for socket in sockets:
            code, notice = await socket.closed()
            assert code == 1012
            assert notice is not None
            assert notice.code == "stopping"
        assert b'"code":"stopping"' in await events.rest()
        assert await silent.rest() == b""
        await stopping.task


@pytest.mark.medium
async def test_shutdown_does_not_wait_for_unresponsive_clients(tmp_path: Path) -> None:
    """A client that ignores the close does not delay the shutdown."""
    async with running(tmp_path) as stopping, stopping.raw() as raw:
        raw.send(
            b"GET /v1/ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n"
            b"Connection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
            b"Sec-WebSocket-Version: 13\r\n\r\n"
        )
        assert (await raw.answer("HEAD")).status == 101
        stopping.server.stop()
        await stopping.task
        assert stopping.serving.websockets == {} or b"\x03\xf4" in await raw.rest()


async def test_requests_during_shutdown_are_rejected_as_retryable(member: Running) -> None:
    """While a member stops, requests are refused as retryable."""
    member.node.refusal = Stopping("the member is shutting down")
    try:
        answer = await member.request("PUT", "/v1/kv/late", b"1")
        assert (answer.status, answer.error["code"]) == (503, "stopping")
        assert answer.error["retryable"] is True
        assert answer.headers["retry-after"] == "1"
        assert (await member.request("GET", "/readyz")).status == 503
        assert (
            msgspec.json.decode((await member.request("GET", "/health")).body)["health"] == "false"
        )
    finally:
        member.node.refusal = None
