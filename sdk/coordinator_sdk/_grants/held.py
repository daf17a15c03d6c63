"""What grants and the runs of jobs have in common: a fencing token, a guard and a loss."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from .._connection.losses import LossEvent
from ..errors import (
    CoordinatorError,
    GuardFailed,
    NotHeld,
    SessionLost,
)
from ..protocol.kv import Guard

if TYPE_CHECKING:
    import asyncio

    from .._parts.listing import Grants
    from ..sessions import Session
    from .cancel_on_loss import Body, ThreadBody


class Held:
    """A lock, leadership or run that this process holds with a fencing token.

    Attributes:
        name: Its name.
        lost: Set if it is lost while held.
    """

    _kind: ClassVar[str]
    _noun: ClassVar[str]
    _lost_error_type: ClassVar[type[SessionLost]]

    def __init__(self, domain: Grants[Any], name: str, owner: str = "") -> None:
        self.name: str = name
        self.lost: asyncio.Event = LossEvent(self)
        self._reason_lost: str = ""
        self._connection = domain._connection
        self._sessions = domain._sessions
        self._namespace = domain._namespace
        self._owner = owner
        self._token = 0
        self._session: Session | None = None
        self._body: Body | ThreadBody | None = None

    @property
    def _full_name(self) -> str:
        """Its description in error messages."""
        return f"{self._noun} {self.name!r}"

    @property
    def token(self) -> int:
        """The fencing token, which increases with every grant; 0 while it is not held."""
        return self._token

    @property
    def held(self) -> bool:
        """Whether it is certainly held at this moment."""
        return not self.lost.is_set() and self._is_granted()

    @property
    def reason_lost(self) -> str:
        """Why it was lost; empty until then."""
        return self._notice_loss()

    @reason_lost.setter
    def reason_lost(self, reason: str) -> None:
        self._reason_lost = reason

    def _is_granted(self) -> bool:
        """Return whether it has been acquired and has not ended, regardless of the clock."""
        return bool(self._token)

    def _notice_loss(self) -> str:
        session = self._session
        reason = session.reason if session is not None and self._token else ""
        return self._reason_lost or reason

    def _handle_losses(self) -> None:
        """Handle the losses that the program may already know of; runs in the event loop."""
        # The session has a newer connection if this object has outlived an event loop.
        connection = self._connection if self._session is None else self._session._connection
        if connection.deferred_losses:
            connection.handle_losses()

    @property
    def _title(self) -> str:
        """Its description in reports of a loss; empty while it is not held."""
        return self._full_name if self._token else ""

    def check(self) -> None:
        """Raise unless it is still held; this only reads the clock, and sends nothing.

        Call it before a step that must not run without it. It can still be lost between this call
        and the step, so a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost. The subclass is `LockLost`, `LeadershipLost` or `JobLost`.
            NotHeld: It was never acquired, or has been released.
        """
        if self.lost.is_set() or not self._is_granted():
            raise self._unusable_error()

    def guard(self) -> Guard:
        """Return the proof that it is held, for `KV.put` and other writes.

        Raises:
            NotHeld: It was never acquired.
            GuardFailed: It was given up, for example at its time limit.
        """
        proof = self._proof()
        if reason := self._notice_overrun():  # The cluster may still accept the proof.
            raise GuardFailed(f"{self._full_name} was lost: {reason}", name=self.name)
        return proof

    def _proof(self) -> Guard:
        token, session = self._token, self._session  # Another thread may be releasing it.
        if not token or session is None:
            raise self._not_held_error()
        return Guard(self._kind, self._namespace, self.name, token, session.id, self._owner)

    def _notice_overrun(self) -> str:
        """Return the reason if it is given up, as at a time limit; any thread may call this."""
        return ""

    def _unusable_error(self) -> CoordinatorError:
        # In a forked child, `lost` is set on an object that has never been held there.
        was_lost = self.lost.is_set() and self._session is not None
        return self._lost_error() if was_lost else self._not_held_error()

    def _not_held_error(self) -> NotHeld:
        advice = (
            "acquire it first, or use the object that acquired it; each object is a separate owner"
            if self._session is None
            else "it was already released or was not granted; use it only inside its `with` block"
        )
        return NotHeld(f"{self._full_name} is not held by this object: {advice}", name=self.name)

    def _lost_error(self) -> SessionLost:
        session, reason = self._session, self.reason_lost
        return self._lost_error_type(
            f"{self._full_name} was lost: {session._explain(reason) if session else reason}",
            name=self.name,
            reason=reason,
        )
