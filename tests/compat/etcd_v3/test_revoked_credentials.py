"""Open calls end when their credential becomes invalid, on gRPC and its gateway."""

from __future__ import annotations

import asyncio
import base64
import json
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from coordinator.compat.etcd_v3 import authorization
from coordinator.net.grpc.classes import METHODS
from tests.compat.etcd_v3.client import Grpc, Refused, Stream, connected
from tests.support.users import KEYS, Guarded, guarded, later

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]

API = "/etcdserverpb."
ELECTION = "/v3electionpb.Election/"
SOON_SECONDS = 5
INVALID = "etcdserver: invalid auth token"
DENIED = "etcdserver: permission denied"
HOUR_MS = 3_600_000
ENDINGS = ("expired key", "logged out", "key revoked", "password changed", "user gone", "role gone")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def auth_server(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Guarded]:
    """A member with authentication on."""
    async with guarded(tmp_path_factory.mktemp("ended")) as made:
        yield made


async def _end(auth_server: Guarded, how: str, key: str, shown: str) -> None:
    """Take from ``ana`` what it goes by."""
    ask = auth_server.request
    if how == "expired key":
        later(auth_server.member, 2 * HOUR_MS)
        return
    answer = {
        "logged out": lambda: ask("POST", "/v1/auth/logout", token=shown),
        "key revoked": lambda: ask("DELETE", f"/v1/api-keys/{key}"),
        "password changed": lambda: ask("PUT", "/v1/users/ana/password", {"password": "other"}),
        "user gone": lambda: ask("DELETE", "/v1/users/ana"),
        "role gone": lambda: ask("DELETE", "/v1/users/ana/roles/ana"),
    }[how]()
    assert (await answer).status in (200, 204)


async def _prepare(auth_server: Guarded, how: str) -> tuple[str, str]:
    """Make ``ana``; give its API key's id, and what it shows."""
    await auth_server.add_user("ana", KEYS)
    if how.endswith(("key", "revoked")):
        until_ms = int(time.time() * 1000) + HOUR_MS if how == "expired key" else 0
        wanted = {"user": "ana", "expires_ms": until_ms}
        api_key = (await auth_server.request("POST", "/v1/api-keys", wanted)).json
        return api_key["key"], api_key["secret"]
    return "", await auth_server.token("ana")


async def _clear(auth_server: Guarded, how: str, clock: Any) -> None:
    auth_server.member.serving.authenticator.credentials._clock_ms = clock
    if how != "user gone":
        await auth_server.request("DELETE", "/v1/users/ana")
    await auth_server.request("DELETE", "/v1/roles/ana")
    # A call without a lease was given one, which keeps the user's name from being used again.
    async with connected(auth_server.member.port) as grpc:
        root = ("token", auth_server.root)
        for lease in (await grpc.call(f"{API}Lease/LeaseLeases", root)).leases:
            await auth_server.request("DELETE", f"/v1/leases/{lease.ID:016x}")


async def _end_of(stream: Stream) -> str:
    """Give the end of a stream, or that of its watch where only its right is gone."""
    try:
        while True:
            reason = getattr(await stream.receive(), "cancel_reason", "")
            if reason.endswith(DENIED):
                return str(reason)
            assert not reason or reason.endswith(INVALID)
    except Refused as refused:
        return str(refused)


async def _refused(grpc: Grpc, stream: int, path: str) -> str:
    with pytest.raises(Refused) as found:
        await grpc.answer(stream, path)
    return str(found.value)


async def _open_all(grpc: Grpc, auth_server: Guarded, shown: str, name: str) -> dict[str, Any]:
    """Open one of each kind of stream and waiting call; each is known to go on."""
    root, token = ("token", auth_server.root), ("token", shown)
    locked, elected = f"app/l{name}".encode(), f"app/e{name}".encode()
    lease = await grpc.call(f"{API}Lease/LeaseGrant", root, TTL=600)
    await grpc.call("/v3lockpb.Lock/Lock", root, name=locked, lease=lease.ID)
    await grpc.call(f"{ELECTION}Campaign", root, name=elected, lease=lease.ID)
    watch = grpc.stream(f"{API}Watch/Watch", token)
    watch.send(create_request={"key": b"app/a"})
    assert (await watch.receive()).created
    renewals = grpc.stream(f"{API}Lease/LeaseKeepAlive", token)
    renewals.send(ID=lease.ID)
    assert (await renewals.receive()).TTL
    observing = grpc.stream(f"{ELECTION}Observe", token)
    observing.send(name=elected)
    assert (await observing.receive()).kv.key
    ends = {"watch": _end_of(watch), "renewals": _end_of(renewals), "observing": _end_of(observing)}
    for kind, path, prefix in (
        ("lock", "/v3lockpb.Lock/Lock", locked),
        ("campaign", f"{ELECTION}Campaign", elected),
    ):
        queued = grpc.stream(f"{API}Watch/Watch", root)
        queued.send(create_request={"key": prefix + b"/", "range_end": prefix + b"0"})
        assert (await queued.receive()).created
        stream = grpc.open(path, token)
        grpc.write(stream, METHODS[path].request(name=prefix), last=True)
        assert (await queued.receive()).events
        queued.reset()
        ends[kind] = _refused(grpc, stream, path)
    # A queued call reads the queue before it waits, and that read would be refused with another
    # message. Linearizable reads finish in order, so it is done once this one is.
    await grpc.call(f"{API}KV/Range", root, key=elected)
    return ends


@pytest.mark.parametrize("how", ENDINGS)
async def test_open_streams_end_with_their_credential(
    auth_server: Guarded, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invalidating a credential in any way ends every call opened with it, with etcd's message."""
    monkeypatch.setattr(authorization, "EXPIRY_TIMER_MAX_SECONDS", 0.05)
    clock = auth_server.member.serving.authenticator.credentials._clock_ms
    key, shown = await _prepare(auth_server, how)
    async with connected(auth_server.member.port) as grpc:
        ends = await _open_all(grpc, auth_server, shown, how[:4])
        await _end(auth_server, how, key, shown)
        async with asyncio.timeout(SOON_SECONDS):
            reasons = dict(zip(ends, await asyncio.gather(*ends.values()), strict=True))
    await _clear(auth_server, how, clock)
    text, code = (DENIED, 7) if how == "role gone" else (INVALID, 16)
    reason = f"rpc error: code = PermissionDenied desc = {DENIED}"
    assert reasons == {
        "watch": reason if how == "role gone" else f"{code}: {text}",
        "renewals": f"{code}: {text}",
        "observing": f"2: {text}",
        "lock": f"2: {text}",
        "campaign": f"2: {text}",
    }


@pytest.mark.parametrize("how", ["expired key", "user gone"])
async def test_gateway_streams_end_with_their_credential(
    auth_server: Guarded, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A stream of the gateway ends its watch with the reason, and its body with an error."""
    monkeypatch.setattr(authorization, "EXPIRY_TIMER_MAX_SECONDS", 0.05)
    clock = auth_server.member.serving.authenticator.credentials._clock_ms
    key, shown = await _prepare(auth_server, how)
    body = json.dumps({"create_request": {"key": base64.b64encode(b"app/a").decode()}})
    async with auth_server.member.raw() as raw:
        raw.send(
            f"POST /v3/watch HTTP/1.1\r\nhost: 127.0.0.1\r\nauthorization: {shown}\r\n"
            f"content-length: {len(body)}\r\n\r\n{body}".encode()
        )
        await raw.reader.readuntil(b'"created":true')
        await _end(auth_server, how, key, shown)
        async with asyncio.timeout(SOON_SECONDS):
            last = await raw.reader.readuntil(b"\r\n0\r\n")
    await _clear(auth_server, how, clock)
    assert f'"cancel_reason":"rpc error: code = Unauthenticated desc = {INVALID}"'.encode() in last
    assert b'{"error":{"grpc_code":16,"http_code":401,"message":"' + INVALID.encode() in last


@pytest.mark.parametrize("how", ["user gone", "password changed"])
async def test_open_calls_outlive_their_login_token(
    auth_server: Guarded, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As with etcd, an open call outlives its token but starts nothing new; it ends with its
    user."""
    clock = auth_server.member.serving.authenticator.credentials._clock_ms
    _, shown = await _prepare(auth_server, "a login")
    # What root shows must not expire with it.
    key = (await auth_server.request("POST", "/v1/api-keys", {"user": "root"})).json
    monkeypatch.setattr(auth_server, "root", key["secret"])
    async with connected(auth_server.member.port) as grpc:
        token = ("token", shown)
        watch = grpc.stream(f"{API}Watch/Watch", token)
        watch.send(create_request={"key": b"app/a"})
        assert (await watch.receive()).created
        lease = await grpc.call(f"{API}Lease/LeaseGrant", token, TTL=600)
        renewals = grpc.stream(f"{API}Lease/LeaseKeepAlive", token)
        renewals.send(ID=lease.ID)
        assert (await renewals.receive()).TTL
        later(auth_server.member, 2 * HOUR_MS)
        monkeypatch.setattr(authorization, "now_ms", lambda: clock() + 2 * HOUR_MS)
        watch.send(create_request={"key": b"app/b"})
        refused = await watch.receive()
        assert (refused.watch_id, refused.canceled) == (-1, True)
        assert INVALID in refused.cancel_reason
        renewals.send(ID=lease.ID)
        assert (await renewals.receive()).TTL
        # Any change of users has all that is open judged again.
        await grpc.call(f"{API}Auth/RoleAdd", ("token", auth_server.root), name=f"other {how}")
        await grpc.call(f"{API}KV/Put", ("token", auth_server.root), key=b"app/a", value=b"seen")
        assert (await watch.receive()).events[0].kv.value == b"seen"
        renewals.send(ID=lease.ID)
        assert (await renewals.receive()).TTL
        await _end(auth_server, how, "", shown)
        async with asyncio.timeout(SOON_SECONDS):
            ends = await _end_of(watch), await _end_of(renewals)
        assert all(one.endswith((INVALID, DENIED)) for one in ends)
    await _clear(auth_server, how, clock)


@pytest.mark.slow
async def test_streams_end_within_five_seconds_of_expiry(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """In real time, a watch opened with a four-second key ends within five seconds of expiry."""
    async with (
        guarded(tmp_path_factory.mktemp("five")) as made,
        connected(made.member.port) as grpc,
    ):
        until_ms = int(time.time() * 1000) + 4000
        wanted = {"user": "root", "expires_ms": until_ms}
        key = (await made.request("POST", "/v1/api-keys", wanted)).json
        watch = grpc.stream(f"{API}Watch/Watch", ("token", key["secret"]))
        watch.send(create_request={"key": b"k"})
        assert (await watch.receive()).created
        ended = await _end_of(watch)
        assert until_ms <= time.time() * 1000
        assert ended == f"16: {INVALID}"
