"""Connection caps always leave room for the local machine and for root."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.api.admission import connection_slots as slots_module
from coordinator.api.admission.connection_slots import ConnectionSlot, ConnectionSlots
from coordinator.api.admission.quotas import Quotas
from coordinator.api.login.caller import Caller
from coordinator.state.permissions.store import AuthStore
from coordinator_sdk.errors import CoordinatorError, Exhausted
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Range
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member import few, running
from tests.support.users import KEYS, PASSWORD, guarded
from tests.support.waiting import until

ROOT = Caller("root", "192.0.2.9:1")
USER = Caller("hog", "192.0.2.9:1")


class Line:
    """A connection that notes its end."""

    is_aborted = False

    def abort(self) -> None:
        """Note it."""
        self.is_aborted = True


class OneRoot(Quotas):
    """Knows root without a member."""

    def is_privileged(self, caller: Caller) -> bool:
        """Tell whether it is root."""
        return caller.actor == "root"


def connection_slots(*, enabled: bool = True, **limits: Any) -> ConnectionSlots:
    """Make the census of a member."""
    auth = AuthStore()
    auth.enabled = enabled
    node: Any = SimpleNamespace(machine=SimpleNamespace(auth=auth))
    slots = few(**limits)
    return ConnectionSlots(slots, OneRoot(node, slots))


def admit(made: ConnectionSlots, address: str = "192.0.2.1") -> ConnectionSlot:
    """Let a connection in that gets in."""
    slot = made.admit(address, Line())
    assert slot is not None
    return slot


@pytest.mark.threat("resource-exhaustion-without-a-login")
def test_connections_are_capped_by_address() -> None:
    """A remote machine gets only its share; the local machine has a reserve."""
    slots = connection_slots(
        enabled=False, connections=4, connections_reserve=1, connections_per_address=2
    )

    def admitted(address: str) -> bool:
        return slots.admit(address, Line()) is not None

    first = admit(slots)
    assert [admitted("192.0.2.1") for _ in range(2)] == [True, False]
    assert admitted("192.0.2.2")
    near = admit(slots, "127.0.0.1")
    assert [admitted("127.0.0.1") for _ in range(2)] == [True, False]
    assert not admitted("192.0.2.3")
    for slot in (first, near):
        slot.leave()
        slot.leave()
    assert admitted("192.0.2.1")
    assert (slots.connections, slots.refused) == (4, 3)


def test_an_ipv6_64_prefix_counts_as_one_address() -> None:
    """An IPv6 /64 counts as one address, because one host may hold all of it."""
    slots = connection_slots(enabled=False, connections=9, connections_per_address=2)
    found = [slots.admit(f"2001:db8::{number}", Line()) for number in range(4)]
    assert [one is not None for one in found] == [True, True, False, False]
    other = slots.admit("2001:db8:0:1::1", Line())
    assert other is not None
    assert slots.quotas.connections.count(("address", "2001:db8::/64")) == 2
    for one in found[:2]:
        assert one is not None
        one.leave()
    assert slots.admit("2001:db8::9", Line()) is not None


def test_root_gets_in_beyond_the_cap() -> None:
    """Beyond the cap, a connection that authenticates as root stays; no other is served."""
    slots = connection_slots(connections=1, connections_reserve=0, connections_for_root=2)
    admit(slots).take(USER)
    late = admit(slots)
    late.check_move(Caller())  # To log in.
    for caller in (USER, Caller()):
        with pytest.raises(Exhausted, match="reserved for root; raise it with --max-connections"):
            late.check_reserved(caller)
    with pytest.raises(Exhausted, match="reserved for root"):
        late.take(USER)
    late.take(ROOT)
    late.check_reserved(ROOT)
    admit(slots).take(ROOT)
    assert slots.admit("192.0.2.1", Line()) is None
    assert (slots.connections, slots.refused) == (3, 1)


def test_unauthenticated_connections_in_roots_slots_are_evicted() -> None:
    """Silent connections can't keep root out: the oldest is evicted, from the newcomer's own
    address first."""
    slots = connection_slots(connections=0, connections_reserve=0, connections_for_root=3)
    first, second, other = admit(slots), admit(slots), admit(slots, "192.0.2.2")
    admit(slots, "192.0.2.2")
    assert [one.transport.is_aborted for one in (first, second, other)] == [False, False, True]
    admit(slots, "192.0.2.3").take(ROOT)
    assert [one.transport.is_aborted for one in (first, second)] == [True, False]
    first.leave()
    assert (slots.connections, slots.refused) == (3, 2)


@pytest.mark.medium
@given(
    st.lists(st.tuples(st.integers(0, 2), st.integers(0, 9), st.sampled_from("alr")), max_size=60)
)
def test_connection_counts_return_to_zero(history: list[tuple[int, int, str]]) -> None:
    """In any order of connects, logins and disconnects, the caps hold and the counts end at
    zero."""
    slots = connection_slots(
        connections=4, connections_reserve=1, connections_for_root=2, connections_per_address=3
    )
    hosts = ("127.0.0.1", "192.0.2.1", "192.0.2.2")
    places: list[ConnectionSlot] = []
    for host, number, what in history:
        if what == "a":
            slot = slots.admit(hosts[host], Line())
            if slot is not None:
                places.append(slot)
        elif places:
            slot = places[number % len(places)]
            if what == "l":
                slot.leave()
            elif not slot.transport.is_aborted:
                slot.take(ROOT)
        assert slots.connections <= 7
        assert sum(map(len, slots._by_address.values())) == slots.connections
        assert slots.quotas.connections.total == slots.connections
    for slot in places:
        slot.leave()
    assert slots.connections == slots.quotas.connections.total == 0
    assert not slots._by_address
    assert not slots.awaiting_root


# ---------------------------------------------------------------- as clients see it


@pytest.fixture
def from_afar(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let this machine count as any other."""
    monkeypatch.setattr(slots_module, "is_this_machine", lambda address: False)


@contextlib.asynccontextmanager
async def crowded(folder: Path, *users: str) -> Any:
    """Run a member, with users, and as many connections as all clients may have."""
    async with guarded(folder, limits=few(connections=2)) as auth_server:
        for user in users:
            await auth_server.add_user(user, KEYS)
        assert (await auth_server.request("PUT", "/v1/kv/app/a", b"1")).status == 200
        tokens = {user: await auth_server.token(user) for user in users}
        connection_slots = auth_server.member.serving.connection_slots
        await until(lambda: connection_slots.connections == 0)
        async with auth_server.member.raw(), auth_server.member.raw():
            await until(lambda: connection_slots.connections == 2)
            yield auth_server, tokens


@pytest.mark.medium
@pytest.mark.usefixtures("from_afar")
async def test_few_rejected_connections_linger_to_read_the_error(tmp_path: Path) -> None:
    """Only some rejected connections may linger, because each holds a file descriptor."""
    async with running(tmp_path, limits=few(connections=0, refusals=2)) as member:
        connection_slots = member.serving.connection_slots
        async with member.raw() as first, member.raw() as second:
            for raw in (first, second):
                assert (await raw.answer("GET")).status == 429
            async with member.raw() as third:
                with contextlib.suppress(ConnectionError):
                    assert await third.reader.read() == b""
        await until(lambda: connection_slots._lingering == 0)
        assert connection_slots.refused == 3
        async with member.raw() as late:
            assert (await late.answer("GET")).status == 429


@pytest.mark.medium
@pytest.mark.usefixtures("from_afar")
async def test_root_is_served_over_http_at_the_cap(tmp_path: Path) -> None:
    """At the connection cap, HTTP serves root and the open routes, but not other users."""
    async with crowded(tmp_path, "user") as (auth_server, tokens):
        refused = await auth_server.request("GET", "/v1/kv/app/a", token=tokens["user"])
        assert (refused.status, refused.error["details"]) == (429, {"limit": "connections"})
        assert "reserved for root" in refused.error["message"]
        assert (await auth_server.request("GET", "/livez", token="")).status == 200
        assert (await auth_server.request("GET", "/v1/kv/app/a", token="")).status == 401
        assert (await auth_server.login("root")).status == 200
        assert (await auth_server.request("GET", "/v1/kv/app/a")).status == 200
        asked = {"key": "YQ=="}
        for token, status in ((tokens["user"], 429), (auth_server.root, 200)):
            assert (
                await auth_server.request("POST", "/v3/kv/range", asked, token=token)
            ).status == status


@pytest.mark.medium
@pytest.mark.usefixtures("from_afar")
@pytest.mark.threat("resource-exhaustion-by-one-user")
async def test_root_logs_in_on_a_websocket_at_the_cap(tmp_path: Path) -> None:
    """At the connection cap, root logs in on a WebSocket; other users are rejected."""
    async with crowded(tmp_path, "user") as (auth_server, _):
        async with auth_server.socket() as root:
            assert not isinstance(await root.call(Range(b"app/a")), Failure)
        async with auth_server.member.web_socket(greet=False) as other:
            login = await other.call(Login("user", PASSWORD))
            assert isinstance(login, Failure)
            assert login.details == {"limit": "connections"}
        async with auth_server.member.web_socket(greet=False) as nobody:
            with pytest.raises((CoordinatorError, AssertionError)):
                await nobody.greet()


@pytest.mark.medium
@pytest.mark.usefixtures("from_afar")
async def test_root_is_served_over_grpc_at_the_cap(tmp_path: Path) -> None:
    """At the connection cap, root can log in and is served over gRPC; other users are not."""
    async with crowded(tmp_path, "user") as (auth_server, tokens):
        async with connected(auth_server.member.port) as grpc:
            login = await grpc.call(
                "/etcdserverpb.Auth/Authenticate", name="root", password=PASSWORD
            )
            with pytest.raises(Refused) as caught:
                await ranged(grpc, tokens["user"])
            assert caught.value.code == 8  # RESOURCE_EXHAUSTED
            await ranged(grpc, login.token)


async def ranged(grpc: Any, token: str) -> None:
    """Read a key."""
    await grpc.call("/etcdserverpb.KV/Range", ("token", token), key=b"app/a")


@pytest.mark.medium
@pytest.mark.usefixtures("from_afar")
async def test_silent_connections_do_not_keep_root_out(tmp_path: Path) -> None:
    """Root connects at once, however many silent connections there are."""
    async with crowded(tmp_path) as (auth_server, _), contextlib.AsyncExitStack() as stack:
        limits = auth_server.member.serving.limits
        for _ in range(3 * limits.connections_for_root):
            await stack.enter_async_context(auth_server.member.raw())
        async with asyncio.timeout(10):
            assert (await auth_server.request("GET", "/v1/users")).status == 200


@pytest.mark.medium
async def test_a_users_connections_count_across_protocols(tmp_path: Path) -> None:
    """A user's HTTP and gRPC connections count like its WebSockets."""
    async with guarded(tmp_path, limits=few(connections_per_user=2)) as auth_server:
        await auth_server.add_user("hog", KEYS)
        assert (await auth_server.request("PUT", "/v1/kv/app/a", b"1")).status == 200
        token = await auth_server.token("hog")
        quota = auth_server.member.serving.quotas.connections
        await until(lambda: quota.total == 0)
        async with auth_server.member.raw() as http, connected(auth_server.member.port) as grpc:
            assert (await asked(http, token)) == 200
            await ranged(grpc, token)
            assert quota.count(("user", "hog")) == 2
            assert (await asked(http, token)) == 200
            refused = await auth_server.request("GET", "/v1/kv/app/a", token=token)
            assert (refused.status, refused.error["details"]) == (
                429,
                {"limit": "connections_per_user"},
            )
            async with auth_server.member.web_socket(greet=False) as late:
                login = await late.call(Login("hog", PASSWORD))
                assert isinstance(login, Failure)
                assert login.details == {"limit": "connections_per_user"}
            shown = (await auth_server.request("GET", "/metrics")).body.decode()
            assert 'coordinator_over_share_total{what="connections"} 2' in shown
        await until(lambda: quota.total == 0)


async def asked(raw: Any, token: str) -> int:
    """Read a key on a connection that stays; gives the status."""
    line = f"authorization: Bearer {token}"
    raw.send(f"GET /v1/kv/app/a HTTP/1.1\r\nhost: localhost\r\n{line}\r\n\r\n".encode())
    status: int = (await raw.answer("GET")).status
    return status
