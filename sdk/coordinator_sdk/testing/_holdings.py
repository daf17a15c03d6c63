"""Track what a program holds and where it acquired it, for tests that must leak nothing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Self

from .._blocking.wrappers import unwrap
from ..consumers import Consumer
from ..schedules import ScheduledRun
from ..services import Registration
from ..sessions import Session
from ._acquirer import Acquirer, Boundary

if TYPE_CHECKING:
    from .. import sync
    from ..client import Client
    from ..sessions import Dependent
    from ._teardowns import Teardowns


class Holdings:
    """Within a ``with``, records where locks, permits, leaderships and registrations are taken."""

    def __init__(self) -> None:
        self._acquired: dict[Dependent, tuple[Session, Acquirer]] = {}

    def __enter__(self) -> Self:
        attach = Session.attach

        def tracking_attach(session: Session, dependent: Dependent) -> None:
            attach(session, dependent)
            self._record(session, dependent)

        self._attach = attach
        self._start = Boundary()
        Session.attach = tracking_attach  # type: ignore[assignment, method-assign]
        return self

    def __exit__(self, *exc: object) -> None:
        Session.attach = self._attach  # type: ignore[method-assign]

    def _record(self, session: Session, dependent: Dependent) -> None:
        former = self._acquired.get(dependent)
        if isinstance(dependent, Registration) and dependent.registrations > 1:
            if former is not None:  # It registers again by itself, and keeps its owner.
                self._acquired[dependent] = session, former[1]
            return
        acquirer = Acquirer()
        if former is not None and not acquirer.call_site:
            acquirer.call_site = former[1].call_site
        self._acquired[dependent] = session, acquirer

    def held(
        self,
        client: Client | sync.Client | None = None,
        since: Boundary | None = None,
        teardowns: Teardowns | None = None,
    ) -> dict[Dependent, str]:
        """Return everything held now, each with its description and where it was acquired.

        Args:
            client: Only what this client holds; all clients by default.
            since: Leaves out what earlier work holds, whenever that work acquired it; by default
                the start of the ``with``.
            teardowns: Leaves out what these may still release.
        """
        connection = None if client is None else unwrap(client)._connection
        held = {}
        for dependent, (session, acquirer) in list(self._acquired.items()):
            # Asked first, because background work releases what it holds before it ends.
            if _is_run_by_client(dependent) or acquirer.is_background(since or self._start):
                continue
            title, call_site = dependent._title, acquirer.call_site
            is_attached = dependent in session._dependents and not session.lost.is_set()
            if not (title and is_attached and connection in (None, session._connection)):
                continue
            if teardowns is None or not teardowns.may_release(dependent, acquirer.functions):
                held[dependent] = f"{title}, acquired at {call_site}" if call_site else title
        return held


def _is_run_by_client(dependent: Dependent) -> bool:
    """Whether it is a scheduled run, or a consumer whose messages go to a handler."""
    if isinstance(dependent, Consumer):
        return bool(dependent._worker._lanes)
    return isinstance(dependent, ScheduledRun)
