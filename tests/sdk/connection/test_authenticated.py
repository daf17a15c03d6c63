"""The client against a real coordinator with authentication: short tokens, keys, revocation."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from coordinator_sdk import (
    ApiKey,
    Client,
    Password,
    PermissionDenied,
    Token,
    Unauthenticated,
    sync,
)
from coordinator_sdk.testing import CoordinatorProcess, running, running_cluster
from tests.sdk.connection.real_member import RealMember, play
from tests.support.waiting import until

pytestmark = [
    pytest.mark.medium,
    pytest.mark.production,
    pytest.mark.own_authentication,
    pytest.mark.process,
    pytest.mark.timeout(120),
]

SECRET = "hunter2-and-more"
ROOT = Password("root", SECRET)


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    """A coordinator with authentication on and tokens that live for a second."""
    with running(options=["--password-cost", "10", "--auth-token", "jwt,ttl=1s"]) as process:
        with sync.Client(process.url) as client:
            client.auth.init(SECRET)
        yield process


@pytest.fixture
async def root(server: CoordinatorProcess) -> AsyncIterator[Client]:
    async with Client(server.url, auth=ROOT) as client:
        yield client


async def make(root: Client, user: str, password: str = "") -> None:
    """Make a user of its own role, which may use keys and locks that begin with its name."""
    await root.auth.add_user(user, password, no_password=not password)
    await root.auth.add_role(user)
    await root.auth.grant_role(user, user)
    await root.auth.allow_keys(user, "readwrite", prefix=f"{user}/")
    await root.auth.allow(user, "lock:acquire", "default", f"{user}/*")
    await root.auth.allow(user, "session:open")


async def hold(client: Client, name: str, until: Any) -> int:
    """Hold a lock and a watch until a condition holds; gives how many changes were seen."""
    async with client.locks.lock(f"{name}/l", ttl=15) as lock:
        token, seen = lock.token, 0
        async with client.kv.watch(prefix=f"{name}/") as watch:
            while not until():
                await client.kv.put(f"{name}/k", str(seen), guard=lock)
                assert (await anext(watch)).kv.value == str(seen).encode()
                seen += 1
                await asyncio.sleep(0.05)  # the rhythm of the writer; nothing waits for it
            assert (watch.resumes, watch.resyncs) == (0, 0)
        assert (lock.token, lock.held) == (token, True)
    return seen


class Tokens:
    """Counts the tokens that a client goes by."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.seen: set[str] = set()

    def more_than(self, number: int) -> bool:
        self.seen.add(self._client._connection.credentials.token)
        return len(self.seen) > number


async def test_token_renewal_disturbs_no_lock_or_watch(
    server: CoordinatorProcess, root: Client
) -> None:
    """With tokens that last a second, a lock and a watch survive on one connection."""
    await make(root, "ada", SECRET)
    async with Client(server.url, auth=Password("ada", SECRET)) as client:
        tokens, hello = Tokens(client), client._connection.hello
        assert await hold(client, "ada", lambda: tokens.more_than(3)) > 3
        assert client._connection.hello is hello


@pytest.fixture(scope="module")
def patient() -> Iterator[CoordinatorProcess]:
    """The same with tokens that live for 5 seconds: one can be used after it was fetched."""
    with running(options=["--password-cost", "10", "--auth-token", "jwt,ttl=5s"]) as process:
        with sync.Client(process.url) as client:
            client.auth.init(SECRET)
        yield process


def test_five_second_tokens_hold_for_a_minute() -> None:
    """A client with 5-second tokens holds a lock and a watch for a minute without a gap."""

    async def scene(member: RealMember) -> None:
        async with Client(member.url) as anonymous:
            await anonymous.auth.init(SECRET)
        loop = asyncio.get_running_loop()
        async with Client(member.url, auth=ROOT) as client:
            tokens, end = Tokens(client), loop.time() + 60
            hello = client._connection.hello
            await hold(client, "m", lambda: tokens.more_than(1000) or loop.time() > end)
            assert len(tokens.seen) > 12
            assert client._connection.hello is hello

    play(scene, seed=1, auth_token="jwt,ttl=5s", password_cost=10)


async def ends(client: Client, key: str) -> None:
    """Read a key until that is refused."""
    while True:
        await client.kv.get(key)
        await asyncio.sleep(0.02)


@pytest.mark.slow
async def test_a_function_may_supply_the_tokens(patient: CoordinatorProcess) -> None:
    """External tokens, fetched again before they expire, keep a lock and a watch alive too."""
    async with Client(patient.url, auth=ROOT) as root:
        await make(root, "bot", SECRET)

    async def fresh() -> str:
        async with Client(patient.url, auth=Password("bot", SECRET)) as issuer:
            return await issuer.auth.token()

    async with Client(patient.url, auth=Token(fresh)) as client:
        tokens = Tokens(client)
        await hold(client, "bot", lambda: tokens.more_than(2))
    kept = await fresh()
    async with Client(patient.url, auth=Token(kept)) as client:
        assert (await client.auth.whoami()).user == "bot"
        with pytest.raises(Unauthenticated, match="has expired: pass a new token"):
            await ends(client, "bot/k")


async def test_a_wrong_password_is_reported(server: CoordinatorProcess) -> None:
    """Unknown users and wrong passwords get the same clear error, without the password."""
    messages = set()
    for user in ("root", "nobody"):
        with pytest.raises(Unauthenticated) as caught:
            await Client(server.url, auth=Password(user, SECRET + "!")).connect()
        assert SECRET not in "".join(traceback.format_exception(caught.value))
        messages.add(str(caught.value))
    [text] = messages
    assert text.startswith("etcdserver: authentication failed, invalid user ID or password; check")
    assert SECRET not in server.log.read_text()


async def test_a_changed_password_fails_calls_with_the_old_one(
    server: CoordinatorProcess, root: Client
) -> None:
    """After a password change calls fail and say so; a client with the new password works."""
    await make(root, "eve", SECRET)
    async with Client(server.url, auth=Password("eve", SECRET)) as client:
        await client.kv.put("eve/k")
        await root.auth.change_password("eve", SECRET + "2")
        with pytest.raises(Unauthenticated, match="check the user and the password"):
            await client.kv.put("eve/k")
    async with Client(server.url, auth=Password("eve", SECRET + "2")) as client:
        await client.kv.put("eve/k")


@pytest.mark.slow
async def test_api_keys_expire_and_are_revoked(server: CoordinatorProcess, root: Client) -> None:
    """A key works until it expires or is revoked; then open watches end."""
    await make(root, "key")
    for ttl in (60.0, 5.0):
        made = await root.auth.create_key("key", ttl=ttl)
        async with Client(server.url, auth=ApiKey(made.secret)) as client:
            async with client.kv.watch(prefix="key/") as watch:
                await client.kv.put("key/k")
                assert (await anext(watch)).kv.key == b"key/k"
                if ttl == 60.0:
                    await root.auth.revoke_key(made.key)
                with pytest.raises((PermissionDenied, Unauthenticated)):
                    await anext(watch)
            with pytest.raises(Unauthenticated, match="invalid, revoked or expired"):
                await client.kv.get("key/k")
        with pytest.raises(Unauthenticated, match="invalid, revoked or expired"):
            await Client(server.url, auth=ApiKey(made.secret)).connect()


async def test_a_revoked_role_ends_streams(server: CoordinatorProcess, root: Client) -> None:
    """Watches end with PermissionDenied once the role behind them is taken away."""
    await make(root, "kim", SECRET)
    async with Client(server.url, auth=Password("kim", SECRET)) as client:
        async with client.kv.watch(prefix="kim/") as watch:
            await root.auth.revoke_role("kim", "kim")
            with pytest.raises(PermissionDenied):
                await anext(watch)
        with pytest.raises(PermissionDenied):
            await client.kv.get("kim/k")


@pytest.mark.slow
async def test_a_client_survives_enabling_authentication() -> None:
    """A client that has a credential from the start keeps working when authentication is
    enabled."""
    with running(options=["--password-cost", "10"]) as process:
        async with Client(process.url) as admin, Client(process.url, auth=ROOT) as client:
            async with client.kv.watch("k") as watch:
                await admin.auth.init(SECRET)
                await client.kv.put("k", "1")
                assert (await anext(watch)).kv.value == b"1"
            with pytest.raises(Unauthenticated, match="authentication is enabled: pass auth="):
                await admin.kv.put("k")
            await client.auth.disable()
            await admin.kv.put("k")


@pytest.mark.slow
async def test_another_member_accepts_the_same_token() -> None:
    """A client whose member is killed continues at another one, with its lock, watch and token."""
    options = ["--password-cost", "10"]
    with running_cluster(options=options) as cluster:
        async with Client(cluster.url) as client:
            await client.auth.init(SECRET)
        async with Client(cluster.url, auth=ROOT) as client:
            token = await client.auth.token()
            async with client.locks.lock("l", ttl=15) as lock, client.kv.watch("k") as watch:
                for number in range(2):
                    await client.kv.put("k", str(number), guard=lock)
                    assert (await anext(watch)).kv.value == str(number).encode()
                    if not number:
                        next(one for one in cluster.members if one.url == client.endpoint).kill()
            assert (await client.auth.whoami()).user == "root"
            assert await client.auth.token() == token


async def test_the_sync_client_manages_users_roles_and_keys(server: CoordinatorProcess) -> None:
    """The synchronous client manages users, roles and keys too."""

    def work() -> None:
        with sync.Client(server.url, auth=ROOT) as client:
            client.auth.add_user("sam", SECRET, certificate_names=["sam.example"])
            client.auth.set_certificate_names("sam", ["sam.test"])
            client.auth.add_role("sam")
            client.auth.allow_keys("sam", "read", "a", range_end="c")
            client.auth.allow("sam", "topic:*", "default", "orders.*")
            client.auth.grant_role("sam", "sam")
            user = client.auth.user("sam")
            assert (user.roles, user.certificate_names) == (["sam"], ["sam.test"])
            role = client.auth.role("sam")
            assert [(one.key, one.range_end) for one in role.keys] == [(b"a", b"c")]
            assert [one.action for one in role.domains] == ["topic:*"]
            client.auth.disallow_keys("sam", "a", range_end="c")
            client.auth.disallow("sam", "topic:*", "default", "orders.*")
            made = client.auth.create_key("sam", role="sam", label="x")
            assert [one.key for one in client.auth.keys("sam")] == [made.key]
            assert SECRET not in repr(made) + repr(client)
            assert made.secret not in repr(made)
            client.auth.revoke_role("sam", "sam")
            client.auth.delete_user("sam")
            client.auth.delete_role("sam")
            assert "sam" not in client.auth.users() + client.auth.roles()
            assert client.auth.status().enabled

    await asyncio.to_thread(work)


async def test_a_backup_is_taken_with_a_login(root: Client, tmp_path: Any) -> None:
    """Plain HTTP requests carry the token of the login."""
    info = await root.cluster.snapshot(tmp_path / "backup.db")
    assert info.size_bytes == (tmp_path / "backup.db").stat().st_size


async def test_permissions_of_a_document_are_those_of_its_keys(
    server: CoordinatorProcess, root: Client
) -> None:
    """A user who may read a document's two keys can follow it and read its history and
    authors, but cannot change it."""
    await root.config.put("checkout", {"a": 1}, reason="begin")
    await make(root, "shop", SECRET)
    async with Client(server.url, auth=Password("shop", SECRET)) as client:
        with pytest.raises(PermissionDenied):
            await client.config.follow("checkout", dict)
        key = "config/default/checkout"
        await root.auth.allow_keys("shop", "read", key, range_end=f"{key}$")
        async with client.config.follow("checkout", dict) as config:
            assert config.value == {"a": 1}
        [version] = await client.config.history("checkout")
        assert (version.reason, version.user) == ("begin", "root")
        with pytest.raises(PermissionDenied):
            await client.config.put("checkout", {"a": 2})
        assert (await root.config.history("checkout"))[0].user == "root"
        await root.config.put("checkout", {"a": "text"})
        await root.kv.compact(root.revision)
        async with client.config.follow("checkout", dict[str, int]) as archived:
            assert archived.value == {"a": 1}
        await root.auth.allow_keys("shop", "write", key)
        assert (await client.config.put("checkout", {"a": 3})).value == {"a": 3}


@pytest.mark.parametrize("kind", ["lock", "shared", "permit", "leadership"])
async def test_a_grant_is_released_after_its_permission_was_revoked(
    server: CoordinatorProcess, root: Client, kind: str
) -> None:
    def grant(client: Client) -> Any:
        name = f"{kind}/l"
        if kind == "permit":
            return client.locks.semaphore(name, limit=1)
        if kind == "leadership":
            return client.elections.lead(name)
        return client.locks.lock(name, shared=kind == "shared" and client is not root)

    await make(root, kind, SECRET)
    await root.auth.allow(kind, "election:campaign", "default", f"{kind}/*")
    async with Client(server.url, auth=Password(kind, SECRET)) as client:
        async with grant(client) as held:
            await root.auth.disallow(kind, "lock:acquire", "default", f"{kind}/*")
            await root.auth.disallow(kind, "election:campaign", "default", f"{kind}/*")
        async with grant(root):
            assert held.session.alive


async def test_a_waiter_leaves_the_queue_when_its_permission_is_revoked(
    server: CoordinatorProcess, root: Client
) -> None:
    await make(root, "wes", SECRET)
    async with Client(server.url, auth=Password("wes", SECRET)) as client, root.locks.lock("wes/l"):
        lock = client.locks.lock("wes/l")
        waiting = asyncio.ensure_future(lock.acquire())
        while not lock.position:
            await root.locks.get("wes/l")
        await root.auth.disallow("wes", "lock:acquire", "default", "wes/*")
        with pytest.raises(PermissionDenied):
            await waiting
        async with asyncio.timeout(10):
            while (await root.locks.get("wes/l")).queue:
                pass


async def test_a_session_does_not_reveal_keys_that_its_owner_may_not_use(
    server: CoordinatorProcess, root: Client
) -> None:
    await make(root, "kai", SECRET)
    async with (
        Client(server.url, auth=Password("kai", SECRET)) as client,
        client.sessions.open() as session,
    ):
        await root.kv.put("hidden-from-kai", "x", lease=session.id)
        assert (await root.sessions.get(session.id)).has_keys is True
        assert (await client.sessions.get(session.id)).has_keys is False
        await root.kv.put("kai/a", "x", lease=session.id)
        assert (await client.sessions.get(session.id)).has_keys is True


async def test_a_client_keeps_writing_when_its_token_names_another_user(
    server: CoordinatorProcess, root: Client
) -> None:
    """It gets a new client ID, and each write is applied once."""
    keys = []
    for user in ("before", "after"):
        await make(root, user)
        await root.auth.grant_role(user, "before")
        keys.append(await root.auth.create_key(user))
    secrets = [key.secret for key in keys]
    async with Client(server.url, auth=Token(lambda: secrets[0])) as client:
        await client.kv.put("before/k", "")
        former_id = client._connection.protocol_state.client
        del secrets[0]
        await root.auth.revoke_key(keys[0].key)
        await client.kv.put("before/k", "")
        assert client._connection.protocol_state.client not in (0, former_id)
        stored = await client.kv.get("before/k")
        assert stored is not None
        assert stored.version == 2


@pytest.mark.parametrize("missing", ["schedule:serve", "session:open"])
async def test_a_schedule_that_its_user_may_not_serve_stops_the_start(
    server: CoordinatorProcess, root: Client, missing: str
) -> None:
    user = f"without-{missing.replace(':', '-')}"
    await root.auth.add_user(user, SECRET)
    await root.auth.add_role(user)
    await root.auth.grant_role(user, user)
    for action in {"schedule:serve", "session:open"} - {missing}:
        await root.auth.allow(user, action)

    async def report() -> None:
        pass

    async def start() -> None:
        client = Client(server.url, auth=Password(user, SECRET))
        client.schedules.every("@daily", user)(report)
        async with client:
            await asyncio.Event().wait()

    with pytest.raises(PermissionDenied, match=missing):
        await start()


async def test_a_refusal_is_not_raised_once_the_permission_is_granted(
    server: CoordinatorProcess, root: Client
) -> None:
    await make(root, "late", SECRET)
    handled = asyncio.Event()
    client = Client(server.url, auth=Password("late", SECRET))

    @client.topics.handler("late.orders", group="late", start="earliest")
    async def handle(message: Any) -> None:
        handled.set()

    try:
        with pytest.raises(PermissionDenied):
            await connect_until_refused(client)
        await root.auth.allow("late", "topic:subscribe")
        await root.topics.publish("late.orders", "1")
        await handled.wait()
        await client.connect()
    finally:
        await client.close()


async def connect_until_refused(client: Client) -> None:
    """Each call waits only briefly for the cluster's answer."""
    while True:
        await client.connect()


async def test_a_worker_without_a_session_does_not_define_its_schedule_again(
    server: CoordinatorProcess, root: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would overwrite the definition of a process that has started later."""

    async def report() -> None:
        pass

    monkeypatch.setattr("coordinator_sdk.schedules.RETRY_DENIED_SECONDS", 0.01)
    await root.auth.add_user("stale", SECRET)
    await root.auth.add_role("stale")
    await root.auth.grant_role("stale", "stale")
    await root.auth.allow("stale", "schedule:serve")
    stale = Client(server.url, auth=Password("stale", SECRET))
    stale.schedules.every("@daily", "stale")(report)
    try:
        with pytest.raises(PermissionDenied):
            await connect_until_refused(stale)
        root.schedules.every("@weekly", "stale")(report)
        await root.schedules.ready()
        await root.auth.allow("stale", "session:open")
        await until(lambda: not stale._answers)
        assert (await root.schedules.get("stale")).every == "@weekly"
    finally:
        await stale.close()


async def test_a_schedule_is_ready_once_its_permission_is_granted(
    server: CoordinatorProcess, root: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_run = asyncio.Event()

    async def report() -> None:
        has_run.set()

    monkeypatch.setattr("coordinator_sdk.schedules.RETRY_DENIED_SECONDS", 0.01)
    await root.auth.add_user("awaiting", SECRET)
    await root.auth.add_role("awaiting")
    await root.auth.grant_role("awaiting", "awaiting")
    await root.auth.allow("awaiting", "session:open")
    async with Client(server.url, auth=Password("awaiting", SECRET)) as late:
        late.schedules.every("1s", "awaiting")(report)
        with pytest.raises(PermissionDenied, match="^permission denied: needs schedule:serve"):
            await late.schedules.ready()
        await root.auth.allow("awaiting", "schedule:serve")
        await has_run.wait()
        await late.schedules.ready()


@pytest.mark.parametrize("action", ["topic:read", "topic:subscribe"])
async def test_a_permission_may_be_written_like_a_pattern(
    server: CoordinatorProcess, root: Client, action: str
) -> None:
    name = action.replace(":", "-")
    await root.auth.add_user(name, SECRET)
    await root.auth.add_role(name)
    await root.auth.grant_role(name, name)
    await root.auth.allow(name, action, name="kpi.>")
    await root.topics.publish("kpi.eu.sales", "1")
    async with Client(server.url, auth=Password(name, SECRET)) as reader:
        assert await reader.topics.read("kpi.eu.sales")
        with pytest.raises(PermissionDenied):
            await reader.topics.read("kpis")
        await root.auth.disallow(name, action, name="kpi.>")
        with pytest.raises(PermissionDenied):
            await reader.topics.read("kpi.eu.sales")
