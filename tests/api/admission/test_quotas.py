"""Quotas keep one user from exhausting a member's connections and streams."""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.api.admission.quotas import Quota, Quotas, QuotaUse
from coordinator.api.login.caller import Caller
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Cancel, Watch
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member import few
from tests.support.users import KEYS, PASSWORD, Guarded, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

WATCH = Watch(b"app/a")
LEFT, RIGHT = Caller("left", "192.0.2.1:1"), Caller("right", "192.0.2.1:2")


def quotas(**limits: Any) -> Quotas:
    """Make the rooms of a member without authentication."""
    auth = SimpleNamespace(enabled=False)
    node: Any = SimpleNamespace(machine=SimpleNamespace(auth=auth))
    return Quotas(node, few(**limits))


def limit_of(answer: Any) -> str:
    """Name the limit that a request was refused for; empty if it was not."""
    return str(answer.details["limit"]) if isinstance(answer, Failure) else ""


def test_one_user_leaves_room_for_others() -> None:
    """A user's quota runs out before the total does, and the error names the flag that sets it."""
    member_quotas = quotas(streams=4, streams_per_user=3)
    one, other = (
        QuotaUse(member_quotas, member_quotas.streams, LEFT),
        QuotaUse(member_quotas, member_quotas.streams, RIGHT),
    )
    for count in (1, 2, 3):
        one.check(LEFT)
        one.hold(count)
    with pytest.raises(Exhausted, match=r"user 'left' .* 3; raise it with --max-streams-per-user"):
        one.check(LEFT)
    other.check(RIGHT)
    other.hold(1)
    with pytest.raises(
        Exhausted, match=r"limit of 4 for all clients is reached; raise it with --max-streams"
    ):
        other.check(RIGHT)
    near = Caller(origin="127.0.0.1:1")
    QuotaUse(member_quotas, member_quotas.streams, near).check(near)  # From the reserve.


@given(
    st.lists(
        st.tuples(
            st.integers(0, 3),
            st.one_of(st.integers(0, 5), st.sampled_from(["", "left", "right", "root"])),
        )
    )
)
def test_quota_counts_return_to_zero(history: list[tuple[int, int | str]]) -> None:
    """The counts stay correct as connections open, close and switch users, and end at zero."""
    member_quotas = quotas()
    quota: Quota = member_quotas.streams
    callers = [Caller(origin=f"192.0.2.{number}:1") for number in range(4)]
    held = [QuotaUse(member_quotas, quota, caller) for caller in callers]
    counts = [0] * 4
    for number, what in history:
        if isinstance(what, int):
            counts[number] = what
            held[number].hold(what)
        else:
            callers[number] = Caller(what, callers[number].origin)
            held[number].move(callers[number])
        assert quota.total == sum(counts)
        for caller in callers:
            actor = member_quotas.actor(caller)
            of_it = zip(callers, counts, strict=True)
            assert quota.count(actor) == sum(
                n for one, n in of_it if member_quotas.actor(one) == actor
            )
    for one in held:
        one.hold(0)
        one.hold(0)
    assert quota.total == 0
    assert not quota._counts


@pytest.mark.threat("resource-exhaustion-by-one-user")
async def test_the_stream_quota_is_per_user(tmp_path: Path) -> None:
    """A user at its stream quota hinders neither another user nor root."""
    async with guarded(tmp_path, limits=few(streams=3, streams_per_user=2)) as member:
        for user in ("hog", "other"):
            await member.add_user(user, KEYS)
        quota = member.member.serving.quotas.streams
        async with (
            member.socket("hog") as hog,
            member.socket("hog") as again,
            member.socket("other") as other,
            member.socket() as root,
        ):
            (first,) = await hog.send(WATCH)
            await hog.answers([first])
            (moved,) = await again.send(WATCH)
            await again.answers([moved])
            for socket in (hog, again):
                assert limit_of(await socket.call(WATCH)) == "streams_per_user"
            await other.call(WATCH)
            assert limit_of(await other.call(WATCH)) == "streams"
            assert await root.call(WATCH) is None
            assert quota.total == 4
            await hog.call(Cancel(first))
            assert quota.count(("user", "hog")) == 1
            # Another user's connection brings its streams along, and they must fit.
            assert limit_of(await again.call(Login("root", PASSWORD))) == ""
            assert quota.count(("user", "hog")) == 0
            assert quota.count(("user", "root")) == 2
            await again.call(Cancel(moved))
            assert limit_of(await hog.call(WATCH)) == ""
            await root.inner.close()
            await until(lambda: quota.total == 2)
            assert limit_of(await other.call(WATCH)) == ""
            assert limit_of(await hog.call(Login("other", PASSWORD))) == "streams_per_user"
            assert quota.count(("user", "hog")) == 1
        await until(lambda: quota.total == 0)


@pytest.mark.threat("resource-exhaustion-by-one-user")
async def test_the_connection_quota_is_per_user(tmp_path: Path) -> None:
    """A user at its connection quota hinders neither another user nor root."""
    async with guarded(tmp_path, limits=few(connections_per_user=1)) as auth_server:
        for user in ("hog", "other"):
            await auth_server.add_user(user, KEYS)
        quota = auth_server.member.serving.quotas.connections
        async with (
            auth_server.socket("hog"),
            auth_server.socket("other"),
            auth_server.socket(),
            auth_server.socket(),
        ):
            async with auth_server.member.web_socket(greet=False) as late:
                assert limit_of(await late.call(Login("hog", PASSWORD))) == "connections_per_user"
                assert quota.count(("user", "hog")) == 1
            assert quota.count(("user", "root")) == 2
        await until(lambda: quota.total == 0)
        async with auth_server.socket("hog"):
            assert quota.count(("user", "hog")) == 1


async def test_http_streams_count_toward_the_quota(tmp_path: Path) -> None:
    """A user's HTTP streams leave room for another user's, and stop counting when they end."""
    limits = few(http_streams=2, http_streams_per_user=1)
    async with (
        guarded(tmp_path, limits=limits) as auth_server,
        contextlib.AsyncExitStack() as stack,
    ):
        answers = {}
        for user in ("hog", "other", "third"):
            await auth_server.add_user(user, KEYS)
            token = await auth_server.token(user)
            for number in range(2):
                answers[user, number] = await opened(auth_server, stack, token)
        answers["root", 0] = await opened(auth_server, stack, auth_server.root)
        assert answers == {
            ("hog", 0): 200,
            ("hog", 1): 429,
            ("other", 0): 200,
            ("other", 1): 429,
            ("third", 0): 429,
            ("third", 1): 429,
            ("root", 0): 200,
        }
        await stack.aclose()
        quotas = auth_server.member.serving.quotas
        await until(lambda: quotas.http_streams.total == 0)
        assert quotas.streams.total == 0


async def opened(auth_server: Guarded, stack: contextlib.AsyncExitStack, token: str) -> int:
    """Open a stream over HTTP; gives the status."""
    raw = await stack.enter_async_context(auth_server.member.raw())
    line = f"authorization: Bearer {token}"
    raw.send(f"GET /v1/watch?key=app/a HTTP/1.1\r\nhost: localhost\r\n{line}\r\n\r\n".encode())
    return (await raw.answer("HEAD")).status


async def test_grpc_watches_count_toward_the_quota(tmp_path: Path) -> None:
    """gRPC watches count with the user's other streams; only the rejected watch ends."""
    async with guarded(tmp_path, limits=few(streams_per_user=1)) as auth_server:
        await auth_server.add_user("hog", KEYS)
        quota = auth_server.member.serving.quotas.streams
        async with connected(auth_server.member.port) as grpc:
            login = await grpc.call(
                "/etcdserverpb.Auth/Authenticate", name="hog", password=PASSWORD
            )
            stream = grpc.stream("/etcdserverpb.Watch/Watch", ("token", login.token))
            for number in (1, 2):
                stream.send(create_request={"key": b"app/a", "watch_id": number})
            assert not (await stream.receive()).canceled
            refused = await stream.receive()
            assert refused.canceled
            assert "ResourceExhausted" in refused.cancel_reason
            assert "--max-streams-per-user" in refused.cancel_reason
            assert quota.total == 1
            stream.send(cancel_request={"watch_id": 1})
            assert (await stream.receive()).canceled
            assert quota.total == 0
            stream.send(create_request={"key": b"app/a"})
            assert not (await stream.receive()).canceled
        await until(lambda: quota.total == 0)


async def test_grpc_renewals_observers_and_waiters_count_toward_the_quota(tmp_path: Path) -> None:
    """Renewals, observations and waiting locks over gRPC count; a refused lock does not wait."""
    async with guarded(tmp_path, limits=few(streams_per_user=2)) as auth_server:
        await auth_server.add_user("hog", KEYS)
        quota = auth_server.member.serving.quotas.streams
        async with connected(auth_server.member.port) as grpc:
            login = await grpc.call(
                "/etcdserverpb.Auth/Authenticate", name="hog", password=PASSWORD
            )
            token = ("token", login.token)
            held = await grpc.call("/v3lockpb.Lock/Lock", token, name=b"app/lock")
            await until(lambda: quota.total == 0)
            renewals = grpc.stream("/etcdserverpb.Lease/LeaseKeepAlive", token)
            renewals.send(ID=1)
            await renewals.receive()
            observation = grpc.stream("/v3electionpb.Election/Observe", token)
            observation.send(name=b"app/boss")
            await until(lambda: quota.total == 2)
            late = grpc.stream("/etcdserverpb.Lease/LeaseKeepAlive", token)
            for waits in (
                late.receive(),
                grpc.call("/v3lockpb.Lock/Lock", token, name=b"app/lock"),
            ):
                with pytest.raises(Refused) as caught:
                    await waits
                assert caught.value.code == 8  # RESOURCE_EXHAUSTED
            observation.reset()
            await until(lambda: quota.total == 1)
            await grpc.call("/v3lockpb.Lock/Unlock", token, key=held.key)
            again = await grpc.call("/v3lockpb.Lock/Lock", token, name=b"app/lock")
            assert again.key != held.key
        await until(lambda: quota.total == 0)
