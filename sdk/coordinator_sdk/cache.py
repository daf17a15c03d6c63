"""A local copy of keys and services, which is read without ``await`` and tells its age."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import random
import time
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, Self

from ._arguments import key_range, texts, to_bytes, to_milliseconds
from ._connection.clock import now
from ._copy import CopyScope, LocalCopy
from ._copy_file import CopyFile, StoredCopy, boot_id
from ._unused import Unused
from .errors import (
    ClientClosed,
    ClusterMismatch,
    Compacted,
    ConnectionLost,
    CoordinatorError,
    FutureRevision,
    InvalidRequest,
    NoLeader,
    Stale,
    UpgradeNeeded,
)
from .picker import Picker
from .protocol.kv import KeyValue, Progress
from .protocol.services import PASSING, PROGRESS, WARNING, Instance

if TYPE_CHECKING:
    import os
    from collections.abc import Sequence

    from ._arguments import Bytes
    from ._connection.connection import ClusterConnection
    from .client import Client

__all__ = ["Cache"]

CONFIRM_SECONDS: Final = 2.0
"""How often the cluster is asked whether the copy has everything."""
STALENESS_MS: Final = 500
"""How old the answer may be: so members ask the leader twice a second, however many clients ask."""
OPEN_SECONDS: Final = 5.0
"""How long the cluster has to answer a copy that begins with nothing."""
DISK_OPEN_SECONDS: Final = 1.0
"""The same for one that has a copy on disk."""
STORE_SECONDS: Final = 30.0
"""How often a copy that does not change is written again, for its age."""
TORN_SECONDS: Final = 0.2
"""While one watch after the other has news, so often are the others asked at most."""
ASK_AGAIN_SECONDS: Final = 0.02
"""The first pause after the watches could not tell how far they are; doubled up to the next."""
ASK_AGAIN_SECONDS_MAX: Final = 0.5

_PHASE: Final = random.random()
"""All copies of a process ask at once, in one frame; processes do not."""
_FIRST_REVISION: Final = 1
_NOBODY: Final[dict[str, Instance]] = {}


class _Awaited(NamedTuple):
    """Somebody who waits for a revision."""

    revision: int
    since: float
    future: asyncio.Future[None]


_log = logging.getLogger("coordinator_sdk")


class Cache(Unused):
    """A local copy of keys and instances, always as they were at one revision.

    Made by `Client.cache`; used in ``async with``. Reading takes no ``await``, and goes on while
    the cluster is away.

    Attributes:
        restarts: How often the copy began anew with another cluster, as after a restore.
    """

    def __init__(
        self,
        client: Client,
        prefixes: Sequence[Bytes],
        services: Sequence[str],
        disk: str | os.PathLike[str] | None,
        ranges: Sequence[tuple[bytes, bytes]] = (),
    ) -> None:
        """See `Client.cache`; ``ranges`` are bounds of more keys, for the SDK's own copies."""
        self._client = client
        self._prefixes = tuple(dict.fromkeys(to_bytes(prefix, "prefixes") for prefix in prefixes))
        names = tuple(dict.fromkeys(texts(services, "services")))
        if not self._prefixes and not names and not ranges:
            raise InvalidRequest("prefixes: name some keys or services", field="prefixes")
        if "" in names:
            raise InvalidRequest("services: a name is empty", field="services")
        of_prefixes = (key_range(None, prefix, None) for prefix in self._prefixes)
        self._scope = CopyScope((*of_prefixes, *ranges), client.namespace, names)
        urls = [endpoint.url for endpoint in client._endpoints]
        self._file = None if disk is None else CopyFile(disk, self._scope, urls)
        self._copy = LocalCopy()
        self._cluster = 0
        self._own_link: ClusterConnection | None = None
        self._confirmed_at = float("-inf")
        self._is_confirmed = self._is_from_disk = False
        self._news = asyncio.Event()
        self._awaited: list[_Awaited] = []
        self._task: asyncio.Task[None] | None = None
        self._storing: asyncio.Task[None] | None = None
        self._stored = (0, 0.0)
        self._is_told = False
        self.restarts: int = 0

    # ------------------------------------------------------------- reading

    @property
    def revision(self) -> int:
        """The revision that everything in the copy is of."""
        return self._copy.revision

    @property
    def age(self) -> float:
        """Seconds since the cluster last confirmed that the copy lacks nothing.

        Below 3 while all is well; infinite if it is not known.
        """
        return max(0.0, now() - self._confirmed_at)

    @property
    def source(self) -> Literal["live", "memory", "disk"]:
        """Where the copy stands.

        ``live`` while the cluster confirms it; ``memory`` when it does not; ``disk`` if it has not
        answered since the start.
        """
        if self._is_from_disk:
            return "disk"
        return "live" if self._is_confirmed and self._link.connected else "memory"

    def get(self, key: Bytes, *, max_age: float | None = None) -> KeyValue | None:
        """Read one key.

        Args:
            key: The key; it begins with one of the copy's prefixes.
            max_age: How old the copy may be, in seconds; None for any age.

        Returns:
            The record, or None if the key does not exist.

        Raises:
            Stale: The copy is older.
            InvalidRequest: The copy does not have such keys.
        """
        wanted = to_bytes(key, "key")
        self._check_prefix(wanted, "key")
        self._check_age(max_age)
        return self._copy.keys.get(wanted)

    def range(self, *, prefix: Bytes, max_age: float | None = None) -> list[KeyValue]:
        """Read all keys that begin with a prefix, in their order.

        Args:
            prefix: The prefix; it begins with one of the copy's.
            max_age: See `get`.

        Raises:
            Stale: The copy is older.
            InvalidRequest: The copy does not have such keys.
        """
        start = to_bytes(prefix, "prefix")
        self._check_prefix(start, "prefix")
        self._check_age(max_age)
        with self._copy.lock:
            records = list(self._copy.keys.items())
        return [record for key, record in sorted(records) if key.startswith(start)]

    def instances(
        self,
        service: str,
        *,
        statuses: Sequence[str] = (PASSING, WARNING),
        max_age: float | None = None,
    ) -> list[Instance]:
        """Read the instances of a service.

        Args:
            service: Name of the service; one of the copy's.
            statuses: Only instances in one of them; ``["*"]`` for all.
            max_age: See `get`.

        Raises:
            Stale: The copy is older.
            InvalidRequest: The copy does not have the service.
        """
        self._check_service(service)
        wanted = texts(statuses, "statuses")
        self._check_age(max_age)
        with self._copy.lock:
            several = sorted(self._copy.services.get(service, {}).items())
        return [instance for _, instance in several if "*" in wanted or instance.status in wanted]

    def picker(self, service: str, *, zone: str = "") -> Picker:
        """Choose among the instances of a service, for one call after the other.

        By weight, the less busy of two. An instance that has failed five times in a row is put
        aside for 30 s, but never more than half of them.

        Args:
            service: Name of the service; one of the copy's.
            zone: Where this process runs: instances there come first.

        Raises:
            InvalidRequest: The copy does not have the service.
        """
        self._check_service(service)

        def find() -> dict[str, Instance]:
            self._check_age(None)
            return self._copy.services.get(service, _NOBODY)

        return Picker(service, find, zone=zone)

    def _check_service(self, service: str) -> None:
        if service not in self._scope.services:
            has = ", ".join(self._scope.services) or "none"
            raise InvalidRequest(
                f"service: this copy does not have {service!r}; it has {has}", field="service"
            )

    def _check_prefix(self, key: bytes, field: str) -> None:
        if not key.startswith(self._prefixes):
            has = ", ".join(repr(prefix.decode(errors="replace")) for prefix in self._prefixes)
            raise InvalidRequest(
                f"{field}: this copy has keys that begin with {has or 'nothing'}", field=field
            )

    def _check_age(self, max_age: float | None) -> None:
        if not self._copy.revision:
            raise self._not_open()
        if max_age is None:
            return
        to_milliseconds(max_age, "max_age")
        age = self.age
        if age > max_age:
            raise Stale(f"the local copy is {age:.1f} s old, older than {max_age:g} s", age=age)

    def _not_open(self) -> ClientClosed:
        return ClientClosed(f"the copy is not open: use it in `{self._link.entered_by}`")

    async def reached(self, revision: int, *, timeout: float | None = None) -> None:
        """Wait until the copy has a write, whoever made it.

        Args:
            revision: The revision of the write: ``revision`` of what `KV.put` and the like return.
            timeout: Seconds to wait at most; None for as long as it takes.

        Raises:
            Stale: The time has passed.
            FutureRevision: The cluster has no such revision.
            ClientClosed: The copy or its client was closed.
            InvalidRequest: It is no revision.
        """
        if not isinstance(revision, int):
            raise InvalidRequest(
                f"revision: expected a number, as in `reached(written.revision)`, got {revision!r}",
                field="revision",
            )
        if self._copy.revision >= revision:
            return
        if self._task is None or self._task.done():
            raise self._not_open()
        place = _Awaited(revision, now(), asyncio.get_running_loop().create_future())
        self._awaited.append(place)
        self._news.set()
        try:
            async with asyncio.timeout(timeout):
                await place.future
        except TimeoutError:
            raise Stale(
                f"the local copy is at revision {self.revision}, not yet at {revision}",
                age=self.age,
            ) from None
        finally:
            with contextlib.suppress(ValueError):
                self._awaited.remove(place)

    # ------------------------------------------------------------- beginning and end

    async def open(self, *, may_be_empty: bool = False) -> Self:
        """Get the copy: from the cluster or, if it does not answer, from disk.

        Args:
            may_be_empty: Whether to begin without it, if it is not there either.

        Raises:
            CoordinatorError: The cluster refuses it, or does not answer and there is none on disk.
        """
        self._made_at = None
        if self._task is not None:
            raise ClientClosed("a copy is opened once: make another one")
        self._link.loop  # noqa: B018 - raises if the client is not connected
        await self._read_file()
        has_copy = self._copy.revision > 0
        try:
            await self._load(DISK_OPEN_SECONDS if has_copy else OPEN_SECONDS)
        except CoordinatorError as error:
            is_away = error.retryable or isinstance(error, ClusterMismatch)
            if not is_away or not (has_copy or may_be_empty):
                raise
            if has_copy:
                _log.warning(
                    "the cluster does not answer: the local copy is that on disk, %.0f s old",
                    self.age,
                )
        self._task = asyncio.create_task(self._follow(), name="coordinator-cache")
        return self

    async def close(self) -> None:
        """End it; what it has can still be read."""
        task = self._task
        if task is not None:
            task.cancel()
            await asyncio.wait([task])
        if self._storing is not None:
            await asyncio.wait([self._storing])
        if self._own_link is not None:
            await self._own_link.stop()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def _left_undone(self) -> str:
        return "a local copy was never opened: use it in `async with`"

    def __repr__(self) -> str:
        return f"<Cache revision {self.revision} {self.source}, {self.age:.1f} s old>"

    # ------------------------------------------------------------- following the cluster

    @property
    def _link(self) -> ClusterConnection:
        return self._own_link or self._client._link

    async def _follow(self) -> None:
        """Keep the copy up to date, whatever happens."""
        failures = 0
        try:
            while True:
                try:
                    if self._is_from_disk or failures or not self._copy.revision:
                        await self._load()
                    failures = 0
                    await self._keep_up()
                except ClientClosed:
                    return
                except ClusterMismatch:
                    await self._go_over()
                except CoordinatorError as error:
                    if not (error.retryable or isinstance(error, Compacted)):
                        self._tell(error)
                self._is_confirmed = False
                failures += 1
                await asyncio.sleep(self._link.policy.pause(failures, random.random))
        finally:
            self._is_confirmed = False
            for place in self._awaited:
                if not place.future.done():
                    place.future.set_exception(ClientClosed("the local copy was closed"))

    def _tell(self, error: CoordinatorError) -> None:
        """Say once why the copy is not confirmed any more."""
        if not self._is_told:
            self._is_told = True
            _log.warning("the local copy stays as it is, at revision %d: %s", self.revision, error)

    async def _go_over(self) -> None:
        """Connect to the cluster that has taken the place of the former one."""
        former, self._own_link = self._own_link, self._client._new_link()
        self._own_link.connects_itself = True
        self._own_link.make_successor = None
        if former is not None:
            await former.stop()

    async def _load(self, limit: float | None = None) -> None:
        """Read everything, at one revision."""
        link, copy, scope = self._link, self._copy, self._scope
        # Only whoever has nothing better takes what a member without a leader has.
        is_alone = link.leaderless is not None and (self._is_from_disk or not copy.revision)
        revision, at = 0, now()
        while True:
            requests = scope.reads(revision, serializable=is_alone)
            results = await asyncio.gather(*(link.call(request, limit) for request in requests))
            latest = max(result.revision for result in results)
            if revision or all(result.revision == latest for result in results):
                break
            revision = latest
        revision = revision or latest
        cluster = link.conversation.cluster
        is_other = self._cluster not in (0, cluster)
        if is_alone and revision <= (_FIRST_REVISION if is_other else copy.revision):
            raise NoLeader("the member at hand has no leader, and nothing newer than the copy")
        if is_other:
            self.restarts += 1
            _log.warning(
                "another cluster has taken the place of the former one, as after a restore: the "
                "local copy begins anew at revision %d",
                revision,
            )
        copy.take(revision, scope, results)
        self._cluster, self._is_from_disk = cluster, False
        if not is_alone:
            self._confirm(at)

    async def _keep_up(self) -> None:
        """Take in changes, until history is gone or a watch is refused."""
        link, copy, news = self._link, self._copy, self._news
        copy.streams = self._scope.streams(copy.revision)
        for stream in copy.streams:
            stream.wake = news.set
            link.open(stream)
        due_at = _next_due() if self._is_confirmed else 0.0
        asked_at, pause = 0.0, ASK_AGAIN_SECONDS
        try:
            while True:
                news.clear()
                has_more = copy.advance()
                for stream in copy.streams:
                    if stream.error is not None:
                        raise stream.error
                    if credit := stream.credit_due():
                        link.grant(stream, credit)
                self._settle()
                is_awaited = any(not place.future.done() for place in self._awaited)
                is_due = is_awaited or now() >= due_at
                ask_at = min(due_at, asked_at + TORN_SECONDS) if has_more else due_at
                if is_due or now() >= ask_at:
                    asked_at = now()
                    if not await self._ask(is_due):
                        self._is_confirmed = False
                        await asyncio.sleep(pause)
                        pause = min(2 * pause, ASK_AGAIN_SECONDS_MAX)
                        continue
                    pause = ASK_AGAIN_SECONDS
                    if is_due:
                        due_at = _next_due()
                else:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(ask_at - now()):
                            await news.wait()
        finally:
            for stream in copy.streams:
                link.close_stream(stream)

    async def _ask(self, is_due: bool) -> bool:
        """Ask how far all watches have come; returns whether they have told.

        Args:
            is_due: Whether the cluster shall confirm that they lack nothing.
        """
        link, copy, at = self._link, self._copy, now()
        staleness_ms = (1 if self._awaited else STALENESS_MS) if is_due else 0
        try:
            self._check_member()
            await asyncio.gather(
                *(
                    link.call_once(Progress(stream.id, staleness_ms), CONFIRM_SECONDS)
                    for stream in copy.streams
                )
            )
        except ClientClosed:
            raise
        except CoordinatorError as error:
            if isinstance(error, UpgradeNeeded):
                self._tell(error)
            return False
        copy.advance()
        if is_due:
            self._confirm(at - staleness_ms / 1000)
            self._settle()
            for place in self._awaited:
                # Whatever was written before somebody began to wait is in the copy by now.
                if place.since < at - 2 * staleness_ms / 1000 and not place.future.done():
                    place.future.set_exception(
                        FutureRevision(
                            f"revision {place.revision} is still to come: the cluster is at "
                            f"{copy.revision}"
                        )
                    )
        return True

    def _check_member(self) -> None:
        """See that the member at hand can tell how far the watches have come.

        Raises:
            ConnectionLost: There is none, or not all watches are open there.
            UpgradeNeeded: It runs a release that can't.
        """
        hello = self._link.hello
        if hello is None or not all(stream.id for stream in self._copy.streams):
            raise ConnectionLost("the watches are being opened")
        if PROGRESS not in hello.features:
            raise UpgradeNeeded(
                f"member {hello.member_name} has to be upgraded to confirm it",
                members=[hello.member_name],
            )

    def _confirm(self, at: float) -> None:
        """Note that the copy lacked nothing at that time."""
        self._confirmed_at = max(self._confirmed_at, at)
        self._is_confirmed, self._is_told = True, False
        revision, stored_at = self._stored
        if self._file is not None and self._storing is None:
            if revision != self.revision or now() - stored_at >= STORE_SECONDS:
                self._storing = asyncio.create_task(self._store())

    def _settle(self) -> None:
        """Tell those who wait for a revision that the copy has."""
        for place in self._awaited:
            if place.revision <= self._copy.revision and not place.future.done():
                place.future.set_result(None)

    # ------------------------------------------------------------- the copy on disk

    async def _read_file(self) -> None:
        if self._file is None:
            return
        try:
            stored = await asyncio.to_thread(self._file.read)
        except (OSError, ValueError) as error:
            _log.warning("the local copy in %s is not used: %s", self._file.path, error)
            return
        if stored is not None:
            copy, age = stored
            self._copy.replace(copy.revision, copy.keys, copy.services)
            self._cluster, self._is_from_disk = copy.cluster, True
            self._confirmed_at = now() - age

    async def _store(self) -> None:
        """Write the copy, in a thread."""
        assert self._file is not None
        copy, at = self._copy, now()
        with copy.lock:
            stored = StoredCopy(
                self._cluster,
                copy.revision,
                boot_id(),
                self._confirmed_at,
                time.time() - (at - self._confirmed_at),
                list(copy.keys.values()),
                {service: list(several.values()) for service, several in copy.services.items()},
            )
        try:
            await asyncio.to_thread(self._file.write, stored)
        except (OSError, ValueError) as error:
            if not self._stored[1]:
                _log.warning("the local copy can't be kept in %s: %s", self._file.path, error)
        self._stored, self._storing = (stored.revision, at), None


def _next_due() -> float:
    """When the cluster is to confirm the copies of this process the next time."""
    return (math.floor(now() / CONFIRM_SECONDS - _PHASE) + 1 + _PHASE) * CONFIRM_SECONDS
