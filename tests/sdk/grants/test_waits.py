"""Wait chains across locks and semaphores."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from threading import Thread

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
def near(server: EmbeddedCoordinator) -> Iterator[Client]:
    with Client(server.url) as client:
        yield client


def waiting(client: Client, name: str) -> int:
    """Return how many wait for a lock."""
    return client.locks.get(name).waiting


def test_a_wait_chain_links_waiters_to_holders(server: EmbeddedCoordinator, near: Client) -> None:
    """A holder that is itself waiting is identified by the ticket that it waits with."""
    assert near.cluster.waits().awaited == []
    with ExitStack() as stack:
        first = near.locks.lock("ledger", owner="first").acquire()

        def hold_and_wait() -> None:
            with Client(server.url) as client, client.locks.lock("report", owner="second"):
                with client.locks.lock("ledger", owner="second"):
                    pass

        threads = [Thread(target=hold_and_wait)]
        threads[0].start()
        while not waiting(near, "ledger"):
            pass
        last = stack.enter_context(Client(server.url)).locks.lock("report", owner="third")
        threads.append(Thread(target=lambda: last.acquire().release()))
        threads[1].start()
        while not waiting(near, "report"):
            pass
        waits = near.cluster.waits()
        assert waits.total == 2
        report, ledger = waits.awaited
        assert (report.name, ledger.name) == ("report", "ledger")
        assert [holder.owner for holder in report.holders] == ["second"]
        assert report.holders[0].waits_with == ledger.waiters[0].ticket
        assert ledger.holders[0].waits_with == ""
        assert [waiter.owner for waiter in report.waiters] == ["third"]
        first.release()
        for thread in threads:
            thread.join()
    assert near.cluster.waits().total == 0


def test_a_wrong_limit_is_refused(near: Client) -> None:
    """The error names the field and the rule."""
    with pytest.raises(InvalidRequest, match="limit: must be from 1 to 200"):
        near.cluster.waits(limit=0)
