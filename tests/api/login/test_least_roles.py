"""Each feature works through the SDK with exactly the role that the page on permissions names.

A feature is a function that prepares as root, and then acts as a user who has only that role, on
the namespace and names of the test.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator_sdk import ApiKey, Client, NotFound, Password, PermissionDenied
from coordinator_sdk.protocol.auth import WITHOUT_NAME, WITHOUT_NAMESPACE
from tests.support.reference_pages import page_name
from tests.support.users import PASSWORD, guarded

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "permissions.md"
ROW = re.compile(r"^\| (?:\[.+\]\(\S*?([\w-]+)\.md\S*\) )?\| (.+) \| (`.+) \|$", re.MULTILINE)
NAME = "own"
Feature = Callable[[Client, Client], Awaitable[None]]
FEATURES: dict[tuple[str, str], Feature] = {}
_numbers = itertools.count()


def feature(page: str, purpose: str) -> Callable[[Feature], Feature]:
    """Register the function that runs one row of the table of tasks."""
    return lambda run: FEATURES.setdefault((page, purpose), run)


def documented_roles() -> dict[tuple[str, str], list[str]]:
    """Read the table of tasks, in which the first row of each feature links to its page."""
    roles, page = {}, ""
    for linked_page, purpose, needs in ROW.findall(PAGE.read_text()):
        page = linked_page or page
        roles[page, purpose.lower()] = re.findall(r"`(.+?)`", needs)
    return roles


async def history(user: Client, domain: str) -> None:
    """Read who changed and who held the object, and find a revision by its time."""
    assert (await user.cluster.blame(domain=domain, name=NAME)).lines[0].actor == "root"
    assert (await user.cluster.grants(domain=domain, name=NAME)).grants
    assert (await user.cluster.revision_at()).revision


@feature("services", "register an instance")
async def _register(user: Client, root: Client) -> None:
    async with user.services.register(NAME, address="127.0.0.1", port=1) as registration:
        await registration.drain()


@feature("services", "discover and watch instances")
async def _discover(user: Client, root: Client) -> None:
    async with root.services.register(NAME, address="127.0.0.1", port=1):
        assert await user.services.discover(NAME)
        async with user.services.watch(NAME) as watch:
            assert await anext(watch)
        assert (await user.cluster.blame(domain="services", name=NAME)).lines


@feature("services", "manage permanent instances or other users' instances")
async def _operate_services(user: Client, root: Client) -> None:
    await user.services.register_permanent(NAME, instance="db", address="127.0.0.1")
    await user.services.deregister(NAME, "db")
    async with root.services.register(NAME, instance="one", address="127.0.0.1"):
        await user.services.set_status(NAME, "one", "maintenance")


@feature("locks", "hold a lock")
async def _lock(user: Client, root: Client) -> None:
    async with user.locks.lock(NAME):
        pass
    async with user.locks.all(NAME, f"{NAME}/other"):
        pass


@feature("locks", "inspect locks and their history")
async def _inspect_locks(user: Client, root: Client) -> None:
    async with root.locks.lock(NAME):
        assert await user.locks.get(NAME)
        assert await user.locks.list()
        await history(user, "locks")


@feature("locks", "release another user's lock")
async def _force_release(user: Client, root: Client) -> None:
    await root.locks.lock(NAME).acquire()
    await user.locks.force_release(NAME, "stuck")


@feature("locks", "campaign and lead")
async def _lead(user: Client, root: Client) -> None:
    async with user.elections.lead(NAME) as term:
        await term.proclaim(b"here")


@feature("locks", "observe elections and their history")
async def _observe(user: Client, root: Client) -> None:
    async with root.elections.lead(NAME), user.elections.observe(NAME) as watch:
        assert await anext(watch)
        await history(user, "elections")


@feature("locks", "request a hand-over")
async def _hand_over(user: Client, root: Client) -> None:
    async with root.elections.lead(NAME):
        with pytest.raises(NotFound, match="nobody waits"):  # So it was authorized.
            await user.elections.hand_over(NAME)


@feature("topics", "publish")
async def _publish(user: Client, root: Client) -> None:
    await user.topics.publish(NAME, b"1")


@feature("topics", "subscribe and read")
async def _subscribe(user: Client, root: Client) -> None:
    await root.topics.publish(NAME, b"1")
    async with user.topics.subscribe(NAME, start="earliest") as subscription:
        assert (await anext(subscription)).payload == b"1"
    assert await user.topics.read(NAME)


@feature("topics", "subscribe, read and view audit history")
async def _audit_topic(user: Client, root: Client) -> None:
    await _subscribe(user, root)
    assert (await user.cluster.blame(domain="topics", name=NAME)).lines


@feature("topics", "create and delete topics")
async def _operate_topics(user: Client, root: Client) -> None:
    await user.topics.create(NAME, max_messages=5)
    await user.topics.delete(NAME)
    await user.topics.set_rule(NAME, max_idle=60)
    assert await user.topics.rules()
    await user.topics.delete_rule(NAME)


@feature("consumers", "consume, and [hold messages](../building/consumers.md#retention)")
async def _consume(user: Client, root: Client) -> None:
    await root.topics.publish(NAME, b"1")
    async with user.topics.consume(NAME, group="g", start="earliest") as consumer:
        async with await anext(consumer) as message:
            assert message.payload == b"1"
    assert (await root.consumers.get("g")).hold


@feature("consumers", "inspect a group")
async def _inspect_group(user: Client, root: Client) -> None:
    await root.consumers.set("g", NAME)
    await user.consumers.get("g")
    await user.consumers.positions("g")
    await user.consumers.dead_letters("g")


@feature("consumers", "rewind or remove a group")
async def _operate_group(user: Client, root: Client) -> None:
    await root.consumers.set("g", NAME)
    await user.consumers.rewind("g", start="earliest")
    await user.consumers.remove("g")


@feature(
    "consumers",
    "remove your own group, unless another user set `hold`",
)
async def _remove_own_group(user: Client, root: Client) -> None:
    await user.consumers.set("g", NAME)
    await user.consumers.remove("g")
    assert not await root.consumers.list()


@feature("consumers", "list, replay and drop dead letters")
async def _operate_letters(user: Client, root: Client) -> None:
    await root.topics.publish(NAME, b"1")
    async with root.topics.consume(NAME, group="g", start="earliest") as consumer:
        await (await anext(consumer)).reject("no")
        assert await user.consumers.replay("g") == 1
        await (await anext(consumer)).reject("no")
    assert await user.consumers.drop("g") == 1


@feature("topics", "publish messages and cancel delayed messages")
async def _plan(user: Client, root: Client) -> None:
    await user.topics.publish_many([(NAME, "1"), (f"{NAME}.other", "2")])
    await user.topics.publish(NAME, b"3", delay=3600, id="later")
    assert await user.topics.planned(NAME)
    await user.topics.cancel(NAME, "later")


async def _ask(asking: Client, serving: Client) -> None:
    async with serving.topics.listen(NAME) as signals, serving.topics.serve(NAME) as questions:
        await asking.topics.signal(NAME, b"1")
        assert (await anext(signals)).payload == b"1"
        answer = asyncio.ensure_future(asking.topics.request(NAME, b"?"))
        async with await anext(questions) as question:
            await question.reply(b"!")
        assert (await answer).payload == b"!"


FEATURES["signals", "send signals and requests"] = _ask
FEATURES["signals", "listen and serve"] = lambda user, root: _ask(root, user)


@feature("signals", "listen")
async def _listen(user: Client, root: Client) -> None:
    async with user.topics.listen(NAME) as listener:
        await root.topics.signal(NAME, b"1")
        assert (await anext(listener)).payload == b"1"


@feature("semaphores", "hold permits")
async def _permits(user: Client, root: Client) -> None:
    async with user.locks.semaphore(NAME, limit=2, permits=2):
        pass


@feature("semaphores", "inspect semaphores and their history")
async def _inspect_semaphores(user: Client, root: Client) -> None:
    async with root.locks.semaphore(NAME, limit=2):
        assert (await user.semaphores.get(NAME)).taken == 1
        await history(user, "semaphores")


@feature("semaphores", "resize or remove a semaphore")
async def _resize_semaphore(user: Client, root: Client) -> None:
    await user.semaphores.resize(NAME, 3)
    await user.semaphores.remove(NAME)


@feature("groups", "join a group and use its barriers")
async def _join(user: Client, root: Client) -> None:
    async with user.groups.join(NAME, size=1) as member:
        await member.barrier("one")


@feature("groups", "inspect groups and their history")
async def _inspect_groups(user: Client, root: Client) -> None:
    async with root.groups.join(NAME, size=1):
        assert await user.groups.get(NAME)
        await history(user, "groups")


@feature("latches", "arrive and wait")
async def _arrive(user: Client, root: Client) -> None:
    await user.groups.latch(NAME, 1).arrive("a")
    await user.groups.latch(NAME, 1).wait()


@feature("latches", "inspect latches")
async def _inspect_latches(user: Client, root: Client) -> None:
    await root.groups.latch(NAME, 2).arrive("a")
    assert (await user.latches.get(NAME)).arrivals


@feature("latches", "reset a latch")
async def _reset_latch(user: Client, root: Client) -> None:
    await root.groups.latch(NAME, 2).arrive("a")
    await user.latches.reset(NAME)


async def _work(*_: object) -> int:
    return 7


@feature("jobs", "run a job once")
async def _once(user: Client, root: Client) -> None:
    assert [await user.jobs.once(NAME, _work) for _ in range(2)] == [7, 7]


@feature("jobs", "inspect jobs and their history")
async def _inspect_jobs(user: Client, root: Client) -> None:
    await root.jobs.once(NAME, _work)
    assert await user.jobs.list()
    await history(user, "jobs")


@feature("jobs", "forget a job")
async def _forget(user: Client, root: Client) -> None:
    await root.jobs.once(NAME, _work)
    await user.jobs.forget(NAME)


async def _serve_schedule(serving: Client, operating: Client) -> None:
    has_run = asyncio.Event()

    @serving.schedules.every("0 3 1 1 *", NAME)
    async def run(_: object) -> None:
        has_run.set()

    await serving.schedules.ready()
    await operating.schedules.run(NAME)
    await has_run.wait()


FEATURES["schedules", "act as a schedule's worker"] = _serve_schedule


@feature("schedules", "inspect schedules and their history")
async def _inspect_schedules(user: Client, root: Client) -> None:
    await _serve_schedule(root, root)
    assert await user.schedules.list()
    assert (await user.cluster.grants(domain="schedules", name=NAME)).grants


@feature("schedules", "run, pause, resume or remove a schedule")
async def _operate_schedules(user: Client, root: Client) -> None:
    await _serve_schedule(root, user)
    await user.schedules.pause(NAME)
    await user.schedules.resume(NAME)
    await user.schedules.remove(NAME)


@feature("rate-limits", "take units")
async def _take(user: Client, root: Client) -> None:
    async with user.limits.rate(NAME, 100).take(5) as used:
        used.actual(7)


@feature("rate-limits", "inspect rate limits")
async def _inspect_limits(user: Client, root: Client) -> None:
    await _take(root, root)
    assert await user.limits.get(NAME)


@feature("rate-limits", "resize or remove a rate limit")
async def _operate_limits(user: Client, root: Client) -> None:
    await user.limits.resize(NAME, 5)
    await user.limits.remove(NAME)


@feature("concepts", "open, list and close your own sessions")
async def _open_session(user: Client, root: Client) -> None:
    async with user.sessions.open(ttl=30) as session:
        assert [info.session for info in await user.sessions.list()] == [session.id]


@feature("concepts", "inspect other users' sessions")
async def _inspect_sessions(user: Client, root: Client) -> None:
    async with root.sessions.open(ttl=30) as session:
        assert (await user.sessions.get(session.id)).actor == "root"


@feature("concepts", "close another user's session")
async def _end_session(user: Client, root: Client) -> None:
    session = await root.sessions.open(ttl=30)
    await user.sessions.end(session.id)


@feature("cluster-bootstrap", "create a token")
async def _new_token(user: Client, root: Client) -> None:
    await user.discovery.new(1)


@feature("cluster-bootstrap", "register a member and read the token")
async def _join_token(user: Client, root: Client) -> None:
    token = await root.discovery.new(1)
    await user.discovery.register(token, 1, "a", ["http://127.0.0.1:1"])
    await user.discovery.get(token)


@feature("keys", "get and watch keys, and see who changed them (`blame`)")
async def _read_keys(user: Client, root: Client) -> None:
    async with user.kv.watch(prefix=NAME) as watch:
        await root.kv.put(NAME, "1")
        await anext(watch)
    assert await user.kv.get(NAME)
    assert (await user.cluster.blame(NAME)).lines[0].actor == "root"


@feature("keys", "put and delete keys, and use leases")
async def _write_keys(user: Client, root: Client) -> None:
    await user.kv.put(NAME, "0")
    async with user.leases.grant(30) as lease:
        await user.kv.put(NAME, "1", lease=lease)
        await lease.keepalive()
        await user.kv.delete(NAME)


@feature("config", "follow a document and read its history")
async def _follow_config(user: Client, root: Client) -> None:
    await root.config.put(NAME, {"a": 1})
    async with user.config.follow(NAME, dict) as config:
        assert config.value == {"a": 1}
    await root.config.delete(NAME)
    assert [version.user for version in await user.config.history(NAME)] == ["root"]


@feature("config", "put, promote, roll back and delete a document")
async def _change_config(user: Client, root: Client) -> None:
    await user.config.put(NAME, {"a": 1})
    await user.config.put(NAME, {"a": 2}, share=10)
    await user.config.promote(NAME)
    await user.config.delete(NAME)
    assert (await user.config.rollback(NAME)).value == {"a": 2}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def url(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[str]:
    """Run a member with authentication on."""
    async with guarded(tmp_path_factory.mktemp("member"), domains=apis()) as auth_server:
        yield f"http://127.0.0.1:{auth_server.member.port}"


async def run_with(url: str, run: Feature, actions: list[str]) -> None:
    """Run a feature in a new namespace, as a new user who has only these permissions there."""
    team = f"team{next(_numbers)}"
    async with Client(url, auth=Password("root", PASSWORD), namespace=team) as root:
        await root.auth.add_role(team)
        for action in actions:
            if ":" in action:
                namespace = "*" if action in WITHOUT_NAMESPACE else team
                is_unnamed = action in WITHOUT_NAMESPACE | WITHOUT_NAME
                await root.auth.allow(team, action, namespace, "*" if is_unnamed else f"{NAME}*")
        if access := "".join(action for action in actions if ":" not in action):
            document = f"config/{team}/{NAME}"
            await root.auth.allow_keys(team, access, prefix=NAME)
            await root.auth.allow_keys(team, access, document, range_end=f"{document}$")
        await root.auth.add_user(team, no_password=True)
        await root.auth.grant_role(team, team)
        key = ApiKey((await root.auth.create_key(team)).secret)
        async with Client(url, auth=key, namespace=team) as user:
            await run(user, root)


async def test_every_documented_role_has_a_feature() -> None:
    """The table and the tests name the same tasks, and every domain has some."""
    assert set(documented_roles()) == set(FEATURES)
    pages = {Path(page_name(api.domain.name)).name for api in apis()}
    assert pages <= {page for page, _ in FEATURES}


@pytest.mark.parametrize("row", FEATURES, ids=": ".join)
async def test_the_documented_role_is_enough(
    url: str, row: tuple[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    """The feature works, and no background task complains of a missing permission."""
    with caplog.at_level(logging.WARNING):
        await run_with(url, FEATURES[row], documented_roles()[row])
    if row != ("signals", "listen and serve"):  # Its page says what `session:open` adds.
        assert "permission denied" not in caplog.text


@pytest.mark.parametrize("row", FEATURES, ids=": ".join)
async def test_each_permission_is_needed_and_named(url: str, row: tuple[str, str]) -> None:
    """Without any one permission of the role, the feature fails with an error that names it."""
    actions = documented_roles()[row]
    for missing in actions:
        with pytest.raises(PermissionDenied, match=f"needs .*{missing}"):
            await run_with(url, FEATURES[row], [each for each in actions if each != missing])
