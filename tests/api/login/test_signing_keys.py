"""What a change of signing keys does to open connections, and how rejections are logged."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from websockets.exceptions import InvalidStatus

from coordinator.api.login.authentication import now_ms
from coordinator.api.login.caller import Caller
from coordinator.api.login.credentials.external_issuers import ExternalIssuer
from coordinator.api.login.credentials.reloader import REFRESH_MS
from coordinator.compat.etcd_v3 import authorization
from coordinator.config.issuers import IssuerSettings
from coordinator.wire.etcd_texts import TIMED_OUT
from coordinator_sdk import Client, Password
from coordinator_sdk.protocol.auth import Reauthenticate
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Put, Watch
from tests.api.credentials.keys import ec_key, private_pem
from tests.support.issuer import Issuer, issuing
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, PASSWORD, Guarded, guarded, later
from tests.support.waiting import until

pytestmark = pytest.mark.medium

GRPC_WATCH = b"\x0a\x07\x0a\x05app/a"
"""A `WatchRequest` that creates a watch of the key ``app/a``."""


class Site:
    """A member that reads its own key and an issuer's keys from files."""

    made: Guarded

    def __init__(self, folder: Path, issuer: Issuer) -> None:
        self.issuer, self.own, self.key_set = issuer, folder / "own.pem", folder / "keys.json"
        self.own.write_bytes(private_pem(ec_key()))
        self.key_set.write_bytes(issuer.key_set())

    async def reload(self) -> None:
        """Make the periodic reloads due, and wait until the streams have been checked."""
        serving = self.made.member.serving
        keys = serving.authenticator.credentials.keys
        reloaders = keys._files, keys.external.by_name["default"].reloader
        await until(lambda: not any(each.running for each in reloaders))
        for reloader in reloaders:
            reloader._refresh_at_ms = 0
        await until(lambda: all(each._refresh_at_ms for each in reloaders))
        serving.reauthorizer.tick()
        await until(lambda: not serving.reauthorizer._waiting)

    async def replace_own_key(self) -> None:
        self.own.write_bytes(private_pem(ec_key("second")))
        await self.reload()

    @asynccontextmanager
    async def socket(self, token: str) -> AsyncIterator[Socket]:
        """Watch ``app/a`` on a WebSocket."""
        async with self.made.member.web_socket(greet=False) as socket:
            await socket.call(Reauthenticate(token))
            await socket.greet()
            assert not isinstance(await socket.call(Watch(b"app/a")), Failure)
            yield socket

    @asynccontextmanager
    async def grpc_watch(self, token: str) -> AsyncIterator[Any]:
        """Watch ``app/a`` over gRPC."""
        async with grpc.aio.insecure_channel(f"127.0.0.1:{self.made.member.port}") as channel:
            call = channel.stream_stream("/etcdserverpb.Watch/Watch")(metadata=[("token", token)])
            await call.write(GRPC_WATCH)
            await call.read()
            yield call

    @asynccontextmanager
    async def watches(self, token: str, *, survive: bool) -> AsyncIterator[None]:
        """Watch on every transport during the block, and then check whether the watches live."""
        member, headers = self.made.member, [("authorization", token)]
        async with (
            self.socket(token) as socket,
            self.grpc_watch(token) as call,
            member.raw() as events,
            member.raw() as gateway,
        ):
            assert (await events.request("GET", "/v1/watch?key=app/a", b"", headers)).status == 200
            create = {"create_request": {"key": "YXBwL2E="}}
            await gateway.request("POST", "/v3/watch", create, headers)
            await gateway.reader.readuntil(b"created")
            self.made.member.serving.reauthorizer.tick()  # Earlier changes must not cause the pass.
            yield
            async with self.made.socket() as root:
                await root.call(Put(b"app/a", b"news"))
            assert isinstance(await socket.item(), Failure) != survive
            assert isinstance(await socket.call(Put(b"app/b", b"")), Failure) != survive
            assert (b"news" in await call.read()) == survive
            for raw, news in ((events, b"news"), (gateway, b"bmV3cw==")):
                received = await raw.reader.readuntil(news if survive else b"\r\n0\r\n\r\n")
                assert (news in received) == survive


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    with issuing("https://id") as issuer:
        site = Site(tmp_path, issuer)
        async with guarded(
            tmp_path / "member",
            auth_token=f"jwt,priv-key={site.own},sign-method=ES256",
            oidc_issuer=issuer.name,
            oidc_audience="coordinator",
            oidc_jwks_file=str(site.key_set),
        ) as site.made:
            await site.made.add_user("ana", KEYS)
            yield site


@pytest.mark.parametrize("change", ["another key", "another key with the same id", "no key"])
async def test_removing_an_issuers_key_ends_its_streams(site: Site, change: str) -> None:
    token = site.issuer.token("ana")
    async with site.watches(token, survive=False):
        site.issuer.key = "second"
        key_set = site.issuer.key_set()
        if change == "another key with the same id":
            key_set = key_set.replace(b'"second"', b'"first"')
        site.key_set.write_bytes(b'{"keys": []}' if change == "no key" else key_set)
        await site.reload()
    assert (await site.made.request("GET", "/v1/kv/app/a", token=token)).status == 401


async def test_removing_the_clusters_key_ends_its_streams(site: Site) -> None:
    async with site.watches(await site.made.token("ana"), survive=False):
        await site.replace_own_key()


async def test_a_stream_outlives_its_token_but_not_its_key(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An etcd client's stream survives the expiry, and the removal of somebody else's key."""
    calls, day_ms = site.made.member.serving.reauthorizer.calls, 86_400_000
    async with site.grpc_watch(await site.made.token("ana")) as call:
        later(site.made.member, day_ms)
        monkeypatch.setattr(authorization, "now_ms", lambda: now_ms() + day_ms)
        site.key_set.write_text('{"keys": []}')
        await site.reload()
        assert len(calls) == 1
        await site.replace_own_key()
        with pytest.raises(grpc.aio.AioRpcError) as ended:
            await call.read()
        assert ended.value.code() == grpc.StatusCode.UNAVAILABLE  # Clients resume after it.
        assert ended.value.details() != TIMED_OUT
        assert not calls


async def test_a_simple_token_has_no_key_to_remove(site: Site) -> None:
    """Its streams still exist while a cluster changes from simple to signed tokens."""
    keys = site.made.member.serving.authenticator.credentials.keys
    assert keys.was_removed("unknown")
    assert not keys.was_removed(Caller().kid)


async def test_only_a_repeated_empty_answer_removes_an_issuers_keys(monkeypatch) -> None:
    removed: list[str] = []
    with issuing("https://id") as server:
        settings = IssuerSettings("default", server.name, "coordinator", jwks_url=server.url)
        clock = itertools.count(0, REFRESH_MS)
        issuer = ExternalIssuer(settings, lambda: next(clock), removed.append)
        full, empty = server.key_set(), b'{"keys": []}'
        outcomes = []
        for answer in (full, empty, full, empty, empty, empty):
            monkeypatch.setattr(server, "key_set", lambda answer=answer: answer)
            issuer.reloader.tick()
            await issuer.reloader.running
            outcomes.append((len(removed), bool(issuer.reloader.failure)))
    assert outcomes == [(0, False), (0, True), (0, False), (0, True), (1, False), (1, False)]


@pytest.mark.parametrize("is_own", [False, True])
async def test_unchanged_or_unreadable_keys_end_nothing(site: Site, is_own: bool) -> None:
    token = await site.made.token("ana") if is_own else site.issuer.token("ana")
    authenticator = site.made.member.serving.authenticator
    async with site.watches(token, survive=True):
        generation = authenticator.generation
        await site.reload()
        site.own.write_text("")
        site.key_set.unlink()
        await site.reload()
        assert authenticator.generation == generation


@pytest.mark.slow
async def test_an_ordinary_rotation_ends_nothing(site: Site) -> None:
    """The issuer adds a key, its clients renew their tokens, and it removes the old key."""
    async with AsyncExitStack() as stack:
        tokens = [site.issuer.token("ana") for _ in range(100)]
        sockets = [await stack.enter_async_context(site.socket(token)) for token in tokens]
        old = json.loads(site.issuer.key_set())["keys"]
        site.issuer.key = "second"
        new = json.loads(site.issuer.key_set())["keys"]
        site.key_set.write_text(json.dumps({"keys": old + new}))
        await site.reload()
        for socket in sockets:
            await socket.call(Reauthenticate(site.issuer.token("ana")))
        async with site.watches(site.issuer.token("ana"), survive=True):
            site.key_set.write_bytes(site.issuer.key_set())
            await site.reload()
        for socket in sockets:
            assert not isinstance(await socket.item(), Failure)


async def test_a_client_with_a_password_resumes_after_a_removal(site: Site) -> None:
    async with (
        Client(site.made.member.url, auth=Password("ana", PASSWORD)) as client,
        client.kv.watch("app/a") as watch,
    ):
        change = asyncio.ensure_future(anext(watch))
        await site.replace_own_key()
        async with site.made.socket() as root:
            await root.call(Put(b"app/a", b"news"))
        assert "news" in repr(await change)


async def test_each_reason_for_a_rejection_is_logged_once(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    """No line quotes a token, and a token that only needed a reload of keys causes none."""
    site.issuer.key = "second"
    site.key_set.write_bytes(site.issuer.key_set())
    good = site.issuer.token("ana")
    assert (await site.made.request("GET", "/v1/kv/app/a", token=good)).status == 404
    faults = {"aud": "secret", "iss": "secret", "sub": 7, "exp": now_ms()}
    tokens = [site.issuer.token("ana", **{claim: faults[claim]}) for claim in faults]
    with pytest.raises(InvalidStatus):
        async with site.made.member.web_socket(additional_headers={"authorization": tokens[0]}):
            pass
    for token in tokens[1:] * 5:
        assert (await site.made.request("GET", "/v1/kv/app/a", token=token)).status == 401
    lines = [each.message for each in caplog.records if each.levelname == "WARNING"]
    for claim, line in zip(faults, [each for each in lines if "rejected" in each], strict=True):
        assert f"({claim})" in line or repr(claim) in line
        assert "secret" not in line
    assert not any(part in caplog.text for token in tokens for part in token.split("."))
