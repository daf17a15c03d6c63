"""Elections: one leader out of many candidates."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Self, TypeVar

from ._base.arguments import Bytes, Duration, to_bytes
from ._base.health import CHECK_EVERY, CHECK_FAILURES, health_check
from ._base.targets import target_in
from ._base.unused_warnings import warn_if_unused
from ._base.work import Work
from ._connection.client_stream import ClientStream
from ._grants.campaigns import Campaign
from ._grants.handover import HandsOver
from ._grants.serving import Serving, admitted
from ._parts.reader import Reader, Receives
from .errors import Compacted, CoordinatorError, LeadershipLost, NotHeld
from .protocol._owners import LEADER
from .protocol.elections import (
    ElectionCampaign,
    ElectionCancel,
    ElectionChange,
    ElectionGet,
    ElectionHandOver,
    ElectionInfo,
    ElectionList,
    ElectionObserve,
    ElectionProclaim,
    ElectionResign,
    ElectionResult,
    ElectionTicket,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from contextlib import AbstractAsyncContextManager

    from msgspec import Raw

    from ._base.health import Check
    from .protocol.requests import BaseRequest
    from .sessions import OpenSession

__all__ = ["ElectionWatch", "Elections", "Leadership"]

_T = TypeVar("_T")


class Leadership(Serving):
    """A term of leadership; created by `Elections.lead`.

    Use it in ``async with``: the process campaigns on entry, leads in the body, and resigns on
    exit. The other candidates wait, and the first of them takes over when the term ends. The leader
    proclaims a value, such as its address, which any client can read and observe.

    Leadership can be lost for the same reasons as a `Lock`. Then `lost` is set, the body is
    cancelled, and ``async with`` raises `LeadershipLost`. Pass ``guard=term`` to writes that only
    the leader may make.

    An operator can ask the leader to step down, for example before a deployment; see
    `asked_to_leave` and `Elections.hand_over`.

    For short work that all processes do in turn, use a `Lock` instead.
    """

    _kind = "elections"
    _is_background = True
    _noun = "leadership"
    _lost_error_type = LeadershipLost
    _release_request = ElectionResign
    _cancel_request = ElectionCancel
    _ticket_request = ElectionTicket
    _value = b""

    @property
    def _place(self) -> tuple[str, int, int]:
        return LEADER + self.name, 1, 0

    @property
    def value(self) -> bytes:
        """The value that this candidate proclaims."""
        return self._value

    async def campaign(self, timeout: Duration | None = None) -> Self:
        """Become a candidate, and wait until elected.

        Args:
            timeout: Maximum seconds to wait; 0 to try once. None uses the timeout passed to
                `Elections.lead`.

        Returns:
            This object, now leading.

        Raises:
            AcquireTimeout: Not elected in time; the candidacy is withdrawn.
            SessionLost: The session was lost while waiting.
        """
        await self._acquire(timeout)
        return self

    async def proclaim(self, value: Bytes) -> ElectionResult:
        """Change the leader's value without a new election.

        Raises:
            LeadershipLost: This term has ended.
            NotHeld: Never elected, or resigned.
        """
        self.check()
        assert self._session is not None
        proclaimed = to_bytes(value, "value")
        request = ElectionProclaim(
            self._namespace, self.name, self._session.id, self._owner, self._token, proclaimed
        )
        try:
            result = await self._connection.call(request)
        except NotHeld as error:
            self._lose(str(error))
            raise self._lost_error() from error
        self._value = proclaimed
        return result

    async def resign(self) -> None:
        """Give up leadership; the next candidate takes over in the same revision.

        Raises:
            LeadershipLost: Leadership had already been lost.
            NotHeld: This object is not the leader.
            OutcomeUnknown: No answer came within 5 s. The term ends as soon as the cluster is
                reachable again, or when its session ends.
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


class _LeaderStream(ClientStream[ElectionChange]):
    """Every change of the leadership of an election."""

    def __init__(self, namespace: str, name: str, start_revision: int = 0) -> None:
        super().__init__()
        self._namespace, self._name = namespace, name
        self._seen = start_revision

    def request(self) -> BaseRequest[Any]:
        return ElectionObserve(
            self._namespace, self._name, start_revision=self._seen, credit=self.room()
        )

    def deliver(self, raw: Raw) -> None:
        change = ElectionObserve.decode_item(raw)
        if change.revision > self._seen:
            self._seen = change.revision
            self.items.append(change)
            self._notify()
        else:
            self.owed += 1
        self._establish()

    def survives(self, error: CoordinatorError) -> bool:
        if isinstance(error, Compacted) and self._seen:
            self._seen = 0  # compacted: continue from the current state
            return True
        return False


class ElectionWatch(Reader[ElectionChange], Receives[ElectionChange]):
    """An iterator over the changes of an election's leader; created by `Elections.observe`."""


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
        timeout: Duration | None = None,
        ttl: Duration = DEFAULT_TTL,
        owner: str | None = None,
        session: OpenSession | None = None,
        check: Check | None = None,
        every: Duration = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> Leadership:
        """Create a candidacy; nothing is sent until the campaign starts.

        Example::

            async with client.elections.lead("scheduler", value=b"host-7") as term:
                while not term.asked_to_leave:
                    await run_one_job(guard=term)

        Args:
            name: Name of the election.
            value: The value to proclaim once elected.
            timeout: Maximum seconds to wait; None to wait forever, 0 to try once.
            ttl: Seconds after which the cluster replaces an unresponsive leader.
            owner: Name of the candidate within the session; by default unique to each campaign.
            session: The session that holds it; by default the client's shared session for ``ttl``.
            check: A health check, as in `Services.register`. The campaign starts only once the
                check passes, and leadership is lost when it fails.
            every: Seconds between health checks.
            failures: Number of consecutive failed checks after which the leader steps down.

        Returns:
            The term, not yet begun: use it in ``async with``, or call `Leadership.campaign`.
        """
        term = Leadership(self, name, timeout, ttl, owner, session)
        term._value = to_bytes(value, "value")
        term._health = health_check(check, every, failures)
        return term

    async def run(
        self,
        name: str,
        function: Callable[[Leadership], Awaitable[_T]],
        *,
        value: Bytes = b"",
        timeout: Duration | None = None,
        ttl: Duration = DEFAULT_TTL,
        owner: str | None = None,
        session: OpenSession | None = None,
        check: Check | None = None,
        every: Duration = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> _T:
        """Call a function whenever this process leads, until the function finishes.

        Example::

            await client.elections.run("scheduler", schedule)

        The function is cancelled if leadership is lost. The process campaigns again after a loss,
        a hand-over or an outage of any length. If the function raises, the process resigns, logs
        the error, and campaigns again after a pause that doubles from 1 s to 60 s.

        On SIGTERM, unless the program handles that signal itself, the function is cancelled. Once
        it has ended, the process terminates, and its last will resigns the term.

        Args:
            name: Name of the election.
            function: Called with the `Leadership` of each term. It should return soon after
                ``term.asked_to_leave`` is set.
            value: See `lead`.
            timeout: Maximum seconds to wait for each term; None to wait forever, 0 to try once.
            ttl: See `lead`.
            owner: See `lead`.
            session: See `lead`.
            check: See `lead`.
            every: See `lead`.
            failures: See `lead`.

        Returns:
            The function's result, once it returns without having lost leadership or been asked to
            leave. The next candidate then leads.

        Raises:
            InvalidRequest: An argument is invalid.
            ClientClosed: The client has been closed.
            ClusterMismatch: The cluster was replaced, so the program needs a new client.
            AcquireTimeout: Not elected within ``timeout``.
            SessionLost: The given ``session`` has ended.
        """
        work = Work(function, is_async=True, argument="function", leads=True, prefers_term=True)
        lead = partial(
            self.lead,
            name,
            value=value,
            ttl=ttl,
            owner=owner,
            session=session,
            check=check,
            every=every,
            failures=failures,
        )
        campaign = Campaign(work, lead, self._connection.here(), timeout)
        with campaign.workers.campaigning(campaign):
            result: _T = await campaign.run()
        return result

    def term(self, name: str) -> AbstractAsyncContextManager[Leadership]:
        """Give a route the term that this process serves, and keep it until the block ends.

        It is to `Leadership.serve` and `to_leader` what `Groups.part` is to shards.

        Raises:
            Misdirected: This process does not serve the election.
        """
        return admitted(self._connection, target_in(LEADER, name))

    def _settle(self) -> None:
        for campaign in self._connection.workers.campaigns.copy():
            campaign.stop_waiting()

    def observe(self, name: str, *, start_revision: int = 0) -> ElectionWatch:
        """Follow every change of leadership, starting with the current state.

        Args:
            name: Name of the election.
            start_revision: Report the changes after this revision; 0 starts with the current state.

        Returns:
            An asynchronous iterator of changes. If history was compacted during a long outage, it
            continues from the current state.
        """
        stream = _LeaderStream(self._namespace, name, start_revision)
        return warn_if_unused(ElectionWatch(self._connection, stream))
