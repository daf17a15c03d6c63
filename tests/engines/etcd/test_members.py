"""How a replica finds a responsive etcd member, and how it maps etcd's errors."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest

from coordinator.config import Config
from coordinator.engines.etcd.client import lenient_timeout
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.shared.core.ports import LogError, LogFull, LogRefused, LogUnreachable
from coordinator.wire.etcd_texts import COMPACTED, NO_SPACE
from coordinator_sdk.protocol.auth import (
    AUTH_FAILED,
    INVALID_TOKEN,
    OLD_REVISION,
    PERMISSION_DENIED,
    USER_EMPTY,
    USER_NOT_FOUND,
)
from coordinator_sdk.testing import free_port
from tests.engines.etcd.logs import log_on
from tests.engines.etcd.scripted import scripted
from tests.engines.shared_core.batches import insist, read
from tests.support.member import Running, running
from tests.support.tcp_proxy import Proxy

Status = grpc.StatusCode


@pytest.fixture
async def member(tmp_path: object) -> AsyncIterator[Running]:
    """Run what speaks etcd's API."""
    async with running(tmp_path) as made:  # type: ignore[arg-type]
        yield made


@contextlib.asynccontextmanager
async def listening(greeting: bytes = b"") -> AsyncIterator[str]:
    """Listen, say something, and never answer."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(greeting)
        with contextlib.suppress(ConnectionError):
            await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.medium
async def test_unusable_members_are_skipped(member: Running) -> None:
    """Members that are down, silent or not etcd are skipped, whichever is tried first."""
    good = f"http://127.0.0.1:{member.port}"
    async with listening() as silent, listening(b"HTTP/1.1 400 Bad Request\r\n\r\n") as web:
        for _ in range(4):  # It begins at any of them.
            gone = f"http://127.0.0.1:{free_port()}"
            async with log_on(gone, silent, good, web, timeout_s=0.5) as log:
                assert await insist(log.open)


async def test_the_error_lists_every_unusable_member() -> None:
    """If no member is usable, the error names each with its reason, and may be temporary."""
    gone = f"http://127.0.0.1:{free_port()}"
    async with listening(b"HTTP/1.1 400 Bad Request\r\n\r\n") as web:
        async with log_on(gone, web) as log:
            with pytest.raises(LogUnreachable) as error:
                await log.open()
    assert f"{gone}: " in str(error.value)
    assert f"{web}: the server does not speak HTTP/2" in str(error.value)


@pytest.mark.medium
async def test_a_wrong_url_scheme_is_pointed_out(member: Running) -> None:
    """With https for a member without TLS, or the reverse, the error questions the scheme."""
    async with log_on(f"https://127.0.0.1:{member.port}") as log:
        with pytest.raises(LogRefused, match="should its URL be http[?]"):
            await log.open()


@pytest.mark.medium
async def test_a_silent_member_is_abandoned_for_another(member: Running) -> None:
    """An unanswered call is in doubt; the next goes to another member, where the same batch counts
    once."""
    proxies = [Proxy(f"http://127.0.0.1:{member.port}") for _ in "ab"]
    for proxy in proxies:
        await proxy.start()
    async with log_on(*(proxy.url for proxy in proxies), timeout_s=1.0) as log:
        await insist(log.open)
        assert (await insist(log.append, "a", 0, b"1")).position == 1
        for proxy in proxies:
            proxy.freeze()
        with pytest.raises(LogUnreachable, match="no answer within 1 s"):
            await log.append("b", 1, b"2")
        # What was on its way arrives late, and beside it comes the second try.
        for proxy in proxies:
            proxy.thaw()
        assert (await insist(log.append, "b", 1, b"2")).position == 2
        assert [batch.name for batch in await insist(read, log, 0, 9)] == ["a", "b"]
        assert all(proxy.accepted for proxy in proxies)
    for proxy in proxies:
        await proxy.close()


@pytest.mark.medium
async def test_a_slow_etcd_gets_longer_timeouts() -> None:
    """An etcd that is always slower than expected gets more time, and its calls succeed."""
    async with scripted() as etcd, log_on(etcd.url, timeout_s=0.2) as log:
        etcd.delay_s = 0.3
        assert await insist(log.end) == 0


@pytest.mark.medium
async def test_a_broken_connection_ends_following(member: Running) -> None:
    """A broken connection ends following, which resumes from the last position without a gap."""
    proxy = Proxy(f"http://127.0.0.1:{member.port}")
    await proxy.start()
    async with log_on(proxy.url) as log:
        await log.open()
        await log.append("a", 0, b"1")
        following = aiter(log.follow(0))
        assert [batch.name for batch in await anext(following)] == ["a"]
        waiting = asyncio.ensure_future(anext(following))
        await log.end()
        proxy.cut()
        with pytest.raises(LogUnreachable):
            await waiting
        await log.append("b", 1, b"2")
        assert [batch.name for batch in await anext(aiter(log.follow(1)))] == ["b"]
    await proxy.close()


@pytest.mark.parametrize(
    ("code", "text", "kind"),
    [
        (Status.UNAVAILABLE, "etcdserver: no leader", LogUnreachable),
        (Status.UNAVAILABLE, "etcdserver: request timed out", LogUnreachable),
        (Status.RESOURCE_EXHAUSTED, "etcdserver: too many requests", LogUnreachable),
        (Status.RESOURCE_EXHAUSTED, NO_SPACE, LogFull),
        (Status.INVALID_ARGUMENT, "etcdserver: request is too large", LogRefused),
        (Status.INVALID_ARGUMENT, USER_EMPTY, LogRefused),
        (Status.PERMISSION_DENIED, PERMISSION_DENIED, LogRefused),
        (Status.DATA_LOSS, "etcdserver: corrupt cluster", LogRefused),
    ],
)
async def test_errors_keep_their_meaning(
    code: grpc.StatusCode, text: str, kind: type[LogError]
) -> None:
    """Each etcd error is mapped to the error that callers know, with etcd's own message, and the
    next call is served."""
    async with scripted() as etcd, log_on(etcd.url) as log:
        assert await log.end() == 0
        etcd.failures["KV/Range"] = [(code, text)]
        with pytest.raises(LogError, match=text.removeprefix("etcdserver: ")) as error:
            await log.end()
        assert type(error.value) is kind
        assert await log.end() == 0


async def test_faulty_releases_are_refused() -> None:
    """A release that loses writes is refused with the reason, unless that is overridden."""
    async with scripted("3.5.1") as etcd:
        async with log_on(etcd.url) as log:
            with pytest.raises(LogRefused, match=r"etcd 3\.5\.1: .*; fixed in 3\.5\.3"):
                await log.open()
        insisting = EtcdLog(
            Config(etcd_endpoints=(etcd.url,), etcd_prefix="/log/", etcd_allow_faulty=True)
        )
        assert await insisting.end() == 0
        await insisting.close()


async def test_release_faults_are_warned_of_once(caplog: pytest.LogCaptureFixture) -> None:
    """Operators are warned once about the faults of their etcd release."""
    async with scripted("3.6.8") as etcd, log_on(etcd.url) as log:
        await log.end()
        etcd.failures["KV/Range"] = [(Status.UNAVAILABLE, "etcdserver: no leader")]
        with pytest.raises(LogUnreachable):
            await log.end()
        await log.end()
    assert etcd.calls.count("Maintenance/Status") == 2
    (warning,) = caplog.messages
    assert warning.startswith("etcd 3.6.8: a member that was paused")


async def test_a_large_uncompacted_etcd_is_warned_of(caplog: pytest.LogCaptureFixture) -> None:
    """Operators are warned of a large etcd that was never compacted, and of no other."""
    async with scripted() as etcd, log_on(etcd.url) as log:
        await log.check_size()
        etcd.size = 3 << 30
        etcd.failures["KV/Range"] = [(Status.OUT_OF_RANGE, COMPACTED)]
        with pytest.raises(LogError, match="compacted"):
            await log.check_size()
        assert caplog.messages == []
        await log.check_size()
    (warning,) = caplog.messages
    assert warning.startswith("etcd has 3072 MiB")


@pytest.mark.parametrize(
    ("size", "quota", "warning"),
    [
        (700 << 20, 1 << 30, ""),
        (800 << 20, 1 << 30, "its quota of 1024 MiB"),
        (1600 << 20, 0, "its default quota of 2048 MiB"),
        (1600 << 20, 8 << 30, ""),
    ],
)
async def test_an_etcd_close_to_its_quota_is_warned_of(
    size: int, quota: int, warning: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Operators are warned before the quota is reached, even if etcd is being compacted."""
    async with scripted() as etcd, log_on(etcd.url) as log:
        etcd.size, etcd.quota = size, quota
        etcd.failures["KV/Range"] = [(Status.OUT_OF_RANGE, COMPACTED)] * 2
        for _ in range(2):
            with contextlib.suppress(LogError):
                await log.check_size()
    assert [warning in message for message in caplog.messages] == [True] * bool(warning)


@pytest.mark.parametrize("code", [Status.UNAVAILABLE, Status.FAILED_PRECONDITION])
@pytest.mark.parametrize("text", ["rpc not supported for learner", "not capable"])
async def test_a_member_that_cannot_serve_yet_is_left(code: grpc.StatusCode, text: str) -> None:
    """Whichever code a release refuses with, logins and calls are retried at another member."""
    async with scripted() as first, scripted() as second:
        async with log_on(first.url, second.url, etcd_user="ada", etcd_password="x") as log:
            for etcd in (first, second):
                etcd.failures["Auth/Authenticate"] = [(code, f"etcdserver: {text}")]
            with pytest.raises(LogUnreachable, match=text):
                await log.end()
            await log.end()
            used, other = (first, second) if "KV/Range" in first.calls else (second, first)
            used.failures["KV/Range"] = [(code, f"etcdserver: {text}")]
            with pytest.raises(LogUnreachable, match=text):
                await log.end()
            await log.end()
            assert "KV/Range" in other.calls


async def test_a_learner_is_used_once_it_is_promoted() -> None:
    """A learner gets no calls, and is no reason to stop even if it is the only endpoint."""
    async with scripted() as etcd, log_on(etcd.url) as log:
        etcd.is_learner = True
        with pytest.raises(LogUnreachable, match="learner"):
            await log.end()
        etcd.is_learner = False
        assert await log.end() == 0


async def test_a_changed_password_is_awaited(tmp_path: Path) -> None:
    """A password that has worked is retried when refused, also while its file is being replaced."""
    file = tmp_path / "password"
    file.write_text("old")
    async with scripted() as etcd:
        async with log_on(
            etcd.url, etcd_user="ada", etcd_password="old", etcd_password_file=str(file)
        ) as log:
            await log.end()
            file.unlink()
            etcd.failures["KV/Range"] = [(Status.UNAUTHENTICATED, INVALID_TOKEN)] * 2
            etcd.failures["Auth/Authenticate"] = [(Status.INVALID_ARGUMENT, AUTH_FAILED)]
            with pytest.raises(LogUnreachable, match="COORDINATOR_ETCD_PASSWORD_FILE"):
                await log.end()
            file.write_text("new")
            assert await log.end() == 0


@pytest.mark.parametrize(
    "failures",
    [
        [(Status.PERMISSION_DENIED, PERMISSION_DENIED)],
        [(Status.FAILED_PRECONDITION, USER_NOT_FOUND)],
        [(Status.UNAUTHENTICATED, INVALID_TOKEN)] * 2,
        [(Status.INVALID_ARGUMENT, OLD_REVISION)] * 2,
    ],
)
async def test_a_recreated_user_is_awaited(failures: list[tuple[grpc.StatusCode, str]]) -> None:
    """A running replica retries while its user changes, also if a new token is outdated at once."""
    async with scripted() as etcd, log_on(etcd.url, etcd_user="ada", etcd_password="x") as log:
        etcd.failures["KV/Txn"] = [(Status.RESOURCE_EXHAUSTED, NO_SPACE)] * 2
        with pytest.raises(LogFull):
            await log.append("a", 0, b"")
        etcd.failures["KV/Range"] = list(failures)
        with pytest.raises(LogUnreachable):
            await log.end()
        assert await log.end() == 0


async def test_a_token_is_renewed() -> None:
    """When etcd no longer knows the token, the user logs in again transparently."""
    async with scripted() as etcd, log_on(etcd.url, etcd_user="ada", etcd_password="x") as log:
        await log.end()
        etcd.failures["KV/Range"] = [(Status.UNAUTHENTICATED, INVALID_TOKEN)] * 2
        assert [*await asyncio.gather(log.end(), log.end())] == [0, 0]
        assert etcd.tokens[-1] == "token-2"
        # An old token would have the login refused.
        logins = [
            token for call, token in zip(etcd.calls, etcd.tokens, strict=True) if "Auth" in call
        ]
        assert logins == ["", ""]


async def test_a_blocked_event_loop_causes_no_timeout() -> None:
    """An answer that arrived while this process was busy, for however long, counts as in time."""
    ours, theirs = socket.socketpair()
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    with ours, theirs:
        loop.add_reader(ours, arrived.set)
        async with lenient_timeout(0.01):
            theirs.send(b"x")
            time.sleep(0.05)  # noqa: ASYNC251 - this is what it is about
            await arrived.wait()
        loop.remove_reader(ours)


async def test_a_wrong_password_is_reported() -> None:
    """A wrong password is reported, and an etcd without users needs none."""
    async with scripted() as etcd, log_on(etcd.url, etcd_user="ada", etcd_password="x") as log:
        wrong = "etcdserver: authentication failed, invalid user ID or password"
        etcd.failures["Auth/Authenticate"] = [
            (Status.INVALID_ARGUMENT, wrong),
            (Status.FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
        ]
        with pytest.raises(LogRefused, match="invalid user ID or password"):
            await log.end()
        assert await log.end() == 0
        assert etcd.tokens[-1] == ""
