"""The SQLAlchemy page's outbox publishes every committed row once, and no other."""

import multiprocessing
import os
import random
import runpy
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import islice
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.orm import Session

from coordinator_sdk import NotFound
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.docs.programs import run
from tests.support.application_database import postgresql_url
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.process]

TOPIC = "orders.created"
THREADS = 4
ORDERS_PER_THREAD = 30


class Shop:
    """The page's two files, their database, and the processes that run them."""

    def __init__(self, folder: Path, url: str, client: Client) -> None:
        self.folder = folder
        self.client = client
        self.engine = create_engine(url, poolclass=NullPool)  # No child inherits a connection.
        self.processes: dict[int | None, BaseProcess] = {}

    def outbox(self) -> dict[str, Any]:
        return runpy.run_path(str(self.folder / "outbox.py"))

    def start(self, program: Callable[..., object], *arguments: object) -> BaseProcess:
        """Fork, because a new interpreter would spend most of its short life on imports."""
        process = multiprocessing.get_context("fork").Process(target=program, args=arguments)
        process.start()
        self.processes[process.pid] = process
        return process

    def start_relay(self) -> None:
        self.start(runpy.run_path, str(self.folder / "relay.py"))

    def kill(self, process: BaseProcess) -> None:
        del self.processes[process.pid]
        process.kill()
        process.join()
        process.close()

    def column(self, query: str) -> list[Any]:
        with self.engine.connect() as connection:
            return list(connection.scalars(text(query)))

    def published_count(self) -> int:
        try:
            return self.client.topics.get(TOPIC).last_sequence
        except NotFound:
            return 0

    def check(self) -> None:
        """Wait until the outbox is empty, and compare the topic with the orders."""
        block_until("an empty outbox", lambda: not self.column("SELECT id FROM outbox LIMIT 1"))
        with self.client.topics.subscribe(TOPIC, start="earliest") as messages:
            payloads = [one.payload.decode() for one in islice(messages, self.published_count())]
        assert Counter(payloads) == Counter(self.column("SELECT reference FROM orders"))


@pytest.fixture(params=["sqlite", "postgresql"])
def shop(
    request: pytest.FixtureRequest,
    server: CoordinatorProcess,
    repository: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Shop]:
    """The shop after the page's first command, in a namespace of its own."""
    for name, program in blocks(repository / "docs/extras/sqlalchemy.md").items():
        (tmp_path / name).write_text(program)
    with ExitStack() as stack:
        url = f"sqlite:///{tmp_path}/shop.db"
        if request.param == "postgresql":
            url = stack.enter_context(postgresql_url())
        monkeypatch.setenv("DATABASE_URL", url)
        monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)
        monkeypatch.setenv("COORDINATOR_NAMESPACE", uuid4().hex)
        monkeypatch.syspath_prepend(tmp_path)
        run(tmp_path, dict(os.environ), "outbox.py")
        shop = Shop(tmp_path, url, stack.enter_context(Client()))
        yield shop
        for process in list(shop.processes.values()):
            shop.kill(process)


def place_orders(shop: Shop) -> None:
    """Place orders in overlapping transactions of random length, and roll some of them back."""
    outbox = shop.outbox()

    def place(_: int) -> None:
        with Session(outbox["engine"]) as session:
            outbox["place_order"](session, uuid4().hex)
            session.flush()
            time.sleep(random.uniform(0, 0.01))
            if random.random() < 0.8:
                session.commit()

    with ThreadPoolExecutor(THREADS) as pool:
        pool.map(place, range(THREADS * ORDERS_PER_THREAD))


@pytest.mark.parametrize(
    "rounds", [8, pytest.param(200, marks=[pytest.mark.nightly, pytest.mark.timeout(900)])]
)
def test_the_application_and_the_relay_are_killed(shop: Shop, rounds: int) -> None:
    """Every fourth relay is frozen instead, and resumes with its old rows after it was replaced."""
    client = shop.client
    shop.start_relay()
    shop.start_relay()
    for round in range(rounds):
        before = shop.published_count()
        application = shop.start(place_orders, shop)
        block_until("a new message", lambda before=before: shop.published_count() > before)
        session = block_until("a leader", lambda: client.elections.get("outbox").leader).session
        pid = client.sessions.get(session).pid
        time.sleep(random.uniform(0, 0.1))
        is_frozen = round % 4 == 3
        if is_frozen:
            os.kill(pid, signal.SIGSTOP)
        else:
            shop.kill(shop.processes[pid])
            shop.start_relay()
        client.sessions.end(session)  # This saves the wait for its TTL.
        time.sleep(random.uniform(0, 0.1))
        shop.kill(application)
        if is_frozen:
            os.kill(pid, signal.SIGCONT)
    shop.check()


def test_a_row_with_an_earlier_position_is_committed_later(shop: Shop) -> None:
    """PostgreSQL numbers a row before its commit, and SQLite reuses the numbers of deleted rows."""
    place_order = shop.outbox()["place_order"]
    shop.start_relay()
    with Session(shop.engine) as slow, Session(shop.engine) as quick:
        place_order(slow, "slow")
        if shop.engine.name == "postgresql":  # SQLite has only one writer at a time.
            slow.flush()
        place_order(quick, "quick")
        quick.commit()
        shop.check()
        slow.commit()
    shop.check()
    assert shop.published_count() == 3
