"""Client-side load balancing: choose an instance of a service for each call.

Two instances are drawn by weight, from the caller's zone if possible, and the less busy one is
taken. Instances that keep failing are ejected for a while.
"""

from __future__ import annotations

import random as _random
from dataclasses import dataclass
from threading import RLock
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from ._base.arguments import to_str_list
from ._connection.clock import now as _now
from .errors import InvalidRequest, NoInstance
from .protocol.services import PASSING, WARNING, Instance

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence
    from types import TracebackType

__all__ = ["Pick", "Picker"]

ERRORS_MAX: Final = 5
"""Consecutive errors after which an instance is ejected."""
EJECT_SECONDS: Final = 30.0
LISTED_MAX: Final = 10
"""How many instances an error message lists."""


def host_of(instance: Instance) -> str:
    """Return the ``host:port`` of an instance; only the host if it has no port."""
    host = instance.address
    if host.count(":") > 1 and not host.startswith("["):
        host = f"[{host}]"
    return f"{host}:{instance.port}" if instance.port else host


@dataclass(slots=True)
class _Load:
    """A picker's statistics for one instance.

    Attributes:
        session: The session of its registration.
        calls: Calls in flight.
        errors: Consecutive failed calls.
        ejected_until: When its ejection ends.
    """

    session: int
    calls: int = 0
    errors: int = 0
    ejected_until: float = 0.0


class Picker:
    """Chooses an instance for each call; created by `Cache.picker`, or `of_hosts` for plain hosts.

    It is thread-safe.

    Example::

        with picker.pick() as instance:  # an exception counts as its error
            stub = stub_for(instance.address, instance.port)
            await stub.GetBalance(request)
    """

    def __init__(
        self,
        service: str,
        find: Callable[[], Mapping[str, Instance]],
        *,
        zone: str = "",
        now: Callable[[], float] = _now,
        random: Callable[[], float] = _random.random,
    ) -> None:
        """Create a picker.

        Args:
            service: Name of the service.
            find: Returns all its instances by id; must return a new mapping after every change.
            zone: The caller's zone; instances in it are preferred.
            now: Returns the time, in seconds.
            random: Returns a number from 0 to 1.
        """
        self._service, self._find, self._zone = service, find, zone
        self._now, self._random = now, random
        self._lock = RLock()  # Reentrant: the garbage collector may end a `Pick` at any point.
        self._loads: dict[str, _Load] = {}
        self._seen: Mapping[str, Instance] | None = None
        self._serving: list[Instance] = []

    @classmethod
    def of_hosts(cls, hosts: Sequence[str], *, name: str = "hosts") -> Picker:
        """Create a picker for a fixed list of hosts, such as the replicas of a database.

        Example::

            replicas = Picker.of_hosts(["db1:5432", "db2:5432"])
            with replicas.pick() as replica:
                rows = await query(replica.address, replica.port)

        Args:
            hosts: The hosts, with or without a port.
            name: What error messages call the hosts.

        Raises:
            InvalidRequest: One of the hosts is invalid.
        """
        instances = {host: _instance_at(host, name) for host in to_str_list(hosts, "hosts")}
        return cls(name, lambda: instances)

    def pick(self, avoid: Collection[str] = ()) -> Pick:
        """Choose an instance for a call.

        Args:
            avoid: Ids of instances to skip, such as those already tried for this call.

        Returns:
            A context manager that yields the instance.

        Raises:
            NoInstance: No instance can take the call.
        """
        return self._pick_again(dict.fromkeys(avoid, "is to be avoided"))

    def _pick_again(self, tried: Mapping[str, str]) -> Pick:
        """Choose an instance not in ``tried``, which maps ids to the reason for skipping them."""
        with self._lock:
            pool = [instance for instance in self._available() if instance.instance not in tried]
            # An ejected instance is better than none.
            pool = pool or [
                instance for instance in self._serving if instance.instance not in tried
            ]
            in_zone = [instance for instance in pool if self._zone and instance.zone == self._zone]
            chosen = self._choose(in_zone or pool)
            if chosen is None:
                raise NoInstance(self._why_none(tried), service=self._service)
            load = self._loads.setdefault(chosen.instance, _Load(chosen.session))
            load.calls += 1
            return Pick(self, chosen, load)

    def hosts(self) -> list[str]:
        """Return the ``host:port`` of every available instance, those in its zone first.

        This is for drivers that do their own balancing over a list of hosts.
        """
        with self._lock:
            available = sorted(self._available(), key=lambda instance: instance.instance)
            if self._zone:
                available.sort(key=lambda instance: instance.zone != self._zone)
            return [host_of(instance) for instance in available]

    def _available(self) -> list[Instance]:
        """Return the instances that take calls and are not ejected."""
        instances = self._find()
        if instances is not self._seen:
            self._seen = instances
            self._serving = [
                instance for instance in instances.values() if not _why_unusable(instance)
            ]
            # An instance with a new session is a new process: forget its statistics.
            self._loads = {
                id: load
                for id, load in self._loads.items()
                if id in instances and instances[id].session == load.session
            }
        serving, at = self._serving, self._now()
        ejected = [
            (load.ejected_until, id) for id, load in self._loads.items() if load.ejected_until > at
        ]
        if not ejected:
            return serving
        # Eject at most half of the instances: those that failed last.
        serving_ids = {instance.instance for instance in serving}
        newest_first = [id for _, id in sorted(ejected, reverse=True) if id in serving_ids]
        ids = newest_first[: len(serving) // 2]
        return [instance for instance in serving if instance.instance not in ids]

    def _choose(self, pool: list[Instance]) -> Instance | None:
        """Draw two by weight, and take the less busy instance."""
        if len(pool) < 2:
            return pool[0] if pool else None
        first = self._draw(pool)
        second = self._draw([instance for instance in pool if instance is not first])
        return min(first, second, key=self._busyness)

    def _draw(self, pool: list[Instance]) -> Instance:
        at = self._random() * sum(instance.weight for instance in pool)
        for instance in pool:
            at -= instance.weight
            if at < 0:
                return instance
        return pool[-1]

    def _busyness(self, instance: Instance) -> float:
        load = self._loads.get(instance.instance)
        return load.calls / instance.weight if load else 0.0

    def _record_end(self, load: _Load, is_error: bool | None) -> None:
        with self._lock:
            load.calls -= 1
            if is_error:
                load.errors += 1
                if load.errors >= ERRORS_MAX:
                    load.ejected_until = self._now() + EJECT_SECONDS
            elif is_error is not None:
                load.errors, load.ejected_until = 0, 0.0

    def _why_none(self, tried: Mapping[str, str]) -> str:
        """Explain why no instance can be chosen."""
        instances = sorted((self._seen or {}).values(), key=lambda instance: instance.instance)
        if not instances:
            return f"no instance of service {self._service!r} is registered"
        reasons = [
            f"{instance.instance}{f' at {host_of(instance)}' if instance.address else ''} "
            + (tried.get(instance.instance) or _why_unusable(instance))
            for instance in instances[:LISTED_MAX]
        ]
        if len(instances) > LISTED_MAX:
            reasons.append(f"{len(instances) - LISTED_MAX} more")
        return f"no instance of service {self._service!r} takes calls: {'; '.join(reasons)}"


def _instance_at(host: str, service: str) -> Instance:
    """Build an `Instance` for a plain host."""
    try:
        parts = urlsplit(f"//{host}")
        if parts.netloc != host or parts.hostname is None or "@" in host:
            raise ValueError(host)
        return Instance("", service, host, 0, parts.hostname, parts.port or 0)
    except ValueError:
        raise InvalidRequest(
            f"hosts: expected hosts such as 'db1:5432', got {host!r}", field="hosts"
        ) from None


def _why_unusable(instance: Instance) -> str:
    """Return why an instance takes no calls; empty if it does."""
    if instance.status not in (PASSING, WARNING):
        reason = f" ({instance.status_reason})" if instance.status_reason else ""
        return f"is {instance.status}{reason}"
    if not instance.address:
        return "has registered no address"
    return "" if instance.weight else "has weight 0"


class Pick:
    """One call to an instance, which lasts until its ``with`` ends; created by `Picker.pick`.

    Attributes:
        instance: The chosen instance.
    """

    def __init__(self, picker: Picker, instance: Instance, load: _Load) -> None:
        self.instance = instance
        self._picker, self._load = picker, load
        self._has_ended = False

    @property
    def host(self) -> str:
        """The instance's ``host:port``."""
        return host_of(self.instance)

    def end(self, *, is_error: bool | None = False) -> None:
        """Record the end of the call; later calls of this method do nothing.

        Args:
            is_error: Whether the instance failed; None if unknown.
        """
        if not self._has_ended:
            self._has_ended = True
            self._picker._record_end(self._load, is_error)

    def __enter__(self) -> Instance:
        return self.instance

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if error is None:
            self.end()
        else:  # A cancellation says nothing about the instance.
            self.end(is_error=isinstance(error, Exception) or None)

    def __del__(self) -> None:
        self.end(is_error=None)


# Names of earlier releases, which programs may still use.
ASIDE_SECONDS = EJECT_SECONDS
