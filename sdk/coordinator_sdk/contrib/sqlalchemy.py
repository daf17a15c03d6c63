"""Fencing in your own database: only the newest holder of a lock can commit there.

Example::

    fences = Fences(Base.metadata)

    with client.locks.lock("prices") as lock, Session(engine) as session, session.begin():
        fences.guard(session, lock)
        session.add(Price(...))
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, cast

from sqlalchemy import (
    BigInteger,
    Column,
    Connection,
    CursorResult,
    MetaData,
    String,
    Table,
    Text,
    insert,
    select,
    update,
)
from sqlalchemy.exc import IntegrityError

from .._base.arguments import to_guard
from ..errors import GuardFailed, InvalidRequest
from ..protocol.tickets import SHARED_KINDS

if TYPE_CHECKING:
    from sqlalchemy import Update
    from sqlalchemy.orm import Session

    from .._base.arguments import Guarding
    from ..protocol.kv import Guard

__all__ = ["Fences"]


class Fences:
    """A table with the highest fencing token that this database has seen for each lock.

    The table is added to your ``metadata``, so `create_all` and Alembic's ``--autogenerate`` create
    it.

    Attributes:
        table: The table.
    """

    def __init__(
        self, metadata: MetaData, table: str = "coordinator_fences", *, schema: str | None = None
    ) -> None:
        """Add the table to ``metadata`` without accessing the database."""
        self.table: Table = Table(
            table,
            metadata,
            # A digest is unique in every collation; the name is for human readers.
            Column("digest", String(64), primary_key=True),
            Column("name", Text, nullable=False),
            Column("token", BigInteger, nullable=False),
            schema=schema,
        )

    def guard(self, session: Session | Connection, held: Guarding | Guard) -> None:
        """Fail if a newer holder has written to this database; call it first in a transaction.

        A newer holder waits until this transaction ends, and older holders are then rejected.
        With an ``AsyncSession``, call ``await session.run_sync(fences.guard, lock)``.

        Args:
            session: The session or connection of the transaction.
            held: An exclusive grant: a lock or a set of locks, a leadership or a run.

        Raises:
            InvalidRequest: ``held`` is not exclusive, such as permits; or the session is
                asynchronous.
            GuardFailed: A holder with a newer token has written. Roll back the transaction.
            NotHeld: ``held`` was never acquired.
        """
        if hasattr(session, "run_sync"):
            raise InvalidRequest(
                "session: expected a synchronous session; with an AsyncSession, use `await "
                "session.run_sync(fences.guard, lock)`",
                field="session",
            )
        guard = to_guard(held)
        if guard is None or guard.kind in SHARED_KINDS or getattr(held, "shared", False):
            raise InvalidRequest(
                f"held: expected an exclusive grant, such as a lock or a leadership, not {held!r}",
                field="held",
            )
        # In a fixed order, so that two transactions can't deadlock.
        for name in sorted(getattr(held, "names", [guard.name])):
            self._advance_token(session, guard, name)

    def _advance_token(self, session: Session | Connection, guard: Guard, lock: str) -> None:
        """Store a guard's token in the row of one lock, unless that has a newer token."""
        fences, parts = self.table, (guard.kind, guard.namespace, lock)
        name, digest = "/".join(parts), hashlib.sha256("\0".join(parts).encode()).hexdigest()
        advance = (
            update(fences)
            .where(fences.c.digest == digest, fences.c.token <= guard.token)
            .values(token=guard.token)
        )
        if _updates_row(session, advance):
            return
        try:
            with session.begin_nested():
                session.execute(insert(fences).values(digest=digest, name=name, token=guard.token))
        except IntegrityError:  # the row exists: it is newer, or was just inserted
            if _updates_row(session, advance):
                return
            newest = session.execute(select(fences.c.token).where(fences.c.digest == digest))
            token = newest.scalar()
            if token is None:  # this transaction can't see it
                raise
            raise GuardFailed(
                f"{guard.kind} {lock!r}: token {guard.token} is stale; another holder has written "
                f"with token {token}",
                name=lock,
            ) from None


def _updates_row(session: Session | Connection, statement: Update) -> bool:
    """Run an update; return whether it matched a row."""
    return cast("CursorResult[Any]", session.execute(statement)).rowcount > 0
