"""The local copies and pickers of the services that a transport or an adapter has called.

A newly forked worker waits 1 s for the cluster, and then uses its parent's copy of the instances.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import weakref
from typing import TYPE_CHECKING, ClassVar, Final, Generic, TypeVar, cast

from .._base.arguments import Duration, to_seconds, to_str_list
from .._connection.clock import now
from .._connection.process import PROCESS
from ..errors import ClientClosed, CoordinatorError, Exhausted, NoInstance

if TYPE_CHECKING:
    import os
    from collections.abc import Iterator, Sequence

    from .. import sync
    from ..cache import Cache
    from ..client import Client
    from ..picker import Picker

Copy = TypeVar("Copy", bound="Cache | sync.Cache")

SERVICES_MAX: Final = 256
"""How many services are followed at most."""
_FIRST_LOOKUP_SECONDS: Final = 1.0
"""How long a forked child waits for the cluster before it uses its parent's instances."""
_RETRY_SECONDS: Final = 1.0
"""The pause between a forked child's attempts to follow a service."""

_log: Final = logging.getLogger("coordinator_sdk")


def _forget_one(caches: dict[str, Copy], pickers: dict[str, Picker]) -> Copy:
    """Make room for another service by evicting a name without instances, such as a typo.

    Returns:
        The evicted cache, for the caller to close.

    Raises:
        Exhausted: All names have instances.
    """
    for service, cache in list(caches.items()):
        if (picker := pickers.get(service)) is not None and picker.hosts():
            continue  # Its instances may have expired, but they are still called.
        if not cache.instances(service, statuses=["*"]) and caches.pop(service, None) is cache:
            pickers.pop(service, None)
            return cache
    raise Exhausted(
        f"a transport can watch at most {SERVICES_MAX} services: create another transport for "
        "additional services",
        limit="services",
    )


class _Lookup:
    """What the requests that wait for the first lookup of a service share.

    Attributes:
        failed_at: When a lookup last failed.
        reason: Why it did.
    """

    def __init__(self) -> None:
        self.task_lock, self.thread_lock = asyncio.Lock(), threading.Lock()
        self.failed_at, self.reason = float("-inf"), ""


class _FollowedServices(Generic[Copy]):
    """What the asynchronous and the synchronous variant share."""

    _no_instance: ClassVar[type[NoInstance]]
    """The error for a service that cannot be called, which the HTTP library's users catch too."""

    def __init__(
        self,
        client: Client | sync.Client,
        zone: str,
        disk: str | os.PathLike[str] | None,
        tags: Sequence[str],
        version: str,
        keep_expired: Duration,
    ) -> None:
        self._tags, self._version = to_str_list(tags, "tags"), version
        self._keep_seconds = to_seconds(keep_expired, "keep_expired")
        self._client, self._zone, self._disk = client, zone, disk
        self._caches: dict[str, Copy] = {}
        self._pickers: dict[str, Picker] = {}
        self._lookups: weakref.WeakValueDictionary[str, _Lookup] = weakref.WeakValueDictionary()

    @contextlib.contextmanager
    def _adding(
        self, service: str, lookup: _Lookup, asked_at: float
    ) -> Iterator[tuple[Copy, Picker]]:
        """Yield a new cache of a service for the caller to open, and its picker; then keep them.

        Raises:
            NoInstance: Opening failed; or another lookup has failed since ``asked_at``, so that all
                requests that waited for it share its error.
        """
        if lookup.failed_at >= asked_at:
            raise self._lookup_error(service, lookup.reason)
        try:
            cache = cast("Copy", self._client.cache(services=[service], disk=self._disk))
            picker = cast("Cache", cache)._call_picker(
                service, self._keep_seconds, zone=self._zone, tags=self._tags, version=self._version
            )
            yield cache, picker
        except ClientClosed:
            raise
        except CoordinatorError as error:
            lookup.failed_at, lookup.reason = now(), str(error)
            raise self._lookup_error(service, str(error)) from error
        self._caches[service] = cache
        self._pickers[service] = picker

    def _lookup_error(self, service: str, reason: str) -> NoInstance:
        message = f"service {service!r} cannot be looked up: {reason}"
        return self._no_instance(message, service=service)


class AsyncFollowedServices(_FollowedServices["Cache"]):
    """Follows services for tasks."""

    async def _follow(self, service: str) -> Picker:
        """Return the picker of a service, which is followed from now on."""
        asked_at, lookup = now(), self._lookups.setdefault(service, _Lookup())
        async with lookup.task_lock:
            if known := self._pickers.get(service):
                return known
            if len(self._caches) >= SERVICES_MAX:
                await _forget_one(self._caches, self._pickers).close()
            with self._adding(service, lookup, asked_at) as (cache, picker):
                await cache.open()
            return picker

    async def _stop_following(self) -> None:
        self._pickers.clear()
        while self._caches:
            await self._caches.popitem()[1].close()


class _InheritedService:
    """The instances that the parent process knew, for a child that cannot reach the cluster yet."""

    def __init__(self, picker: Picker) -> None:
        self.picker = picker
        self.wait_until: float | None = None
        """Until when requests wait for the child's own lookup; None until that has begun."""
        self.ended = threading.Event()


class SyncFollowedServices(_FollowedServices["sync.Cache"]):
    """Follows services for threads, and again in each forked child."""

    def __init__(
        self,
        client: sync.Client,
        zone: str,
        disk: str | os.PathLike[str] | None,
        tags: Sequence[str],
        version: str,
        keep_expired: Duration,
    ) -> None:
        super().__init__(client, zone, disk, tags, version, keep_expired)
        self._inherited: dict[str, _InheritedService] = {}
        self._reset()

    def _open_pools(self) -> None:
        """Create the connection pools of this process: a child must not use its parent's."""
        raise NotImplementedError

    def _reset(self) -> None:
        known = {service: each.picker for service, each in self._inherited.items()} | self._pickers
        self._inherited = {
            service: _InheritedService(picker._snapshot()) for service, picker in known.items()
        }
        self._lock = threading.Lock()
        """Guards the tables of inherited services and of lookups."""
        self._open_pools()
        self._caches, self._pickers, self._lookups = {}, {}, weakref.WeakValueDictionary()
        self._generation = PROCESS.generation

    def _reset_after_fork(self) -> None:
        if self._generation != PROCESS.generation:
            with PROCESS.lock_of(self):
                if self._generation != PROCESS.generation:
                    self._reset()

    def _picker_of(self, service: str) -> Picker:
        known = self._pickers.get(service)
        return known or self._inherited_picker(service) or self._follow(service)

    def _inherited_picker(self, service: str) -> Picker | None:
        """Return the parent's instances, unless a forked child's own lookup ends in time."""
        with self._lock:
            inherited = self._inherited.get(service)
            if inherited is None:
                return None
            if inherited.wait_until is None:
                threading.Thread(
                    target=self._resume,
                    args=(service, inherited),
                    name="coordinator-transport",
                    daemon=True,
                ).start()
                inherited.wait_until = now() + _FIRST_LOOKUP_SECONDS
        has_ended = inherited.ended.wait(max(0.0, inherited.wait_until - now()))
        return None if has_ended else inherited.picker

    def _resume(self, service: str, inherited: _InheritedService) -> None:
        """Follow a service in a forked child, retrying while the cluster is unreachable."""
        has_warned = False
        try:
            while not inherited.ended.is_set():
                try:
                    self._follow(service)
                except CoordinatorError as error:
                    cause = error.__cause__
                    if not (isinstance(cause, CoordinatorError) and cause.retryable):
                        return  # The next request looks the service up itself, and reports why.
                    if not has_warned:
                        _log.warning("using the instances of the parent process: %s", error)
                    has_warned = True
                    inherited.ended.wait(_RETRY_SECONDS)
                else:
                    if inherited.ended.is_set():  # The transport was closed meanwhile.
                        self._pickers.pop(service, None)
                        if (cache := self._caches.pop(service, None)) is not None:
                            cache.close()
                    return
        finally:
            self._inherited.pop(service, None)
            inherited.ended.set()

    def _follow(self, service: str) -> Picker:
        asked_at = now()
        with self._lock:
            lookup = self._lookups.setdefault(service, _Lookup())
        with lookup.thread_lock:
            if known := self._pickers.get(service):
                return known
            if len(self._caches) >= SERVICES_MAX:
                _forget_one(self._caches, self._pickers).close()
            with self._adding(service, lookup, asked_at) as (cache, picker):
                cache.open()
            return picker

    def _stop_following(self) -> None:
        if self._generation == PROCESS.generation:
            for inherited in list(self._inherited.values()):
                inherited.ended.set()
        self._inherited = {}
        self._pickers.clear()
        for service in list(self._caches):
            if (cache := self._caches.pop(service, None)) is not None:
                cache.close()
