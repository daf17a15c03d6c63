"""A client's later connections log in with the password that it has changed."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing

import pytest

from coordinator_sdk import Client, Password, Unauthenticated, sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.blocking.children import in_child
from tests.support.users import COST

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Run a server with four users, whose password is ``first``."""
    folder = tmp_path_factory.mktemp("server")
    with CoordinatorProcess(folder, options=["--password-cost", str(COST)]) as server:
        with sync.Client(server.url) as client:
            for user in ("ann", "bob", "cleo", "dora"):
                client.auth.add_user(user, "first")
            client.auth.add_role("writer")
            client.auth.allow_keys("writer", "readwrite", prefix="a")
            client.auth.grant_role("cleo", "writer")
            client.auth.grant_role("dora", "writer")
            client.auth.init("first")
        yield server.url


def test_the_first_write_after_a_change_succeeds(url: str) -> None:
    """It is refused in the log for its old login, and applied once after the new one."""
    with sync.Client(url, auth=Password("cleo", "first")) as client:
        client.auth.change_password("cleo", "second")
        client.kv.put("a", "1")
        stored = client.kv.get("a")
        assert stored is not None
        assert stored.version == 1


def test_a_forked_child_uses_the_new_password(url: str) -> None:
    """The child creates its own client, which must not start from the original arguments."""
    with sync.Client(url, auth=Password("ann", "first")) as client:
        client.auth.change_password("ann", "second")
        assert in_child(client.auth.status) == 0


def test_another_event_loop_uses_the_new_password(url: str) -> None:
    """The client replaces its connection there."""
    client = Client(url, auth=Password("bob", "first"))

    async def change() -> None:
        await client.connect()
        await client.auth.change_password("bob", "second")

    async def go_on() -> None:
        assert (await client.auth.whoami()).user == "bob"
        await client.close()

    def use_two_loops() -> None:
        asyncio.run(change())
        asyncio.run(go_on())

    assert in_child(use_two_loops) == 0  # The socket of the first loop is abandoned there.


async def test_a_local_copy_uses_the_new_password_in_the_next_cluster(url: str) -> None:
    """The copy opens a connection of its own when its cluster has been replaced."""
    async with Client(url, auth=Password("dora", "first")) as client:
        await client.auth.change_password("dora", "second")
        await client.auth.whoami()
        async with client.cache("a") as copy:
            await copy._switch_cluster()
            await copy._connection.reach()
            assert copy._connection.connected


def test_connect_fails_until_the_password_is_accepted(url: str) -> None:
    """A refused request leaves the connection running, which does not make it connected."""
    with closing(sync.Client(url, auth=Password("emma", "first"))) as client:
        for attempt in (client.connect, client.auth.whoami, client.connect):
            with pytest.raises(Unauthenticated):
                attempt()
        with sync.Client(url, auth=Password("root", "first")) as root:
            root.auth.add_user("emma", "first")
        assert client.connect().connected
