"""HTTP requests that wait, and heartbeats that are told by their status code."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.api.http.waiting import Wait
from coordinator_sdk.protocol.consumers import MessageTake
from coordinator_sdk.protocol.locks import LockAcquire
from tests.support.cluster import together
from tests.support.member import Running, few, running
from tests.support.raw_clients import Answer
from tests.support.users import guarded
from tests.support.waiting import poll, until

pytestmark = pytest.mark.asyncio(loop_scope="module")
KINDS = pytest.mark.parametrize(
    ("domain", "verb", "fields"),
    [
        ("locks", "acquire", {}),
        ("locks", "acquire", {"also": ["another"]}),
        ("semaphores", "acquire", {"limit": 1}),
        ("elections", "campaign", {}),
    ],
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


async def session(member: Any, **options: Any) -> str:
    """Open a session."""
    return (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000}, **options)).json[
        "session"
    ]


class Contest:
    """A grant with a holder, and a second session that wants it."""

    def __init__(self, member: Any, path: str, verb: str = "acquire", **fields: Any) -> None:
        self.member, self.path, self.fields = member, f"/v1/{path}", fields
        self.target = f"{self.path}/{verb}/wait"

    async def begin(self) -> Contest:
        """Let the holder take it."""
        self.holder, self.waiter = await session(self.member), await session(self.member)
        assert (await self.ask(session=self.holder)).json["state"] == "granted"
        return self

    def body(self, **fields: Any) -> dict[str, Any]:
        """Return the waiter's request."""
        return {"session": self.waiter, "owner": "me"} | self.fields | fields

    async def ask(self, member: Any = None, **fields: Any) -> Answer:
        """Wait for the grant."""
        return await (member or self.member).request("POST", self.target, self.body(**fields))

    async def queued(self, member: Any = None, **fields: Any) -> asyncio.Task[Answer]:
        """Begin to wait, and return once the ticket is queued."""
        task = asyncio.create_task(self.ask(member, **fields))
        await self.until_waiting(1)
        return task

    async def until_waiting(self, count: int) -> None:
        """Wait until the queue has a length."""

        async def is_so() -> bool:
            return (await self.member.request("GET", self.path)).json.get("waiting") == count

        await poll(is_so, interval=0.005)

    async def end(self, session: str) -> None:
        """Close a session."""
        assert (await self.member.request("DELETE", f"/v1/sessions/{session}")).status == 200


async def hang_up_in_flight(member: Running, kind: type, target: str, body: Any) -> None:
    """Hang up after a change has been admitted, and before it is applied."""
    table, held = member.serving.dispatcher.table, list[Any]()
    serve = table[kind]
    table[kind] = lambda *arguments: held.append(arguments)
    task = asyncio.create_task(member.request("POST", target, body))
    await until(lambda: held)
    table[kind] = serve
    task.cancel()
    (wait,) = member.serving.http_streams
    assert isinstance(wait, Wait)
    await until(lambda: wait.has_hung_up)
    serve(*held[0])
    await until(lambda: not member.serving.http_streams)


@pytest.mark.medium
@KINDS
async def test_success_means_granted(member: Running, domain, verb, fields) -> None:
    """Every other end of a ticket is an error, and a hang-up leaves the queue."""
    contest = await Contest(member, f"{domain}/a/{len(fields)}", verb, **fields).begin()
    for timeout_ms in (0, 1):
        late = await contest.ask(timeout_ms=timeout_ms)
        assert (late.status, late.error["code"]) == (408, "acquire_timeout")

    task = await contest.queued(ticket="mine")
    await member.request("POST", f"{contest.path}/cancel", {"ticket": "mine"})
    assert (await task).status == 409

    doomed = await session(member)
    task = await contest.queued(session=doomed)
    await contest.end(doomed)
    assert (await task).error["code"] == "session_not_found"

    (await contest.queued()).cancel()
    await contest.until_waiting(0)

    task = await contest.queued()
    await contest.end(contest.holder)
    granted = await task
    assert (granted.status, granted.json["state"]) == (200, "granted")
    assert granted.json["token"] > 0
    await contest.end(contest.waiter)


async def test_a_grant_that_races_with_a_hang_up_is_released(member: Running) -> None:
    """The lock is free afterwards, although the session lives."""
    body = {"session": await session(member), "owner": "me"}
    before = member.node.revision
    await hang_up_in_flight(member, LockAcquire, "/v1/locks/race/acquire/wait", body)
    assert member.node.revision == before + 2
    assert (await member.request("GET", "/v1/locks/race")).json["holder"] is None


@pytest.mark.medium
async def test_a_named_ticket_survives_a_broken_connection(member: Running) -> None:
    """The end of the first attempt takes nothing from the second."""
    contest = await Contest(member, "locks/named").begin()
    first = await contest.queued(ticket="mine")
    second = asyncio.create_task(contest.ask(ticket="mine"))
    await until(lambda: len(member.serving.http_streams) == 2)
    first.cancel()
    await until(lambda: len(member.serving.http_streams) == 1)
    await contest.end(contest.holder)
    assert (await second).status == 200
    assert (await contest.ask(ticket="mine")).json == (await second).json


@pytest.mark.medium
async def test_limits_and_shutdown_leave_no_ticket(tmp_path: Path) -> None:
    """A wait above the limit never queues, and a stopping member withdraws the others."""
    limits = few(http_streams=1, http_streams_reserve=0)
    async with running(tmp_path, domains=apis(), limits=limits) as member:
        contest = await Contest(member, "locks/a").begin()
        task = await contest.queued()
        assert (await contest.ask(owner="other")).status == 429
        member.server.stop()
        assert (await task).error["code"] == "stopping"
    async with running(tmp_path, domains=apis()) as member:
        assert (await member.request("GET", "/v1/locks/a")).json["waiting"] == 0


@pytest.mark.slow
async def test_waits_across_a_change_of_leader(tmp_path: Path) -> None:
    """A member that is cut off ends its waits, and withdraws their tickets when it is back."""
    async with together(tmp_path, apis()) as cluster:
        old, other = cluster.leader(), cluster.members[cluster.follower()]
        named = await Contest(other, "locks/named").begin()
        plain = await Contest(other, "locks/plain").begin()
        tasks = [
            await named.queued(cluster.members[old], ticket="mine"),
            await plain.queued(cluster.members[old]),
        ]
        cluster.cut_off(old)
        for task in tasks:
            assert (await task).error["code"] == "outcome_unknown"
        await named.until_waiting(1)
        resumed = asyncio.create_task(named.ask(ticket="mine"))
        await named.end(named.holder)
        assert (await resumed).status == 200
        cluster.switchboard.heal_all()
        await plain.until_waiting(0)


@pytest.mark.medium
async def test_the_least_privileged_user(tmp_path: Path) -> None:
    """Waiting, hanging up and heartbeats need no further permission; losing it ends the wait."""
    async with guarded(tmp_path, domains=apis()) as auth_server:
        actions = ("lock:acquire", "session:open", "service:register")
        await auth_server.add_user("ann", *({"domain": {"action": action}} for action in actions))
        token = await auth_server.token("ann")
        contest = await Contest(auth_server, "locks/a").begin()
        own = await session(auth_server, token=token)

        async def post(target: str, body: Any = b"") -> Answer:
            return await auth_server.request("POST", target, body, token=token)

        async def queued() -> asyncio.Task[Answer]:
            task = asyncio.create_task(post(contest.target, contest.body(session=own)))
            await contest.until_waiting(1)
            return task

        assert (await post(contest.target, contest.body())).status == 403
        assert (await post(f"/v1/sessions/{contest.holder}/keepalive")).status == 403
        assert (await post("/v1/sessions/0000000000000001/keepalive")).status == 404
        await post("/v1/services/s/instances", {"session": own, "instance": "i"})
        assert (await post(f"/v1/services/s/instances/i/keepalive?session={own}")).status == 200
        (await queued()).cancel()
        await contest.until_waiting(0)
        task = await queued()
        await auth_server.request("DELETE", "/v1/users/ann/roles/ann")
        assert (await task).error["code"] == "permission_denied"
        await contest.until_waiting(0)  # Cancelling an own ticket needs no permission.


@pytest.mark.medium
async def test_a_service_does_not_end_its_maintenance(tmp_path: Path) -> None:
    """With its session its status is recorded beside the operator's; without, it is refused."""
    async with guarded(tmp_path, domains=apis()) as auth_server:
        actions = ("session:open", "service:register")
        await auth_server.add_user("ann", *({"domain": {"action": action}} for action in actions))
        token, path = await auth_server.token("ann"), "/v1/services/s/instances"
        own = {"session": await session(auth_server, token=token)}
        await auth_server.request("POST", path, own | {"instance": "i"}, token=token)
        await auth_server.request("PUT", f"{path}/i/status", {"status": "maintenance"})
        for fields, status in ((own, 200), ({}, 403)):
            body = fields | {"status": "passing"}
            assert (
                await auth_server.request("PUT", f"{path}/i/status", body, token=token)
            ).status == status
        (instance,) = (await auth_server.request("GET", f"{path}?statuses=*")).json["instances"]
        assert instance["status"] == "maintenance"


@pytest.mark.medium
async def test_heartbeats_fail_once_their_subject_is_gone(member: Running) -> None:
    """The released route still answers with 200."""
    own, other = await session(member), await session(member)
    instance = "/v1/services/a/b/instances/one"

    async def statuses() -> list[int]:
        targets = (f"/v1/sessions/{own}/keepalive", f"{instance}/keepalive?session={own}")
        return [(await member.request("POST", target)).status for target in targets]

    await member.request("POST", "/v1/services/a/b/instances", {"session": own, "instance": "one"})
    assert await statuses() == [200, 200]
    assert (await member.request("POST", f"{instance}/keepalive?session={other}")).status == 404
    await member.request("DELETE", instance)
    assert await statuses() == [200, 404]
    await member.request("DELETE", f"/v1/sessions/{own}")
    assert await statuses() == [404, 404]
    released = await member.request("POST", "/v1/leases/keepalive", {"leases": [own]})
    assert (released.status, released.json) == (200, {"ttls_ms": [0]})


@pytest.mark.medium
async def test_taking_messages_waits(member: Running) -> None:
    """It ends empty at the timeout, or with a message; a hang-up uses up no try."""
    created = await member.request("PUT", "/v1/consumers/g", {"pattern": "work"})
    assert created.status == 200, created.body
    target, body = "/v1/consumers/g/take/wait", {"session": await session(member)}
    for timeout_ms in (0, 20):
        empty = await member.request("POST", target, body | {"timeout_ms": timeout_ms})
        assert empty.json["deliveries"] == []
    task = asyncio.create_task(member.request("POST", target, body))
    await until(lambda: any(each.streams for each in member.serving.connections()))
    await member.request("POST", "/v1/topics/work/messages", {"payload": "1"})
    taken = (await task).json
    (first,) = taken["deliveries"]
    done = body | {"token": taken["token"], "done": [first["number"]]}
    await member.request("POST", "/v1/consumers/g/settle", done)

    await member.request("POST", "/v1/topics/work/messages", {"payload": "2"})
    await hang_up_in_flight(member, MessageTake, target, body)
    (second,) = (await member.request("POST", target, body | {"timeout_ms": 0})).json["deliveries"]
    assert (second["message"]["payload"], second["tries"]) == ("2", first["tries"])


@pytest.mark.timeout(20)
async def test_a_waiting_take_ends_with_its_session(member: Running) -> None:
    """It does not wait for the next message to say so."""
    await member.request("PUT", "/v1/consumers/quiet", {"pattern": "quiet"})
    body = {"session": await session(member)}
    task = asyncio.create_task(member.request("POST", "/v1/consumers/quiet/take/wait", body))
    await until(lambda: any(each.streams for each in member.serving.connections()))
    await member.request("DELETE", f"/v1/sessions/{body['session']}")
    assert (await task).error["code"] == "session_not_found"


@pytest.mark.medium
@pytest.mark.parametrize("at_once", [True, False])
async def test_a_hang_up_behind_a_pipelined_request(member: Running, at_once: bool) -> None:
    """The ticket leaves the queue although another request has followed on the connection."""
    contest = await Contest(member, f"locks/pipelined/{at_once}").begin()
    body = json.dumps(contest.body())
    head = "HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n"
    first = f"POST {contest.target} {head}content-length: {len(body)}\r\n\r\n{body}".encode()
    second = f"GET /version {head}\r\n".encode()
    _, writer = await asyncio.open_connection("127.0.0.1", member.port)
    writer.write(first + second if at_once else first)
    await contest.until_waiting(1)
    if not at_once:
        writer.write(second)
    writer.close()
    await contest.until_waiting(0)
