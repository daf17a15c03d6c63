"""Bootstrapping with a discovery token, against a real coordinator and against misbehaving
servers."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.config import Config, ConfigError, resolve, rules
from coordinator.net import lookups
from coordinator.node.bootstrap import discovery_client
from coordinator.node.bootstrap.bootstrap import listed_members
from coordinator.node.bootstrap.discovery import (
    DiscoveryToken,
    discover,
    meet,
    parse_discovery_url,
)
from coordinator.node.bootstrap.discovery_client import DiscoveryRefused
from coordinator.node.bootstrap.initial_cluster import InitialCluster
from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.support import member as in_process
from tests.support.certificates import Authority

pytestmark = pytest.mark.timeout(120)

TOKEN = "0" * 32


@pytest.fixture(scope="module")
def keeper() -> Iterator[CoordinatorProcess]:
    """The coordinator that keeps the tokens."""
    with running() as process:
        yield process


@pytest.fixture
async def client(keeper: CoordinatorProcess) -> AsyncIterator[Client]:
    async with Client(keeper.url) as made:
        yield made


def url(number: int) -> str:
    return f"http://10.0.0.{number}:2380"


def start_member(
    discovery: DiscoveryToken, number: int, name: str = ""
) -> asyncio.Task[InitialCluster]:
    work = meet(discovery, name or f"m{number}", [url(number)], poll_s=0.01, retry_s=0.01)
    return asyncio.ensure_future(work)


async def until_joined(client: Client, token: str, count: int) -> None:
    while True:
        if len((await client.discovery.get(token)).members) >= count:
            return
        await asyncio.sleep(0.005)


async def test_three_members_find_each_other_by_token(client: Client):
    """Three members that know only a token get the same cluster, in registration order, once the
    last has registered; a fourth learns that the cluster is complete."""
    token = await client.discovery.new(3)
    discovery = parse_discovery_url(token)
    members = []
    for number in (3, 1, 2):
        members.append(start_member(discovery, number))
        await until_joined(client, token, len(members))
    clusters = await asyncio.gather(*members)
    assert list(clusters[0].names_to_urls) == ["m3", "m1", "m2"]
    assert clusters[0].names_to_urls["m1"] == (url(1),)
    assert {str(one) for one in clusters} == {str(clusters[0])}
    registered = (await client.discovery.get(token)).members
    assert all(one.member == clusters[0].member_id(one.name) for one in registered)
    with pytest.raises(DiscoveryRefused, match="the cluster of this token is complete: m3"):
        await start_member(discovery, 4)


@pytest.mark.medium
async def test_a_restarted_member_keeps_its_registration(client: Client):
    """A member restarted before the others have registered is still the same member."""
    token = await client.discovery.new(2)
    discovery = parse_discovery_url(token)
    first = start_member(discovery, 1)
    await until_joined(client, token, 1)
    first.cancel()
    await asyncio.gather(first, return_exceptions=True)
    again = start_member(discovery, 1)
    clusters = await asyncio.gather(again, start_member(discovery, 2))
    assert clusters[0] == clusters[1]
    assert await start_member(discovery, 1) == clusters[0], "even after completion"


async def test_a_duplicate_name_is_refused(client: Client):
    """A second member with the same name is refused, with advice on how to fix it."""
    token = await client.discovery.new(2)
    discovery = parse_discovery_url(token)
    first = start_member(discovery, 1, "a")
    await until_joined(client, token, 1)
    with pytest.raises(DiscoveryRefused, match="'a' is already registered .*choose another --name"):
        await start_member(discovery, 2, "a")
    await asyncio.gather(first, start_member(discovery, 2, "b"))


async def test_an_unknown_or_malformed_token_fails_the_start(keeper: CoordinatorProcess):
    """A token that was never created, or is malformed, fails the start with the reason."""
    with pytest.raises(DiscoveryRefused, match="there is no discovery token"):
        await start_member(DiscoveryToken((keeper.url,), TOKEN), 1)
    with pytest.raises(DiscoveryRefused, match="token: must be 32 lowercase hexadecimal digits"):
        await start_member(DiscoveryToken((keeper.url,), "x"), 1)
    with pytest.raises(DiscoveryRefused, match="there is no discovery token"):
        await start_member(DiscoveryToken((keeper.url,), TOKEN, "else/where"), 1)


@pytest.mark.medium
async def test_both_forms_of_discovery_flags_give_the_same_cluster(
    client: Client, keeper: CoordinatorProcess
):
    """--discovery, and --discovery-token with --discovery-endpoints, lead to the same cluster."""
    token = await client.discovery.new(2)
    by_url = Config(name="a", discovery=token, initial_advertise_peer_urls=(url(1),))
    by_token = Config(
        name="b",
        discovery_token=token.rpartition("/")[2],
        discovery_endpoints=("http://127.0.0.1:1", keeper.url + "/"),
        listen_peer_urls=(url(2),),
    )
    one, other = await asyncio.gather(discover(by_url), discover(by_token))
    assert one is not None
    assert one == other
    assert await discover(Config()) is None


@asynccontextmanager
async def answering(*answers: bytes, heads: list[bytes] | None = None) -> AsyncIterator[str]:
    """Answer one connection after the other, the last answer again and again; give the URL."""
    left = list(answers)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if heads is not None:
            heads.append(head)
        # Closing with an unread body would reset the connection.
        await reader.readexactly(int(head.partition(b"Content-Length:")[2].split()[0]))
        writer.write(left.pop(0) if len(left) > 1 else left[0])
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        await server.wait_closed()


def http(status: int, body: str, *headers: str) -> bytes:
    lines = [f"HTTP/1.1 {status} X", *headers, "Connection: close", "", body]
    return "\r\n".join(lines).encode()


COMPLETE = json.dumps(
    {"size": 1, "complete": True, "members": [{"name": "m1", "peer_urls": [url(1)]}]}
)


@pytest.mark.medium
async def test_discovery_retries_while_no_server_answers(caplog: pytest.LogCaptureFixture):
    """Servers that are down, broken, busy or not coordinators are retried; each reason is reported
    once."""
    caplog.set_level(logging.WARNING, "coordinator.discovery")
    chunked = f"{len(COMPLETE):x}\r\n{COMPLETE}\r\n0\r\n\r\n"
    busy = '{"error": {"code": "no_leader", "message": "the cluster has no leader"}}'
    async with answering(
        b"",
        http(503, busy),
        http(503, busy),
        http(404, "<h1>not here</h1>"),
        http(200, "[]"),
        b"nonsense\r\n\r\n",
        http(200, chunked, "Transfer-Encoding: chunked"),
    ) as server:
        cluster = await start_member(DiscoveryToken(("http://127.0.0.1:1", server), TOKEN), 1)
    assert cluster.names_to_urls == {"m1": (url(1),)}
    logged = [record.getMessage() for record in caplog.records]
    assert len(logged) == 5
    assert all("http://127.0.0.1:1 cannot be queried" in line for line in logged)
    assert f"{server}: the cluster has no leader; retrying" in logged[1]


@pytest.mark.parametrize(
    "body",
    [
        '{"members": []}',
        '{"size": 1, "complete": true, "members": []}',
        '{"size": 1, "complete": true, "members": [{"name": "m1"}]}',
        '{"size": 1, "complete": false, "members": [{"name": 1, "peer_urls": []}]}',
        pytest.param("[" * 5000, id="deeply nested"),
    ],
)
async def test_an_answer_that_describes_no_token_is_retried(body: str):
    """A body of another shape counts as no answer, even with status 200."""
    async with answering(http(200, body), http(200, COMPLETE)) as server:
        cluster = await start_member(DiscoveryToken((server,), TOKEN), 1)
    assert cluster.names_to_urls == {"m1": (url(1),)}


async def test_cancelled_discovery_closes_its_connection():
    """Cancelling discovery ends a request that a silent server never answers."""
    accepted: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()
    server = await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", 0)
    async with server:
        endpoint = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        meeting = asyncio.ensure_future(start_member(DiscoveryToken((endpoint,), TOKEN), 1))
        reader, writer = await accepted.get()
        await reader.readuntil(b"}")
        meeting.cancel()
        assert await reader.read() == b""
        writer.close()


async def test_an_expired_token_ends_the_wait():
    """A token that has expired while a member waited ends the wait with the reason."""
    waiting = '{"size": 2, "complete": false, "members": [{"name": "m1", "peer_urls": []}]}'
    gone = '{"error": {"code": "gone", "message": "the discovery token has expired: ..."}}'
    async with answering(http(200, waiting), http(410, gone)) as server:
        with pytest.raises(DiscoveryRefused, match="has expired"):
            await start_member(DiscoveryToken((server,), TOKEN), 1)


@pytest.mark.parametrize(
    "text", ["", "http://h", "http://h/v2/x", "ftp://h/v1/discovery/t", "http:///v1/discovery/t"]
)
def test_a_malformed_discovery_url_is_refused(text: str):
    """A URL that is not a token's is refused, and the error shows the expected form."""
    with pytest.raises(ConfigError, match="written as http://HOST:PORT/v1/discovery/TOKEN"):
        parse_discovery_url(text)


@pytest.mark.parametrize("path", ["/v1/discovery/", "/v2/keys/"])
@pytest.mark.parametrize("address", ["127.0.0.1:99999", "127.0.0.1:port", "[::1"])
async def test_an_invalid_address_is_refused_instead_of_retried(address: str, path: str):
    """The error names the flag and the rule, and does not reveal the token."""
    config = Config(discovery=f"http://{address}{path}{TOKEN}")
    with pytest.raises(ConfigError, match=r"--discovery: .* 65535") as refused:
        await discover(config)
    assert TOKEN not in str(refused.value)


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ({"discovery": "u", "initial_cluster": "a=u"}, "only one of them"),
        ({"discovery": "u", "discovery_srv": "d"}, "--discovery and --discovery-srv"),
        ({"discovery_token": "t"}, "must be set together"),
        ({"discovery_endpoints": ("http://h:1",)}, "must be set together"),
        ({"discovery_token": "t", "discovery_endpoints": ("h",)}, "--discovery-endpoints h"),
        ({"discovery_srv_name": "n"}, "needs --discovery-srv"),
        ({"discovery": "u", "initial_cluster_state": "existing"}, "applies only to a new cluster"),
    ],
)
def test_contradicting_discovery_flags_are_refused(flags: dict, text: str):
    """Discovery flags that contradict each other are refused by name."""
    (problem,) = rules.problems(Config(**flags))
    assert text in problem


def test_the_token_is_hidden_from_the_public_settings():
    """A member's visible settings do not include its discovery token."""
    config = resolve({"discovery": f"http://127.0.0.1:2379/v1/discovery/{TOKEN}"}, {})
    assert TOKEN not in repr(config)


@pytest.mark.medium
async def test_a_member_logs_in_to_a_secured_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Each credential of the SDK works with a private CA and mandatory client certificates."""
    authority = Authority(tmp_path)
    (cert, key), root_files = authority.issue("nobody"), authority.issue("root")
    urls, tls = ("https://127.0.0.1:0",), TLS(authority.file, cert, key)
    async with in_process.running(
        tmp_path / "data",
        domains=apis(),
        listen_client_urls=urls,
        advertise_client_urls=urls,
        cert_file=cert,
        key_file=key,
        trusted_ca_file=authority.file,
        client_cert_auth=True,
    ) as server:
        endpoint = f"https://127.0.0.1:{server.port}"
        async with Client(endpoint, tls=tls) as anonymous:
            token = (await anonymous.discovery.new(1)).rpartition("/")[2]
            await anonymous.auth.init("secret")
        async with Client(endpoint, tls=tls, auth=Password("root", "secret")) as root:
            api_key = (await root.auth.create_key("root")).secret
        (tmp_path / "token").write_text(api_key)
        for credential in (
            {"API_KEY": api_key},
            {"USER": "root:secret"},
            {"TOKEN_FILE": str(tmp_path / "token")},
            {"CERT": root_files[0], "KEY": root_files[1]},
        ):
            with monkeypatch.context() as patch:
                variables = {"CACERT": authority.file, "CERT": cert, "KEY": key} | credential
                for name, value in variables.items():
                    patch.setenv(f"COORDINATOR_{name}", value)
                meeting = start_member(DiscoveryToken((endpoint,), token), 1)
                assert list((await asyncio.wait_for(meeting, 30)).names_to_urls) == ["m1"]


async def test_credentials_go_only_to_the_server_that_refused(monkeypatch: pytest.MonkeyPatch):
    """The first request is anonymous, as is that to the next server. No redirect is followed."""
    monkeypatch.setenv("COORDINATOR_API_KEY", "secret")
    heads: list[bytes] = []
    async with (
        answering(http(200, COMPLETE), heads=heads) as other,
        answering(http(401, ""), http(307, "", f"Location: {other}/moved"), heads=heads) as first,
    ):
        await start_member(DiscoveryToken((first, other), TOKEN), 1)
    assert [b"secret" in head for head in heads] == [False, True, False]
    assert b"/moved" not in heads[2]


@pytest.mark.parametrize(
    ("host", "key", "reason"),
    [("db.example", "secret", "only over https"), ("localhost", "secret\nx", "a single line")],
)
async def test_credentials_reach_neither_a_plain_network_nor_the_log(
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    host: str,
    key: str,
    reason: str,
):
    """The log says why they were not sent."""
    monkeypatch.setenv("COORDINATOR_API_KEY", key)
    monkeypatch.setattr(
        discovery_client, "resolve", lambda _, port: lookups.resolve("127.0.0.1", port)
    )
    heads: list[bytes] = []
    async with answering(http(401, ""), http(200, COMPLETE), heads=heads) as server:
        await start_member(DiscoveryToken((server.replace("127.0.0.1", host),), TOKEN), 1)
    assert reason in caplog.text
    assert "secret" not in f"{heads} {caplog.text}"


@pytest.mark.medium
async def test_etcds_member_list_does_not_stop_a_tools_own_member(monkeypatch: pytest.MonkeyPatch):
    """`import-etcd` runs one, often on a host that exports etcd's variables."""
    monkeypatch.setenv("ETCD_INITIAL_CLUSTER", f"a={url(1)}")
    assert await listed_members(Config()) is None
