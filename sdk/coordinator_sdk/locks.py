"""Locks: held alone or shared, fair, and fenced by the cluster."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, ParamSpec, Self, TypeVar

from msgspec.structs import replace

from ._decorators import remembers_factory, wrap_in_async_with
from ._grants.grants import FREE, HELD, Grant
from ._grants.handover import HandsOver, LeaveRequest, Replaceable
from ._instances.health import CHECK_EVERY, CHECK_FAILURES, health_check
from ._unused import made_here
from .errors import (
    AcquireTimeout,
    Conflict,
    ConnectionLost,
    InvalidRequest,
    LockLost,
    NotApplied,
    NotHeld,
    UnknownOperation,
    UpgradeNeeded,
    WouldDeadlock,
)
from .protocol.kv import Txn
from .protocol.locks import (
    SHARED_LOCKS,
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockGet,
    LockHandOver,
    LockInfo,
    LockList,
    LockRelease,
    LockReleaseResult,
    LockShare,
    LockTicket,
    LockTxn,
    check_set,
    is_of_single_keys,
)
from .protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreRelease,
    SemaphoreTicket,
    check_permits,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Sequence

    from ._instances.health import Check
    from .ops import Op
    from .protocol.kv import Compare, Guard, TxnResult
    from .protocol.requests import ChangeRequest
    from .protocol.tickets import TicketState
    from .sessions import OpenSession

__all__ = ["Lock", "LockSet", "Locks", "Semaphore"]

P = ParamSpec("P")
T = TypeVar("T")


class _Acquirable(Grant):
    """What is taken and given back: a lock, or permits of a semaphore."""

    _lost_error_type = LockLost
    _reason = ""
    _factory: Callable[[], Self]

    async def acquire(self, timeout: float | None = None) -> Self:
        """Take it, waiting in the queue if need be.

        Args:
            timeout: Seconds to wait at most; 0 to try once. None for what this
                object was made with.

        Returns:
            The object itself, held.

        Raises:
            AcquireTimeout: It was not granted in time; the place in the queue is given up.
            WouldDeadlock: This owner has it or waits for it already.
            SessionLost: The session was lost while waiting.
        """
        await self._acquire(timeout)
        return self

    async def try_acquire(self) -> bool:
        """Take it if that needs no waiting.

        Returns:
            Whether it was free; False means that others hold it.

        Raises:
            ConnectionLost: The cluster did not answer, so nobody knows.
        """
        try:
            await self._acquire(0)
        except AcquireTimeout as error:
            if self._is_unanswered:
                raise ConnectionLost(
                    f"{self._full_name}: no answer came, so it is not known whether it is free"
                ) from error
            return False
        return True

    async def _try_acquire_for(self, caller: object) -> bool:
        """The same for a thread, which is the body."""
        return await self.try_acquire()

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorate an asynchronous function, each call of which takes it anew.

        Raises:
            InvalidRequest: It is an ordinary function.
        """
        self._made_at = None
        return wrap_in_async_with(
            lambda: self._factory()._with_own_owner(), function, self._full_name
        )

    async def release(self, *, wait: bool = True) -> None:
        """Give it back; the next in the queue has it in the same moment.

        Args:
            wait: Whether to wait until the cluster has confirmed it. Without, the request leaves
                ahead of the next changes that this client asks for, and is sent until the cluster
                has it or the session has ended. What has an ``owner`` of yours waits all the same.

        Raises:
            LockLost: It was lost before; without ``wait`` only if that is known here.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came within 5 s. It is given back as soon as the cluster
                can be reached, or ends with its session.
        """
        await self._release_or_raise(wait=wait)


class Lock(_Acquirable, Replaceable):
    """A lock that one owner in the whole cluster holds at a time, or several share.

    Made by `Locks.lock`. Use it in ``async with``: it is taken at the start and given back at the
    end, whatever happens in between. Waiters are served in the order in which they asked.

    Those who take it with ``shared=True``, such as readers, hold it together. Who takes it without,
    such as a writer, holds it alone, and can go over to sharing it with `share`.

    A lock can be lost while its holder works: the holder's process stood still, the cluster was
    out of reach for longer than the TTL, or an operator has released it. Then `lost` is set, the
    body is cancelled, and ``async with`` raises `LockLost`. What the body has under way outside
    of its event loop goes on; so pass ``guard=lock`` to writes that need the lock, and the
    cluster refuses them once it has another holder.

    To choose one process that goes on working, such as a scheduler, see `Leadership`. To keep the
    tasks of one process apart, `asyncio.Lock` is enough.

    Attributes:
        shared: Whether it is taken together with others.
    """

    _kind = "locks"
    _noun = "lock"
    _release_request = LockRelease
    _cancel_request = LockCancel
    _ticket_request = LockTicket
    shared = False
    _is_shared_now = False
    _is_set = False

    async def share(self) -> None:
        """Go on with others who share the lock, after holding it alone.

        Nobody else can take it alone in between: a writer goes on as a reader of what it wrote.
        Those who wait to share it, up to the first who wants it alone, get it in the same moment.
        From then on there is another `token`; writes that are still under way with the former one
        are refused. There is no way back: two who wait for each other to let go never would. Give
        the lock back, and take it alone again.

        Raises:
            LockLost: It was lost before.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came in time. The lock is held, alone or with others.
            UpgradeNeeded: Some member of the cluster is of a release that cannot share locks.
        """
        self.check()
        if self._is_token_in_doubt:  # The answer to an earlier try was lost.
            ticket = await self._link.call(LockTicket(self._namespace, self.name, self._ticket))
            self._ticket_changed(ticket)
            self.check()
        assert self._session is not None
        before = self._is_token_in_doubt, self._is_shared_now
        request = LockShare(self._namespace, self.name, self._session.id, self._owner, self._token)
        self._is_token_in_doubt = self._is_shared_now = True
        try:
            ticket = await self._link.call(request)
        except NotHeld as error:
            self._lose(str(error))
            raise self._lost_error() from error
        except NotApplied as error:
            self._is_token_in_doubt, self._is_shared_now = before
            if isinstance(error, UnknownOperation):
                raise self._as_upgrade_needed(error) from error
            raise
        self._is_token_in_doubt = False
        self._ticket_changed(ticket)

    async def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
    ) -> TxnResult:
        """Take the lock, run a transaction, and give the lock back; in one step if it is free.

        Example::

            await client.locks.lock("stock/7").txn(success=[ops.put("stock/7", "3")])

        If nobody has the lock or waits for it, that is one message and one revision. Otherwise this
        waits in the queue as `acquire` does, and the transaction is guarded by the lock. Either way
        nobody else has the lock at the revision of the transaction.

        Args:
            compare: Conditions, made with `coordinator_sdk.ops`, that must all hold.
            success: Operations to run if they do.
            failure: Operations to run if they do not.

        Returns:
            Which list ran, and the answers of its operations in order.

        Raises:
            AcquireTimeout: It was not granted in time; nothing was done.
            GuardFailed: It was granted, and lost again at once; nothing was done.
            InvalidRequest: Too many operations, or a key written twice.
            WouldDeadlock: This owner has it or waits for it already.
            OutcomeUnknown: No answer came; it may have been applied.
        """
        return await self._run_txn(Txn(list(compare), list(success), list(failure)))

    async def _run_txn(self, txn: Txn, caller: object = None) -> TxnResult:
        """The same for a task or thread, which is the body."""
        self._made_at = None
        is_one_step = self._state == FREE and not self.shared and self._health is None
        if is_one_step and is_of_single_keys(txn):
            request = LockTxn(self._namespace, self.name, txn, list(self._names[1:]))
            try:
                return await self._link.call(request)
            except UnknownOperation:
                pass  # The member is of an older release.
            except Conflict as error:
                if type(error) not in (Conflict, UpgradeNeeded):
                    raise
        await self._acquire(caller=caller)
        try:
            txn.guard = self.guard()
            return await self._link.call(txn)
        finally:
            with contextlib.suppress(LockLost):
                await self._release(wait=False)

    def _ticket_failed(self, error: Exception) -> None:
        super()._ticket_failed(self._as_upgrade_needed(error))

    def _as_upgrade_needed(self, error: Exception) -> Exception:
        if isinstance(error, UnknownOperation):
            return UpgradeNeeded(
                f"{self._full_name} can't be shared, or taken with others: the member is of an "
                "older release",
                name=self.name,
            )
        return error

    def _advice(self, holder: Grant) -> str:
        if self._is_set or isinstance(holder, LockSet):
            return "; take it once, at the outermost place that needs it"
        if isinstance(holder, Lock) and holder._is_shared_now and not self.shared:
            return "; take it alone from the start, and `share` it once that is enough"
        return "; make both with `reentrant=True` if one body may take it again"

    def _make_acquire(self, session: int, timeout_ms: int | None) -> ChangeRequest[TicketState]:
        self._is_shared_now, hello = self.shared, self._link.hello
        needs_shared_locks = self.shared or self._is_set
        if needs_shared_locks and hello is not None and SHARED_LOCKS not in hello.features:
            # An older member would overlook what is new, but refuses a request that it can't know.
            return LockShare(self._namespace, self.name, session, self._owner, 1)
        return LockAcquire(
            self._namespace,
            self.name,
            session,
            self._owner,
            self._ticket,
            timeout_ms,
            self._reason,
            follow=True,
            holds=self._holds,
            shared=self.shared,
        )


class LockSet(Lock):
    """Several locks that are taken at once, all or none; made by `Locks.all`.

    Use it like a `Lock`, in ``async with``. Whoever waits for a set has none of its locks until it
    gets all, in the order of asking; so two sets never wait for each other. They end together:
    losing one of them is losing all. So ``guard=held`` proves that all are held.

    ``held["a"]`` is the guard of one of them, with its ``token``.

    Attributes:
        names: The names of the locks.
    """

    names: tuple[str, ...] = ()
    _is_set = True

    def __getitem__(self, name: str) -> Guard:
        """Give the proof that one of them is held, for `KV.put` and other writes.

        Raises:
            KeyError: The lock is not in the set.
            NotHeld: It was never taken.
        """
        if name not in self.names:
            raise KeyError(name)
        return replace(self.guard(), name=name)

    @property
    def _full_name(self) -> str:
        return f"set of locks {', '.join(map(repr, self.names))}"

    @property
    def _names(self) -> tuple[str, ...]:
        return self.names

    def _make_acquire(self, session: int, timeout_ms: int | None) -> ChangeRequest[TicketState]:
        request = super()._make_acquire(session, timeout_ms)
        if isinstance(request, LockAcquire):
            request.also = list(self.names[1:])
        return request


class ReentrantLock(Lock):
    """A lock that the task or thread which has it can take again; made by `Locks.lock`.

    The cluster knows one owner and one grant, that of the first object. It is given back once it
    was left as often as it was taken.
    """

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._reentries = 0
        self._outer: ReentrantLock | None = None
        """Whose grant this object uses, if it was taken by another one before."""
        self._nested: list[ReentrantLock] = []
        """Those that use the grant of this one."""

    @property
    def asked_to_leave(self) -> LeaveRequest:
        """Whether somebody wants the lock to be handed over; the same for all that use a grant."""
        return super().asked_to_leave if self._outer is None else self._outer.asked_to_leave

    def _reenter(self, caller: object) -> bool:
        """Take it once more if this body has it, and tell whether it has.

        Raises:
            WouldDeadlock: The body shares it, and wants it alone now.
        """
        self._made_at = None
        taken = self._sessions.bodies.get(caller, ())
        held = [grant for grant in taken if grant.held and self._overlaps(grant)]
        if not held or not isinstance(outer := held[-1], ReentrantLock):
            return False
        if outer._is_shared_now and not self.shared:
            raise self._deadlock_error(outer)
        if outer is not self and self._outer is not outer:
            if self._state != FREE:
                return False
            self._outer, self._state = outer, HELD
            self._session, self._owner, self._token = outer._session, outer._owner, outer._token
            self.lost.clear()
            self.reason_lost = ""
            outer._nested.append(self)
        self._reentries += 1
        return True

    def _exit_nested(self) -> bool:
        """Give it back once, and tell whether the body still has it."""
        if not self._reentries:
            return False
        self._reentries -= 1
        if self._outer is not None and not self._reentries:
            self._outer._nested.remove(self)
            self._detach()
            self._token = 0
        return True

    def _detach(self) -> None:
        self._outer, self._state, self._reentries = None, FREE, 0

    def _lose(self, reason: str) -> None:
        super()._lose(reason)
        self._reentries = 0
        self._lose_nested(reason)

    def _lose_nested(self, reason: str) -> None:
        nested, self._nested = self._nested, []
        for lock in nested:
            lock._detach()
            lock.reason_lost = reason
            lock.lost.set()

    async def share(self) -> None:
        """Go on with others who share the lock; see `Lock.share`.

        Raises:
            WouldDeadlock: A body around this one still needs it alone.
        """
        if self._reentries or self._nested:
            raise WouldDeadlock(
                f"lock {self.name!r} was taken more than once, and the body around may still need "
                "it alone: share it there",
                name=self.name,
            )
        await super().share()

    async def _acquire(self, timeout: float | None = None, caller: object = None) -> None:
        caller = caller or asyncio.current_task()
        if not self._reenter(caller):
            await super()._acquire(timeout, caller)
            self._register_caller(caller)

    async def _try_acquire_for(self, caller: object) -> bool:
        if self._reenter(caller):
            return True
        if not await self.try_acquire():
            return False
        self._unregister_caller()
        self._register_caller(caller)
        return True

    async def _release(self, *, wait: bool = True) -> bool:
        if self._exit_nested():
            return True
        self._lose_nested("it was given back by the body around")
        self._unregister_caller()
        return await super()._release(wait=wait)

    async def _enter(self, caller: object) -> None:
        await self._acquire(caller=caller)

    async def _leave(self, *_: object) -> None:
        if not self._exit_nested():
            await super()._leave()

    async def __aenter__(self) -> Self:
        if self._reenter(asyncio.current_task()):
            return self
        return await super().__aenter__()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if not self._exit_nested():
            await super().__aexit__(kind, error, trace)


class Semaphore(_Acquirable):
    """Permits of a semaphore, of which there are as many as its limit; made by `Locks.semaphore`.

    Use it like a `Lock`, in ``async with``: the permits are taken at the start and given back at
    the end. Who waits is served in the order of asking, a large request as well as a small one.
    Permits can be lost as a lock can, and have a fencing token for ``guard=`` of their own.

    One object is one owner. Make one for each task that needs permits.

    Attributes:
        limit: How many permits there are, as this program says.
        permits: How many of them this object takes.
    """

    _kind = "semaphores"
    _noun = "semaphore"
    _release_request = SemaphoreRelease
    _cancel_request = SemaphoreCancel
    _ticket_request = SemaphoreTicket
    limit = 1
    permits = 1

    def _is_blocked_by(self, held: list[Grant]) -> bool:
        return self.permits + sum(s.permits for s in held if isinstance(s, Semaphore)) > self.limit

    def _make_acquire(self, session: int, timeout_ms: int | None) -> SemaphoreAcquire:
        return SemaphoreAcquire(
            self._namespace,
            self.name,
            session,
            self._owner,
            self.limit,
            self.permits,
            self._ticket,
            timeout_ms,
            self._reason,
            follow=True,
            holds=self._holds,
        )


class Locks(HandsOver[LockInfo]):
    """Locks and semaphores; `Client.locks`."""

    _kind = "locks"
    _get_request = LockGet
    _list_request = LockList
    _hand_over_request = LockHandOver

    @remembers_factory
    def lock(
        self,
        name: str,
        *,
        shared: bool = False,
        reentrant: bool = False,
        timeout: float | None = None,
        ttl: float = DEFAULT_TTL,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> Lock:
        """Make a lock object; nothing is sent yet.

        Example::

            async with client.locks.lock("nightly-report", timeout=5) as lock:
                await client.kv.put("reports/last", b"...", guard=lock)

        Args:
            name: Name of the lock.
            shared: Hold it together with others who say so, too, such as all who only read. Who
                does not say so holds it alone.
            reentrant: Let the task or thread that has it take it again, through this object or
                another one that says so. It is given back at the end of the outermost body.
            timeout: Seconds to wait for it at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes it from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: Why it is taken, shown to operators.
            session: The session that keeps it; the shared one of ``ttl`` unless given.
            check: Tells whether this process can do the work, as in `Services.register`. The lock
                is asked for once that passes, and lost when it fails.
            every: Seconds from one check to the next.
            failures: How many checks of the holder in a row have to fail.

        Returns:
            The lock, not yet taken: use it in ``async with``, or call `Lock.acquire`.
        """
        kind = ReentrantLock if reentrant else Lock
        lock = kind(self, name, timeout, ttl, owner, session)
        lock.shared, lock._reason = shared, reason
        if check is not None:
            lock._health = health_check(check, every, failures)
        return made_here(lock)

    @remembers_factory
    def all(
        self,
        *names: str,
        shared: bool = False,
        timeout: float | None = None,
        ttl: float = DEFAULT_TTL,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> LockSet:
        """Make an object that takes several locks at once, all or none; nothing is sent yet.

        Example::

            async with client.locks.all("anna", "ben", timeout=10) as held:
                await client.kv.put("transfers/last", b"...", guard=held)

        Args:
            names: Names of the locks, in any order.
            shared: Hold each of them together with others who say so, too.
            timeout: Seconds to wait for all at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes them from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: Why they are taken, shown to operators.
            session: The session that keeps them; the shared one of ``ttl`` unless given.
            check: As in `lock`.
            every: As in `lock`.
            failures: As in `lock`.

        Returns:
            The locks, not yet taken: use it in ``async with``, or call `Lock.acquire`.

        Raises:
            InvalidRequest: There is no name, too many, or one of them twice.
        """
        if not names or not all(isinstance(name, str) for name in names):
            raise InvalidRequest(
                'names: write them one by one, as in `all("anna", "ben")` or `all(*names)`',
                field="names",
            )
        check_set(names, "names")
        locks = LockSet(self, names[0], timeout, ttl, owner, session)
        locks.names, locks.shared, locks._reason = names, shared, reason
        if check is not None:
            locks._health = health_check(check, every, failures)
        return made_here(locks)

    @remembers_factory
    def semaphore(
        self,
        name: str,
        *,
        limit: int,
        permits: int = 1,
        timeout: float | None = None,
        ttl: float = DEFAULT_TTL,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
    ) -> Semaphore:
        """Make an object that takes permits of a semaphore; nothing is sent yet.

        Example::

            async with client.locks.semaphore("gpu", limit=4, permits=2) as permit:
                await client.kv.put("gpu/last", b"...", guard=permit)

        Args:
            name: Name of the semaphore. A lock of the same name is something else.
            limit: How many permits there are in the whole cluster. All programs have to say the
                same, or `LimitDiffers` is raised; `Semaphores.resize` changes it while they run.
            permits: How many to take.
            timeout: Seconds to wait for them at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes them from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: What they are taken for, shown to operators.
            session: The session that keeps them; the shared one of ``ttl`` unless given.

        Returns:
            The permits, not yet taken: use it in ``async with``, or call `Semaphore.acquire`.

        Raises:
            InvalidRequest: There can't be so many permits.
        """
        check_permits(limit, permits)
        semaphore = Semaphore(self, name, timeout, ttl, owner, session)
        semaphore.limit, semaphore.permits, semaphore._reason = limit, permits, reason
        return made_here(semaphore)

    async def force_release(
        self, name: str, reason: str, *, token: int = 0, ticket: str = ""
    ) -> LockReleaseResult:
        """Take a lock from its holder, or from all who share it; they are told at once.

        Args:
            name: Name of the lock.
            reason: Why, for the holder and for the record.
            token: Only if it is still held with this token; 0 for whoever holds it.
            ticket: Only from whom has this ticket, as `get` tells it; empty for all who share it.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with this token or ticket.
        """
        hello = self._link.hello
        knows_tickets = hello is not None and SHARED_LOCKS in hello.features
        if ticket and not token and not knows_tickets:
            # Older members overlook the ticket, but not the token. No grant has token 1.
            state = await self._link.call(LockTicket(self._namespace, name, ticket))
            token = state.token or 1
        request = LockForceRelease(self._namespace, name, reason, token, ticket)
        return await self._link.call(request)
