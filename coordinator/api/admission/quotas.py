"""Limit how many connections and streams each user may have at this member.

They are counted per actor: the user or, without a login, the client's address; an IPv6 /64 network
counts as one address. Above the total limit there is a reserve for root and, while authentication
is off, for clients on this machine. Visitors together get only a share of each limit.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias

from coordinator.api.admission.stream_memory import StreamMemory
from coordinator.api.admission.untrusted_buffers import UntrustedBuffers
from coordinator.api.login.authentication import address_of
from coordinator.api.login.credentials.limiter import network_of
from coordinator.api.login.origin_check import is_this_machine
from coordinator.api.login.visitors import is_visitor
from coordinator.state.permissions.rights import roles_of
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.auth import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.admission.settings import Limits
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node

Actor: TypeAlias = tuple[str, str]
"""The kind of actor, ``user``, ``visitor`` or ``address``, and its name."""
VISITOR: Final = "visitor"
VISITORS_PERCENT: Final = 75
"""The share of each limit that visitors may use together."""


@dataclass(eq=False)
class Quota:
    """Limits one kind of resource, such as streams, in all and for each actor.

    Attributes:
        field: The name of the total limit in errors and metrics.
        what: The resource's name in error messages.
        most: How many all actors may have together.
        reserve: How many more root may have.
        per_actor: How many one actor may have.
        flags: The options that change ``most`` and ``per_actor``; empty if none does.
        total: How many are in use.
        of_visitors: How many of these are used by visitors.
        refused: How many requests for one more were refused.
    """

    field: str
    what: str
    most: int
    reserve: int
    per_actor: int
    flags: tuple[str, str] = ("", "")
    total: int = 0
    of_visitors: int = 0
    refused: int = 0

    def __post_init__(self) -> None:
        self._counts: dict[Actor, int] = {}

    def count(self, actor: Actor) -> int:
        """Return how many an actor has."""
        return self._counts.get(actor, 0)

    def check(
        self, actor: Actor, is_privileged: Callable[[], bool], more: int = 1, moved: int = 0
    ) -> None:
        """Check that an actor may have more.

        Args:
            actor: The actor that wants more.
            is_privileged: Returns whether the actor may use the reserve and exceed the per-actor
                limit; only called when a limit is reached.
            more: How many more it wants.
            moved: How many of these are taken over from another actor.

        Raises:
            Exhausted: The limit of one actor, or that of all, is reached.
        """
        is_over = self.count(actor) + more > self.per_actor
        total = self.total + more - moved
        is_full = more > moved and total > self.most
        if not (is_over or is_full):
            return
        all_flag, actor_flag = self.flags
        if is_privileged():
            if total <= self.most + self.reserve:
                return
        elif is_over:
            self.refused += 1
            kind, name = actor
            message = f"{self.what}: {kind} {name!r} may have at most {self.per_actor}"
            raise Exhausted(_with_flag_hint(message, actor_flag), limit=f"{self.field}_per_user")
        if is_full:
            self.refused += 1
            message = f"{self.what}: the limit of {self.most} for all clients is reached"
            raise Exhausted(_with_flag_hint(message, all_flag), limit=self.field)

    def check_visitors(self, more: int) -> None:
        """Check that visitors together may have more.

        Raises:
            Exhausted: Their share is used up.
        """
        most = self.most * VISITORS_PERCENT // 100
        if self.of_visitors + more > most:
            self.refused += 1
            message = f"{self.what}: users who have only topic:read may have {most} together"
            raise Exhausted(_with_flag_hint(message, self.flags[0]), limit=f"visitor_{self.field}")

    def add(self, actor: Actor, amount: int) -> None:
        """Add to an actor's count; a negative amount releases."""
        left = self._counts.get(actor, 0) + amount
        self.total += amount
        if actor[0] == VISITOR:
            self.of_visitors += amount
        if left:
            self._counts[actor] = left
        else:
            self._counts.pop(actor, None)


def _with_flag_hint(message: str, flag: str) -> str:
    return f"{message}; raise it with {flag}" if flag else message


class QuotaUse:
    """Counts what one connection uses of a quota.

    `hold` takes the current count and not a difference, so that nothing is released twice.

    Args:
        quotas: The quotas of the member.
        quota: The quota to count against.
        caller: The connection's caller.
    """

    __slots__ = ("_actor", "_charges", "_count", "_quota", "_quotas")

    def __init__(self, quotas: Quotas, quota: Quota, caller: Caller) -> None:
        self._quotas = quotas
        self._quota = quota
        self._actor = quotas.actor(caller)
        self._count = 0
        self._charges: dict[int, tuple[str, int]] = {}
        """The visitor who opened each stream, and the bytes that it is charged for it."""

    @property
    def is_visitor(self) -> bool:
        """Whether the use counts against the share of visitors."""
        return self._actor[0] == VISITOR

    def _next_actor(self, caller: Caller) -> Actor:
        # A connection must not leave the visitors' share by letting its token expire.
        return self._actor if self.is_visitor and not caller.actor else self._quotas.actor(caller)

    def check(self, caller: Caller) -> None:
        """Check that the connection may use one more.

        Raises:
            Exhausted: A limit is reached.
        """
        if self.is_visitor:
            self._quota.check_visitors(1)
        self._quota.check(self._actor, partial(self._quotas.is_privileged, caller))

    def check_move(self, caller: Caller) -> None:
        """Check that the current use can be transferred to another caller.

        Raises:
            Exhausted: That user would exceed a limit.
        """
        actor = self._next_actor(caller)
        if actor != self._actor and self._count:
            if actor[0] == VISITOR and not self.is_visitor:
                self._quota.check_visitors(self._count)
            privileged = partial(self._quotas.is_privileged, caller)
            self._quota.check(actor, privileged, more=self._count, moved=self._count)

    def move(self, caller: Caller) -> None:
        """Transfer the current use to another caller."""
        actor = self._next_actor(caller)
        if actor != self._actor:
            self._quota.add(self._actor, -self._count)
            self._quota.add(actor, self._count)
            self._actor = actor

    def hold(self, count: int) -> None:
        """Set how many the connection uses now."""
        if count != self._count:
            self._quota.add(self._actor, count - self._count)
            self._count = count
        if not count:
            for id in list(self._charges):
                self.refund(id)

    def charge(self, id: int, size: int) -> None:
        """Count the bytes that a visitor's new stream keeps.

        Raises:
            Exhausted: A limit on the memory of visitors is reached.
        """
        user = self._actor[1]
        self._quotas.stream_memory.add(user, size)
        self._charges[id] = user, size

    def refund(self, id: int) -> None:
        """Release the bytes that were charged for a stream, if any."""
        if id in self._charges:
            user, size = self._charges.pop(id)
            self._quotas.stream_memory.add(user, -size)


class Quotas:
    """The quotas of a member.

    Attributes:
        streams: Watches, subscriptions and the like, over any protocol.
        http_streams: Streams over plain HTTP, each of which occupies a connection.
        visitor_http_streams: Those of visitors, who may have one on each of their connections.
        connections: Connections of each user. `coordinator.api.admission.connection_slots` limits
            all of them when they open, before their user is known.
        standbys: Idle connections that clients keep for failover.
        stream_memory: The bytes that the streams of visitors keep.
        untrusted_buffers: The bytes that are buffered for untrusted callers.
    """

    def __init__(self, node: Node, limits: Limits) -> None:
        self._node = node
        self.stream_memory = StreamMemory(limits)
        self.untrusted_buffers = UntrustedBuffers(limits)
        self.streams = Quota(
            "streams",
            "streams",
            limits.streams,
            limits.streams_reserve,
            limits.streams_per_user,
            ("--max-streams", "--max-streams-per-user"),
        )
        self.http_streams = Quota(
            "http_streams",
            "streams over HTTP",
            limits.http_streams,
            limits.http_streams_reserve,
            limits.http_streams_per_user,
        )
        self.visitor_http_streams = Quota(
            "http_streams", "streams over HTTP", limits.connections, 0, limits.http_streams_per_user
        )
        self.connections = Quota(
            "connections",
            "connections",
            limits.connections,
            limits.connections_reserve,
            limits.connections_per_user,
            ("--max-connections", "--max-connections-per-user"),
        )
        self.standbys = Quota(
            "standbys",
            "standby connections",
            limits.connections // 2,
            0,
            limits.connections_per_user // 2,
        )

    @property
    def is_auth_enabled(self) -> bool:
        """Whether authentication is on."""
        return self._node.machine.auth.enabled

    def refused(self) -> dict[str, int]:
        """Count the refusals of each quota, by its name."""
        quotas = (self.streams, self.http_streams, self.connections)
        refused = {quota.field: quota.refused for quota in quotas}
        refused["http_streams"] += self.visitor_http_streams.refused
        return refused

    def http_streams_of(self, caller: Caller) -> Quota:
        """Return the quota against which a caller's HTTP streams are counted."""
        return self.visitor_http_streams if is_visitor(self._node, caller) else self.http_streams

    def actor(self, caller: Caller) -> Actor:
        """Return the actor against which a caller's connections and streams are counted."""
        if caller.actor:
            return VISITOR if is_visitor(self._node, caller) else "user", caller.actor
        return "address", network_of(address_of(caller.origin))

    def is_privileged(self, caller: Caller) -> bool:
        """Return whether a caller may use the reserves."""
        return is_privileged(self._node, caller)


def is_privileged(node: Node, caller: Caller) -> bool:
    """Return whether a caller is root, or on this machine while authentication is off."""
    auth = node.machine.auth
    if not auth.enabled:
        return is_this_machine(address_of(caller.origin))
    user = auth.users.get(caller.actor)
    return user is not None and ROOT in roles_of(auth, user, caller.scope)
