"""Tokens in use: the effects of expiry, revocation and issuance by another member."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from coordinator.api import connection as connection_module
from coordinator.api.connection import Connection
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Login, LoginResult, Reauthenticate
from coordinator_sdk.protocol.frames import Failure, Stream
from coordinator_sdk.protocol.kv import Put, Watch
from tests.support.cluster import together
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, PASSWORD, Guarded, guarded, later

pytestmark = pytest.mark.medium

HOUR_MS = 3_602_000


@contextlib.asynccontextmanager
async def watching(folder: Path) -> AsyncIterator[tuple[Guarded, Socket, Connection, int]]:
    """Have a user watch keys; gives her connection, at both ends, and the id of the watch."""
    async with guarded(folder) as auth_server:
        await auth_server.add_user("ana", KEYS)
        async with auth_server.socket("ana") as socket:
            (watch,) = await socket.send(Watch(b"app/"))
            await socket.answers([watch])
            (connection,) = auth_server.member.serving.websockets
            yield auth_server, socket, connection, watch


async def test_token_expiry_denies_requests_and_ends_streams(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that does not reauthenticate in time is denied, and its streams end soon after."""
    monkeypatch.setattr(connection_module, "EXPIRY_GRACE_SECONDS", 0.0)
    async with watching(tmp_path_factory.mktemp("time")) as (
        auth_server,
        socket,
        connection,
        watch,
    ):
        assert connection._expiry is not None
        left_s = connection._expiry.when() - time.monotonic()
        assert 3000 < left_s <= 3602
        later(auth_server.member, HOUR_MS)
        connection.expire_token()
        assert connection.caller.actor == ""
        ended = await socket.item()
        assert isinstance(ended, Failure)
        assert (ended.id, ended.code) == (watch, "unauthenticated")
        refused = await socket.call(Put(b"app/a", b"1"))
        assert isinstance(refused, Failure)
        assert refused.code == "unauthenticated"
        login = await socket.call(Login("ana", PASSWORD), LoginResult)
        assert login.user == "ana"
        assert await socket.call(Put(b"app/a", b"1")) is None


async def test_reauthenticating_in_time_keeps_all_streams(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that presents another token before its streams are ended loses none of them."""
    monkeypatch.setattr(
        connection_module, "EXPIRY_GRACE_SECONDS", 60.0
    )  # A login may take long here.
    async with watching(tmp_path_factory.mktemp("grace")) as (
        auth_server,
        socket,
        connection,
        watch,
    ):
        later(auth_server.member, HOUR_MS)
        connection.expire_token()
        assert connection.caller.actor == ""
        list(connection.reauthorize())  # As when users change in that moment.
        assert watch in connection.streams
        token = await auth_server.token("ana")
        assert (await socket.call(Reauthenticate(token), auth.Identity)).user == "ana"
        await socket.send(Put(b"app/", b"1"))
        while not isinstance(await socket.item(), Stream):
            pass


async def test_expired_streams_end_though_auth_was_briefly_off(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Streams of an expired token end even if authentication was off while they waited."""
    monkeypatch.setattr(connection_module, "EXPIRY_GRACE_SECONDS", 60.0)
    async with watching(tmp_path_factory.mktemp("off")) as (auth_server, _, connection, watch):
        later(auth_server.member, HOUR_MS)
        connection.expire_token()
        users = auth_server.member.node.machine.auth
        users.enabled = False
        list(connection.reauthorize())
        assert watch in connection.streams
        users.enabled = True
        list(connection.reauthorize())
        assert watch not in connection.streams


async def test_require_auth_ends_expired_streams_when_auth_is_off(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With --require-auth, disabling authentication also ends the streams of a connection that
    awaits a new token."""
    monkeypatch.setattr(connection_module, "EXPIRY_GRACE_SECONDS", 60.0)
    async with watching(tmp_path_factory.mktemp("required")) as (auth_server, _, connection, _):
        later(auth_server.member, HOUR_MS)
        connection.expire_token()
        auth_server.member.serving.authenticator._is_required = True
        auth_server.member.node.machine.auth.enabled = False
        list(connection.reauthorize())
        assert not connection.streams


async def test_an_http_stream_ends_when_its_token_expires(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An HTTP stream ends with its token, because it has no way to present another one."""
    monkeypatch.setattr(connection_module, "EXPIRY_GRACE_SECONDS", 0.0)
    async with guarded(tmp_path_factory.mktemp("stream")) as auth_server:
        async with auth_server.member.raw() as raw:
            raw.send(
                b"GET /v1/watch?key=k HTTP/1.1\r\nhost: localhost\r\n"
                b"accept: application/x-ndjson\r\nauthorization: "
                + auth_server.root.encode()
                + b"\r\n\r\n"
            )
            await raw.answer("HEAD")
            (stream,) = auth_server.member.serving.connections()
            later(auth_server.member, HOUR_MS)
            stream.expire_token()
            text = b""
            while not text.startswith(b"{"):  # Signs of life may come before.
                text = await raw.reader.readline()
            line = msgspec.json.decode(text)
            assert (line["type"], line["error"]["code"]) == ("error", "unauthenticated")


@pytest.mark.slow
async def test_streams_end_within_five_seconds_of_expiry(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """In real time, the streams of a short-lived token end within five seconds of its expiry."""
    async with guarded(tmp_path_factory.mktemp("five"), auth_token="jwt,ttl=5s") as auth_server:
        async with auth_server.member.web_socket(greet=False) as socket:
            login = await socket.call(Login("root", PASSWORD), LoginResult)
            await socket.greet()
            (watch,) = await socket.send(Watch(b"k"))
            await socket.answers([watch])
            ended = await socket.item()
            assert isinstance(ended, Failure)
            assert ended.id == watch
            assert login.expires_ms <= time.time() * 1000


async def test_revocation_ends_streams(tmp_path_factory: pytest.TempPathFactory) -> None:
    """A revoked API key, a deleted user and a changed password end the streams at once."""
    async with guarded(tmp_path_factory.mktemp("revoked")) as auth_server:
        await auth_server.add_user("robot", KEYS)
        api_key = (await auth_server.request("POST", "/v1/api-keys", {"user": "robot"})).json
        other = (await auth_server.request("POST", "/v1/api-keys", {"user": "robot"})).json
        for credential, method, target, body in (
            (api_key["secret"], "DELETE", f"/v1/api-keys/{api_key['key']}", b""),
            ("", "PUT", "/v1/users/robot/password", {"password": PASSWORD + "!"}),
            (other["secret"], "DELETE", "/v1/users/robot", b""),
        ):
            shown = credential or await auth_server.token("robot")
            async with auth_server.member.web_socket(greet=False) as socket:
                assert (await socket.call(Reauthenticate(shown), auth.Identity)).user == "robot"
                await socket.greet()
                (watch,) = await socket.send(Watch(b"app/"))
                await socket.answers([watch])
                assert (await auth_server.request(method, target, body)).status == 200
                ended = await socket.item()
                assert isinstance(ended, Failure)
                assert ended.id == watch


async def test_every_member_accepts_credentials_of_the_others(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """Each of three members immediately accepts the tokens and API keys that any of them issued."""
    async with together(tmp_path_factory.mktemp("three")) as cluster:
        members = list(cluster.members.values())
        first = cluster.members[cluster.follower()]
        initialized = await first.request("POST", "/v1/auth/init", {"password": PASSWORD})
        assert initialized.status == 200, initialized.body
        for issuer in members:
            body = {"user": "root", "password": PASSWORD}
            answer = await issuer.request("POST", "/v1/auth/login", body)
            assert answer.status == 200, answer.body
            bearer = [("authorization", f"Bearer {answer.json['token']}")]
            key = await issuer.request("POST", "/v1/api-keys", {"user": "root"}, bearer)
            robot = [("authorization", f"Bearer {key.json['secret']}")]
            for member in members:
                for shown in (bearer, robot):
                    who = await member.request("GET", "/v1/auth/whoami", b"", shown)
                    assert (who.status, who.json.get("user")) == (200, "root")
                    assert (await member.request("GET", "/v1/users", b"", shown)).status == 200
