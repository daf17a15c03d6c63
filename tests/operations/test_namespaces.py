"""Namespaces through the SDK and HTTP: a team's roles, the list, and what a removal tells."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.api.registry import ListQuery, Query
from coordinator.state.machine.namespaces import removal
from coordinator_sdk import (
    AcquireTimeout,
    Client,
    InvalidRequest,
    JobLost,
    NotFound,
    PermissionDenied,
)
from coordinator_sdk.credentials import Password
from coordinator_sdk.jobs._run_followers import STREAMS_MAX
from coordinator_sdk.protocol.kv import EventType
from coordinator_sdk.protocol.namespaces import NamespaceList
from coordinator_sdk.protocol.search import NameSearch
from coordinator_sdk.protocol.sessions import SessionList, SessionOpen
from coordinator_sdk.protocol.tickets import WaitList
from tests.support.namespaces import HOUR_MS, filling
from tests.support.requests import body_of
from tests.support.users import PASSWORD, Guarded, guarded
from tests.support.waiting import poll, until

pytestmark = pytest.mark.medium


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Guarded]:
    async with guarded(tmp_path, domains=apis(), listen_peer_urls=("http://127.0.0.1:0",)) as one:
        yield one


def client_of(cluster: Guarded, user: str, namespace: str = "shop") -> Client:
    url = f"http://127.0.0.1:{cluster.member.port}"
    return Client(url, auth=Password(user, PASSWORD), namespace=namespace)


@pytest.fixture
async def root(cluster: Guarded) -> AsyncIterator[Client]:
    """Root, in a cluster with the teams shop and shop2; each role of shop has a user."""
    async with client_of(cluster, "root") as client:
        await client.namespaces.add("shop2")
        for role in (await client.namespaces.add("shop", max_bytes=1 << 20)).roles:
            await client.auth.add_user(role, PASSWORD)
            await client.auth.grant_role(role, role)
        yield client


async def fill(client: Client, namespace: str) -> None:
    session = await client._connection.call(SessionOpen(HOUR_MS, application="filler"))
    for command in filling(namespace, session.session):
        await client._connection.call(command)


async def test_the_roles_are_enough_for_every_feature(cluster: Guarded, root: Client) -> None:
    """Operators use every domain, applications do their work, and readers see it."""
    async with client_of(cluster, "shop-operator") as operator:
        await fill(operator, "shop")
    async with client_of(cluster, "shop-app") as app:
        await app.config.put("checkout", {"limit": 1})
        assert [version.user for version in await app.config.history("checkout")] == ["shop-app"]
        lease = await app.leases.grant(60)
        async with (
            app.locks.lock("stock") as lock,
            app.services.register("orders", address="127.0.0.1", port=1),
        ):
            await app.kv.put("shop/stock", "1", guard=lock, lease=lease)
        await app.topics.publish("orders", b"x")
        async with app.topics.consume("orders", group="billing") as consumer:
            await (await anext(aiter(consumer))).ack()
        assert (await app.cluster.grants("locks", "stock")).grants
        with pytest.raises(PermissionDenied):
            await app.locks.force_release("x", reason="stuck")
    async with client_of(cluster, "shop-read") as reader:
        assert await reader.locks.list()
        assert await reader.config.get("checkout")
        kinds = {kind.kind for kind in (await reader.namespaces.get()).usage.kinds}
        assert {"config", "keys", "messages", "schedules"} <= kinds


async def test_a_team_sees_only_its_namespace(cluster: Guarded, root: Client) -> None:
    """Root also sees namespaces that only have locks or documents, page by page."""
    await root.kv.put("config/documents/a", "{}")
    async with client_of(cluster, "root", "locks/only") as other, other.locks.lock("a"):
        names, page = [], ""
        while True:
            answer = await root._connection.call(NamespaceList(limit=1, page=page))
            names += [info.name for info in answer.namespaces]
            if not (page := answer.next):
                break
        assert names == ["documents", "locks/only", "shop", "shop2"]
        assert [info.name for info in await root.namespaces.list("sh")] == ["shop", "shop2"]
        token = await cluster.token("shop-read")
        seen = (await cluster.request("GET", "/v1/namespaces?limit=1", token=token)).json
    assert ([info["name"] for info in seen["namespaces"]], seen["next"]) == (["shop"], "")
    assert seen["namespaces"][0]["usage"]["max_bytes"] == 1 << 20
    token = await cluster.token("shop-operator")
    for method in ("PUT", "DELETE"):
        assert (await cluster.request(method, "/v1/namespaces/shop", {}, token=token)).status == 403


async def test_bad_names_and_limits_are_refused(cluster: Guarded, root: Client) -> None:
    """A final wildcard would give the roles other namespaces; a slash is fine."""
    for name, options in (
        ("shop*", {}),
        ("", {}),
        ("x" * 248, {}),
        ("/" * 100, {}),
        ("pay", {"max_bytes": -1}),
        ("pay", {"prefix": "a\0"}),
    ):
        with pytest.raises(InvalidRequest):
            await root.namespaces.add(name, **options)
    assert (await cluster.request("DELETE", "/v1/namespaces/")).status == 400
    added = await cluster.request("PUT", "/v1/namespaces/shop/prod", {"max_objects": 5})
    assert added.json["prefix"] == "shop%2Fprod/"
    assert (await cluster.request("DELETE", "/v1/namespaces/shop/prod")).status == 202


async def test_a_removal_cancels_a_running_job(root: Client) -> None:
    """Otherwise it would go on beside the next run, once the name is used again."""
    has_started = asyncio.Event()

    async def work() -> None:
        has_started.set()
        await asyncio.Event().wait()

    job = asyncio.ensure_future(root.jobs.once("migrate", work))
    await has_started.wait()
    await root.namespaces.remove("shop")
    with pytest.raises(JobLost):
        await asyncio.wait_for(job, 20)


async def test_a_removal_cancels_jobs_that_had_no_stream(
    cluster: Guarded, root: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Even if the team's roles are gone when their turn comes."""
    await root.quotas.remove(namespace="shop")
    count = 2 * STREAMS_MAX
    all_started = asyncio.Barrier(count + 1)

    async def work() -> None:
        await all_started.wait()
        await asyncio.Event().wait()

    async with client_of(cluster, "shop-app") as app:
        jobs = [asyncio.ensure_future(app.jobs.once(str(n), work, ttl=60)) for n in range(count)]
        await all_started.wait()
        await app.jobs.get("0")  # The streams that were requested before are open then.
        open_stream, delayed = app._connection.open, []
        with monkeypatch.context() as patch:
            patch.setattr(
                type(app._connection), "open", lambda _, *request: delayed.append(request)
            )
            await root.namespaces.remove("shop")
            await until(lambda: len(delayed) == count - STREAMS_MAX)
        for request in delayed:
            open_stream(*request)
        errors = await asyncio.wait_for(asyncio.gather(*jobs, return_exceptions=True), 10)
        assert {type(error) for error in errors} == {JobLost}


async def test_live_programs_learn_of_a_removal(cluster: Guarded, root: Client) -> None:
    """Nothing hangs, and a session that also serves another namespace keeps its lock there."""
    async with client_of(cluster, "shop-app") as app:
        lock, term = app.locks.lock("a"), app.elections.lead("a")
        await lock.acquire()
        await term.campaign()
        member = app.groups.join("a")
        await member._acquire()
        registration = await app.services.register("orders", address="127.0.0.1", port=1)
        await app.kv.put("shop/k", "1")
        watch = await app.kv.watch("shop/k").__aenter__()

        async def consume() -> None:
            async with app.topics.consume("orders", group="billing") as consumer:
                await anext(aiter(consumer))

        waiter = asyncio.ensure_future(root.locks.lock("a").acquire())
        latch = asyncio.ensure_future(app.groups.latch("a", 2).wait())
        consumer = asyncio.ensure_future(consume())
        await poll(lambda: root.consumers.list())
        await until(lambda: cluster.member.serving.quotas.streams.total >= 8)
        assert await root.namespaces.remove("shop")
        await asyncio.gather(lock.lost.wait(), term.lost.wait(), registration.gone.wait())
        await member.lost.wait()
        assert lock.reason_lost == member.reason_lost == "its namespace was removed"
        with pytest.raises(AcquireTimeout, match="its namespace was removed"):
            await waiter
        with pytest.raises(NotFound, match="is being removed"):
            await latch
        with pytest.raises(NotFound):
            await consumer
        assert (await anext(aiter(watch))).type == EventType.DELETE
        assert len(await root.sessions.list()) == 2
    assert [info.name for info in await root.namespaces.list()] == ["shop2"]


@pytest.mark.slow
async def test_every_read_works_during_a_removal(
    cluster: Guarded, root: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whichever record went last, no query, metric or leader task fails on the rest."""
    await fill(root, "shop")
    queries: list[Any] = [SessionList(), WaitList("shop"), NameSearch("x", "shop")]
    for kind, operation in (item for api in apis() for item in api.operations.items()):
        if isinstance(operation, Query | ListQuery) or "ticket" in kind.__struct_config__.tag:
            for name, ticket in (("x", "first"), ("x", "second"), ("shared", "first")):
                query = body_of(kind)
                for field, value in (("namespace", "shop"), ("name", name), ("ticket", ticket)):
                    if hasattr(query, field):
                        setattr(query, field, value)
                queries.append(query)
    failed = set[str]()
    allowed, delete = [0], removal._delete_records

    def delete_one_if_allowed(txn: Any, namespace: str) -> bool:
        if not allowed[0]:
            return True
        allowed[0] = 0
        return delete(txn, namespace)

    monkeypatch.setattr(removal, "SLICE_MAX", 1)
    monkeypatch.setattr(removal, "_delete_records", delete_one_if_allowed)
    await root.namespaces.remove("shop", wait=False)
    while cluster.member.node.machine.removing:
        calls = (root._connection.call(query) for query in queries)
        answers = await asyncio.gather(*calls, return_exceptions=True)
        failed |= {
            type(query).__name__
            for query, answer in zip(queries, answers, strict=True)
            if isinstance(answer, Exception) and not isinstance(answer, NotFound)
        }
        for path in ("/metrics", "/v1/cluster/largest", "/v1/cluster/findings"):
            assert (await cluster.request("GET", path)).status == 200
        allowed[0] = 1
        await until(lambda: not allowed[0] or not cluster.member.node.machine.removing)
    assert not failed


async def test_only_readers_of_the_cluster_get_names_in_metrics(
    cluster: Guarded, root: Client
) -> None:
    """The public metrics have sums by kind, and the share of the fullest quota."""
    await root.quotas.set(namespace="shop", max_objects=4)
    await root.kv.put("shop/a", "1")
    await root.kv.put("shop2/a", "1" * 100)
    public = (await cluster.request("GET", "/metrics", token="")).body.decode()
    assert "shop" not in public
    assert 'coordinator_usage_objects{kind="keys"} 2' in public
    assert 'coordinator_quota_fullest_ratio{scope="namespace"} 0.25' in public
    named = (await cluster.request("GET", "/v1/cluster/largest?count=1")).body.decode()
    assert 'coordinator_namespace_objects{namespace="shop",kind="keys"} 1' in named
    assert 'coordinator_namespace_objects{namespace="shop2",kind="keys"} 1' in named
    assert 'coordinator_namespace_max_objects{namespace="shop"} 4' in named
