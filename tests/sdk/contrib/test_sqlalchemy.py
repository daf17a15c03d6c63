"""Fencing in users' databases: SQLite, and PostgreSQL where it is installed."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from sqlalchemy import Engine, MetaData, String, create_engine, select, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from coordinator_sdk import GuardFailed, InvalidRequest
from coordinator_sdk.contrib.sqlalchemy import Fences
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.application_database import postgresql_url

pytestmark = pytest.mark.medium


class Base(DeclarativeBase):
    """The tables of an application."""


class Price(Base):
    """What is written under a lock."""

    __tablename__ = "prices"
    item: Mapped[str] = mapped_column(String(50), primary_key=True)
    cents: Mapped[int]


fences = Fences(Base.metadata)


def held(token: int, name: str = "prices") -> Guard:
    """The proof that a lock is held with a token."""
    return Guard("locks", "default", name, token, 1, "me")


def price(engine: Engine) -> int | None:
    with Session(engine) as session:
        return session.scalar(select(Price.cents))


def write(engine: Engine, guard: Guard, cents: int) -> None:
    with Session(engine) as session, session.begin():
        fences.guard(session, guard)
        session.merge(Price(item="bread", cents=cents))


@pytest.fixture
def sqlite(tmp_path: Path) -> Iterator[Engine]:
    """An application's database in a file."""
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    Base.metadata.create_all(engine)
    yield engine
    engine.dispose()


@pytest.fixture(scope="module")
def postgresql() -> Iterator[Engine]:
    """An application's database in a PostgreSQL of its own."""
    with postgresql_url() as url:
        engine = create_engine(url)
        Base.metadata.create_all(engine)
        yield engine
        engine.dispose()


def refuses_what_is_stale(engine: Engine) -> None:
    write(engine, held(5), 100)
    write(engine, held(5), 110)
    write(engine, held(7), 200)
    with pytest.raises(GuardFailed, match="locks 'prices': token 5 .* written with token 7"):
        write(engine, held(5), 120)
    assert price(engine) == 200
    write(engine, held(5, "Prices"), 300)  # another lock
    assert price(engine) == 300


def test_a_stale_token_is_refused(sqlite: Engine) -> None:
    """A transaction with an older token than a previous one writes nothing, whatever other locks
    do."""
    refuses_what_is_stale(sqlite)


def test_a_rolled_back_transaction_fences_nobody(sqlite: Engine) -> None:
    """Only a committed transaction shuts out those with older tokens."""
    with Session(sqlite) as session:
        fences.guard(session, held(7))
        session.rollback()
    write(sqlite, held(5), 100)
    assert price(sqlite) == 100


async def test_an_asynchronous_session_is_guarded(tmp_path: Path) -> None:
    """An asynchronous session is guarded by the same call."""
    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/shop.db")
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with AsyncSession(engine) as session, session.begin():
        await session.run_sync(fences.guard, held(7))
    async with AsyncSession(engine) as session:
        with pytest.raises(GuardFailed):
            await session.run_sync(fences.guard, held(5))
    await engine.dispose()


def test_a_former_lock_holder_is_fenced_off(server: CoordinatorProcess, sqlite: Engine) -> None:
    """A former lock holder is rejected once the next one has written; permits cannot guard."""
    with Client(server.url) as client:
        with client.locks.lock("prices") as lock:
            stale = lock.guard()
        with client.locks.lock("prices") as lock, sqlite.begin() as connection:
            fences.guard(connection, lock)
        with pytest.raises(GuardFailed):
            write(sqlite, stale, 100)
        for several in (
            client.locks.semaphore("gpu", limit=2),
            client.locks.lock("prices", shared=True),
        ):
            with several, sqlite.begin() as connection:
                with pytest.raises(InvalidRequest, match="expected an exclusive grant"):
                    fences.guard(connection, several)


def test_a_set_of_locks_guards_all_of_them(server: CoordinatorProcess, sqlite: Engine) -> None:
    """Former holders of any of them are refused, and so is the set once one has a newer holder."""
    with Client(server.url) as client:
        with client.locks.all("a", "b") as locks:
            with sqlite.begin() as connection:
                fences.guard(connection, locks)
            for name in ("a", "b"):
                with sqlite.begin() as connection, pytest.raises(GuardFailed):
                    fences.guard(connection, held(1, name))
            with sqlite.begin() as connection:
                fences.guard(connection, held(2**60, "b"))  # as if this process had stood still
            with sqlite.begin() as connection, pytest.raises(GuardFailed, match="'b': token"):
                fences.guard(connection, locks)


def test_invalid_guard_arguments_are_rejected(sqlite: Engine) -> None:
    """A name in place of a lock is rejected, and an asynchronous session is pointed to
    `run_sync`."""
    with sqlite.begin() as connection, pytest.raises(InvalidRequest, match="got 'prices'"):
        fences.guard(connection, "prices")  # type: ignore[arg-type]
    with pytest.raises(InvalidRequest, match=r"await session\.run_sync"):
        fences.guard(AsyncSession(), held(1))  # type: ignore[arg-type]


def test_the_table_name_is_configurable() -> None:
    """The table belongs to the application's metadata, under a name that it chooses."""
    metadata = MetaData()
    assert Fences(metadata, "tokens", schema="shop").table is metadata.tables["shop.tokens"]


@pytest.mark.slow
def test_postgresql_rejects_a_stale_token(postgresql: Engine) -> None:
    """PostgreSQL rejects a transaction with an older token than a previous one."""
    refuses_what_is_stale(postgresql)


@pytest.mark.slow
@pytest.mark.parametrize("level", ["READ COMMITTED", "SERIALIZABLE"])
def test_holders_take_turns_in_postgresql(postgresql: Engine, level: str) -> None:
    """While a holder's transaction runs, a newer one waits at its guard, even if neither has a
    predecessor; the older one is rejected afterwards."""
    engine, name = postgresql.execution_options(isolation_level=level), f"turns {level}"
    waiting = text("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'")
    order: list[str] = []

    def follow() -> None:
        with engine.connect() as newer:
            while not order or order[-1] != "newer":
                try:
                    fences.guard(newer, held(7, name))
                    order.append("newer")
                    newer.commit()
                except DBAPIError:  # as whoever asks for SERIALIZABLE has to expect
                    newer.rollback()

    with engine.connect() as older:
        fences.guard(older, held(5, name))
        thread = threading.Thread(target=follow)
        thread.start()
        with postgresql.execution_options(isolation_level="AUTOCOMMIT").connect() as watching:
            while not watching.scalar(waiting):
                pass
        order.append("older")
        older.commit()
        thread.join()
        assert order == ["older", "newer"]
        with pytest.raises(GuardFailed):
            fences.guard(older, held(5, name))
