"""Elections: one leader out of many candidates."""

from __future__ import annotations

from typing import TYPE_CHECKING, Self

from ._arguments import Bytes, to_bytes
from ._grants.handover import HandsOver, Replaceable
from ._instances.health import CHECK_EVERY, CHECK_FAILURES, health_check
from ._reader import Reader
from ._streams import LeaderStream
from ._unused import made_here
from .errors import LeadershipLost, NotHeld
from .protocol.elections import (
    ElectionCampaign,
    ElectionCancel,
    ElectionChange,
    ElectionGet,
    ElectionHandOver,
    ElectionInfo,
    ElectionList,
    ElectionProclaim,
    ElectionResign,
    ElectionResult,
    ElectionTicket,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from ._instances.health import Check
    from .sessions import OpenSession

__all__ = ["ElectionWatch", "Elections", "Leadership"]


class Leadership(Replaceable):
    """A term of leadership; made by `Elections.lead`.

    Use it in ``async with``: the process stands for election at the start, leads in the body, and
    resigns at the end. The other candidates wait, and the first of them leads when the term ends.
    The leader proclaims a value, such as its address, which everybody can read and observe.

    A term can end while the leader works, for the same reasons as a `Lock` can be lost. Then
    `lost` is set, the body is cancelled, and ``async with`` raises `LeadershipLost`. Pass
    ``guard=term`` to writes that only the leader may make.

    An operator who wants another leader, say for a deployment, asks this one to leave: see
    `asked_to_leave`, and `Elections.hand_over`.

    For work that ends soon, and that everybody does in turn, take a `Lock`.
    """

    _kind = "elections"
    _noun = "leadership"
    _lost_error_type = LeadershipLost
    _release_request = ElectionResign
    _cancel_request = ElectionCancel
    _ticket_request = ElectionTicket
    _value = b""

    @property
    def value(self) -> bytes:
        """What this candidate proclaims."""
        return self._value

    async def campaign(self, timeout: float | None = None) -> Self:
        """Stand for election, and wait until elected.

        Args:
            timeout: Seconds to wait at most; 0 to try once. None for what `Elections.lead`
                was given.

        Returns:
            The term itself.

        Raises:
            AcquireTimeout: Not elected in time; the candidacy is withdrawn.
            SessionLost: The session was lost while waiting.
        """
        await self._acquire(timeout)
        return self

    async def proclaim(self, value: Bytes) -> ElectionResult:
        """Change what the leader proclaims, without a new election.

        Raises:
            LeadershipLost: This term has ended.
            NotHeld: Never elected, or resigned.
        """
        if not self.held:
            self.check()
        assert self._session is not None
        proclaimed = to_bytes(value, "value")
        request = ElectionProclaim(
            self._namespace, self.name, self._session.id, self._owner, self._token, proclaimed
        )
        try:
            result = await self._link.call(request)
        except NotHeld as error:
            self._lose(str(error))
            raise self._lost_error() from error
        self._value = proclaimed
        return result

    async def resign(self) -> None:
        """Give leadership up; the next candidate leads in the same moment.

        Raises:
            LeadershipLost: It was lost before.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came within 5 s. It is given up as soon as the cluster can
                be reached, or ends with its session.
        """
        await self._release_or_raise()

    def _make_acquire(self, session: int, timeout_ms: int | None) -> ElectionCampaign:
        return ElectionCampaign(
            self._namespace,
            self.name,
            session,
            self._owner,
            self._value,
            self._ticket,
            timeout_ms,
            follow=True,
            holds=self._holds,
        )


class ElectionWatch(Reader[ElectionChange]):
    """The changes of leadership of an election; made by `Elections.observe`."""


class Elections(HandsOver[ElectionInfo]):
    """Elections; `Client.elections`."""

    _kind = "elections"
    _get_request = ElectionGet
    _list_request = ElectionList
    _hand_over_request = ElectionHandOver

    def lead(
        self,
        name: str,
        *,
        value: Bytes = b"",
        timeout: float | None = None,
        ttl: float = DEFAULT_TTL,
        owner: str | None = None,
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> Leadership:
        """Stand for election; nothing is sent yet.

        Example::

            async with client.elections.lead("scheduler", value=b"host-7") as term:
                while not term.asked_to_leave:
                    await run_one_job(guard=term)

        Args:
            name: Name of the election.
            value: What to proclaim once elected.
            timeout: Seconds to wait at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster replaces a leader that is gone.
            owner: Name of the candidate within the session; one for each object unless given.
            session: The session that keeps it; the shared one of ``ttl`` unless given.
            check: Tells whether this process can do the work, as in `Services.register`. It stands
                once that passes, and loses the leadership when it fails.
            every: Seconds from one check to the next.
            failures: How many checks of the leader in a row have to fail.

        Returns:
            The term, not yet begun: use it in ``async with``, or call `Leadership.campaign`.
        """
        term = Leadership(self, name, timeout, ttl, owner, session)
        term._value = to_bytes(value, "value")
        term._health = health_check(check, every, failures)
        return made_here(term)

    def observe(self, name: str, *, start_revision: int = 0) -> ElectionWatch:
        """Follow every change of leadership, the current state first.

        Args:
            name: Name of the election.
            start_revision: Report what happened after it; 0 begins with the current state.

        Returns:
            An asynchronous iterator of changes. Should history be gone after a long outage,
            it goes on with the state of then.
        """
        stream = LeaderStream(self._namespace, name, start_revision)
        return made_here(ElectionWatch(self._link, stream))
