"""A burst of requests waits in its own connection, in order, and only renewals overtake it."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_asyncio
from websockets.frames import Frame, Opcode

from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.node.clients.shares import AT_ONCE_MAX, FEW, READ_AHEAD_BYTES, SHARE, FairShares
from coordinator.server.websocket.backlog import CHEAP_PER_REQUEST, Backlog, Message
from coordinator.server.websocket.connection import DECODED_PER_TURN, WebSocketConnection
from coordinator.server.websocket.pieces import PIECE_REQUESTS, WHOLE_REQUESTS, split
from coordinator.state.machine.requests import RECORDS_PER_CLIENT
from coordinator_sdk.protocol.auth import Reauthenticate
from coordinator_sdk.protocol.cluster import Ping
from coordinator_sdk.protocol.codec import JSON, MSGPACK, Codec, Request
from coordinator_sdk.protocol.frames import Result
from coordinator_sdk.protocol.kv import LeaseGrant, LeaseKeepAlive, Put, Range, RangeResult
from tests.compat.etcd_v3.client import connected
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.named import named_socket
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")
both = pytest.mark.parametrize("codec", [MSGPACK, JSON], ids=["msgpack", "json"])

PUT, KEEPALIVE = "/etcdserverpb.KV/Put", "/etcdserverpb.Lease/LeaseKeepAlive"
BURST = 200


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member."""
    async with running(tmp_path_factory.mktemp("fair")) as made:
        yield made


class Shares:
    """Takes the place of a member's shares, so that the test gives them."""

    def __init__(self) -> None:
        self.queue: list[Callable[[], None]] = []

    def give(self) -> None:
        """Give the next connection its share."""
        self.queue.pop(0)()

    async def give_until(self, done: asyncio.Future[Any]) -> Any:
        """Give shares until a future is done, and return its result."""
        while not done.done():
            await until(lambda: self.queue or done.done())
            while self.queue:
                self.give()
        return done.result()


@pytest.fixture
def shares(member: Running, monkeypatch: pytest.MonkeyPatch) -> Shares:
    """The member gives no share by itself, and starts only `FEW` requests without one."""
    made = Shares()
    monkeypatch.setattr(member.node.shares, "wait", made.queue.append)
    monkeypatch.setattr(member.node.shares, "allowance", lambda in_flight: FEW - in_flight)
    return made


def _served(member: Running, tag: str) -> int:
    return member.serving.dispatcher.served[tag]


def _newest(member: Running) -> WebSocketConnection:
    return list(member.serving.websockets)[-1]


@pytest.mark.medium
@both
async def test_a_burst_delays_only_its_sender(
    member: Running, shares: Shares, codec: Codec
) -> None:
    """Other clients and renewals go first; the rest starts a share at a time, in order."""
    async with member.web_socket(codec) as busy, member.web_socket() as other:
        before = _served(member, "leases.grant")
        grants = await busy.send(*[LeaseGrant(60_000)] * (2 * SHARE))
        puts = await busy.send(*[Put(b"order")] * (BURST - 2 * SHARE))
        puts += await busy.send(Put(b"order", b"last"))
        assert await busy.call(LeaseKeepAlive([7])) is None
        assert await other.call(Put(b"order")) is None
        assert _served(member, "leases.grant") == before
        for number in (1, 2):
            shares.give()
            assert _served(member, "leases.grant") == before + number * SHARE
        before = _served(member, "kv.put")
        shares.give()
        assert _served(member, "kv.put") == before + SHARE * CHEAP_PER_REQUEST
        answers = await shares.give_until(asyncio.ensure_future(busy.answers(grants + puts)))
    assert list(answers) == grants + puts
    assert all(type(answer) is Result for answer in answers.values())


@pytest.mark.medium
async def test_many_named_messages_are_a_burst(member: Running, shares: Shares) -> None:
    """Requests in messages of their own are decoded and started a few at a time, in order."""
    async with named_socket(member.port) as socket:
        await socket.call("ping")
        ids, before = list(range(1000, 1000 + BURST)), _served(member, "leases.grant")
        requests = [{"id": id, "op": "leases.grant", "params": {"ttl_ms": 60_000}} for id in ids]
        requests.append({"id": 2000, "op": "leases.keepalive", "params": {"leases": []}})
        messages = [Frame(Opcode.TEXT, json.dumps(each).encode()) for each in requests]
        connection = _newest(member)
        connection.data_received(b"".join(each.serialize(mask=True) for each in messages))
        assert connection.backlog.count == DECODED_PER_TURN - FEW
        assert _served(member, "leases.grant") == before + FEW

        async def receive(count: int) -> list[int]:
            return [json.loads(await socket.inner.recv())["id"] for _ in range(count)]

        assert sorted(await receive(FEW + 1)) == [*ids[:FEW], 2000]
        assert await shares.give_until(asyncio.ensure_future(receive(BURST - FEW))) == ids[FEW:]


@pytest.mark.medium
async def test_changes_without_a_floor_wait_for_answers(member: Running, shares: Shares) -> None:
    """However many shares are given, no more start than the cluster keeps outcomes."""
    async with named_socket(member.port) as socket:
        await socket.call("ping")
        ids, before = range(2, 2 * RECORDS_PER_CLIENT), _served(member, "kv.put")
        puts = [{"id": id, "op": "kv.put", "params": {"key": "unanswered"}} for id in ids]
        await socket.inner.send(json.dumps(puts))
        await until(lambda: _newest(member).backlog.count == len(ids))
        while shares.queue:
            shares.give()
        assert _served(member, "kv.put") == before + RECORDS_PER_CLIENT

        async def receive() -> set[str]:
            return {(await socket.next(id))["type"] for id in ids}

        assert await shares.give_until(asyncio.ensure_future(receive())) == {"result"}


@pytest.mark.medium
@both
async def test_a_long_message_is_decoded_in_pieces(
    member: Running, shares: Shares, codec: Codec
) -> None:
    """One piece is decoded in a turn, and the next message follows the last piece."""
    async with member.web_socket(codec) as socket:
        ids, connection = list(range(10, 10 + 2 * WHOLE_REQUESTS)), _newest(member)
        opcode = Opcode.BINARY if codec.binary else Opcode.TEXT
        data = b""
        for some in ids[:-1], ids[-1:]:
            message = codec.encode_requests(0, [(id, Ping()) for id in some], 5)
            data += Frame(opcode, message).serialize(mask=True)
        connection.data_received(data)
        assert connection.backlog.count == PIECE_REQUESTS
        assert list(await shares.give_until(asyncio.ensure_future(socket.answers(ids)))) == ids


async def test_pieces_mean_the_same_as_their_message() -> None:
    """They have all its requests, and its floor and send time."""
    requests = [{"id": id} for id in range(WHOLE_REQUESTS + 1)]
    pieces = split(json.dumps(requests).encode(), is_binary=False, is_named=True)
    assert [request for piece in pieces for request in json.loads(piece)] == requests
    pieces = split(json.dumps([3, requests, 5]).encode(), is_binary=False, is_named=False)
    assert {tuple(json.loads(piece)[::2]) for piece in pieces} == {(3, 5)}


@pytest.mark.medium
async def test_grpc_calls_are_a_burst(member: Running, shares: Shares) -> None:
    """Calls start a share at a time and in order, while a stream of renewals is served."""
    async with connected(member.port) as busy, connected(member.port) as other:
        renewals = busy.stream(KEEPALIVE)
        renewals.send(ID=7)
        await renewals.receive()
        before, streams, data = member.node.revision, range(3, 3 + 2 * BURST, 2), b""
        message = METHODS[PUT].request(key=b"order").SerializeToString()
        for stream in streams:
            data += frames.frame(frames.HEADERS, frames.END_HEADERS, stream, busy.headers(PUT))
            body = len(message).to_bytes(5, "big") + message
            data += frames.frame(frames.DATA, frames.END_STREAM, stream, body)
        busy.writer.write(data)
        renewals.send(ID=7)
        await renewals.receive()
        assert (await other.call(PUT, key=b"other")).header.revision <= before + FEW + 1
        pending = member.node.cluster.pending_commands()
        shares.give()
        assert member.node.cluster.pending_commands() == pending + SHARE
        answering = asyncio.gather(*[busy.answer(stream, PUT) for stream in streams])
        revisions = [answer.header.revision for answer in await shares.give_until(answering)]
    assert revisions == sorted(set(revisions))


async def test_many_grpc_renewals_go_first(member: Running, shares: Shares) -> None:
    """A client renews all its leases at once: those beyond a share are first in the next one."""
    async with connected(member.port) as busy:
        renewals = busy.stream(KEEPALIVE)
        renewals.send(ID=7)
        await renewals.receive()

        def data_frame(path: str, flags: int, stream: int, **fields: Any) -> bytes:
            message = METHODS[path].request(**fields).SerializeToString()
            body = len(message).to_bytes(5, "big") + message
            return frames.frame(frames.DATA, flags, stream, body)

        data, leases = b"", list(range(1, 2 * SHARE))
        for stream in range(3, 3 + 2 * BURST, 2):
            data += frames.frame(frames.HEADERS, frames.END_HEADERS, stream, busy.headers(PUT))
            data += data_frame(PUT, frames.END_STREAM, stream, key=b"behind")
        for lease in leases:
            data += data_frame(KEEPALIVE, 0, renewals.id, ID=lease)
        busy.writer.write(data)
        heard = [(await renewals.receive()).ID for _ in range(SHARE)]
        shares.give()
        async with asyncio.timeout(5):
            heard += [(await renewals.receive()).ID for _ in leases[SHARE:]]
    assert heard == leases


async def test_waiting_requests_keep_their_floor_and_time(
    member: Running, shares: Shares, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A later message's floor and send time do not apply to the requests that wait before it."""
    started: list[tuple[int, int]] = []

    def note(connection: WebSocketConnection, id: int, body: Any) -> None:
        started.append((connection.floor, connection.sent_ms))
        connection.answer(id, 0, None)

    table: dict[Any, Any] = member.serving.dispatcher.table
    monkeypatch.setitem(table, Range, note)
    async with member.web_socket() as socket:
        ids = list(range(10, 10 + BURST))
        for floor, sent_ms, some in (10, 1, ids[:-1]), (ids[-1], 2, ids[-1:]):
            requests = [(id, Range(b"key")) for id in some]
            await socket.inner.send(MSGPACK.encode_requests(floor, requests, sent_ms))
        await socket.call(LeaseKeepAlive([7]))
        await shares.give_until(asyncio.ensure_future(socket.answers(ids)))
    assert started == [(10, 1)] * (BURST - 1) + [(ids[-1], 2)]


async def test_waiting_requests_are_bounded_in_bytes(member: Running, shares: Shares) -> None:
    """Reading pauses while the backlog is full, and resumes as it drains."""
    async with member.web_socket() as socket:
        connection = _newest(member)
        ids = await socket.send(*[Put(b"full", bytes(READ_AHEAD_BYTES // BURST))] * BURST)
        await until(lambda: connection.backlog.count)
        assert not connection.transport.is_reading()
        await shares.give_until(asyncio.ensure_future(socket.answers(ids)))
        assert connection.transport.is_reading()


async def test_a_close_does_not_overtake(member: Running, shares: Shares) -> None:
    """Changes that were sent before a close frame are still made."""
    async with member.web_socket() as socket:
        connection = _newest(member)
        await socket.send(*[Put(b"closing")] * BURST)
        closing = asyncio.ensure_future(socket.inner.close())
        await until(lambda: connection._has_undecoded)
        while connection.backlog.count:
            shares.give()
        await asyncio.gather(closing, socket.closed())
    async with member.web_socket() as socket:
        await socket.call(Put(b"closing"))
        assert (await socket.call(Range(b"closing"), RangeResult)).kvs[0].version == BURST + 1


@pytest.mark.slow
async def test_a_follower_counts_forwarded_commands(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A share on its way to the leader holds the next one back; the burst keeps its order."""
    async with together(tmp_path) as cluster:
        follower = cluster.members[cluster.follower()]
        pending: list[int] = []
        wait = follower.node.shares.wait

        def note(take_share: Callable[[], None]) -> None:
            pending.append(follower.node.cluster.pending_commands())
            wait(take_share)

        monkeypatch.setattr(follower.node.shares, "wait", note)
        async with follower.web_socket() as socket:
            ids = await socket.send(*[Put(b"forwarded")] * BURST)
            answers = await socket.answers(ids)
    assert pending[1] >= SHARE * CHEAP_PER_REQUEST
    revisions = [answer.revision for id in ids if isinstance(answer := answers[id], Result)]
    assert revisions == list(range(revisions[0], revisions[0] + BURST))


async def test_a_renewal_waits_for_an_earlier_credential() -> None:
    """The renewal may need that credential."""
    backlog = Backlog()
    for id, body in enumerate((Put(b"key"), Reauthenticate("token"), LeaseKeepAlive([7]))):
        backlog.add(Message([Request(id, body)], 0, 0), may_overtake=True)
    assert [backlog.take(1).requests[0].id for _ in range(3)] == [0, 1, 2]


@pytest.mark.medium
async def test_shares_go_round_as_the_log_is_applied() -> None:
    """The next share waits until the last is applied, or until there is nothing to apply."""
    replica: Any = SimpleNamespace(machine=SimpleNamespace(index=0), has_committed=True)
    given: list[str] = []
    shares = FairShares(replica, lambda: SHARE * len(given) - replica.machine.index)
    assert shares.allowance(0) == AT_ONCE_MAX

    def take(name: str) -> None:
        given.append(name)
        if Counter(given)[name] < 3:
            shares.wait(lambda: take(name))

    shares.wait(lambda: take("a"))
    shares.wait(lambda: take("b"))
    assert shares.allowance(1) == FEW - 1
    for count in (1, 2, 3):
        for _ in range(10):
            await asyncio.sleep(0)
        assert len(given) == count
        replica.machine.index += SHARE
        shares.advance()
    replica.has_committed = False
    await until(lambda: len(given) == 6)
    assert given == ["a", "b"] * 3
