"""Limit how many connections are open, in all, by address and by user.

Up to a cap all are admitted. Some slots above the cap are reserved for clients on this machine and,
while authentication is on, for root. A connection that gets one of root's slots may only log in as
root; until it has, a newer connection may replace it.

A visitor's connection does not count against its address, which may be a proxy that services use.

A *standby*, which a client keeps idle for failover, has no slot. It only uses a file descriptor
that no connection needs, and is closed as soon as one does.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from coordinator.api.admission.quotas import Quotas, QuotaUse
from coordinator.api.login.caller import Caller
from coordinator.api.login.credentials.limiter import network_of
from coordinator.api.login.origin_check import is_this_machine
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from coordinator.api.admission.settings import Limits


@dataclass(eq=False, slots=True)
class ConnectionSlot:
    """The slot that one open connection occupies, whatever protocol it speaks.

    Attributes:
        pool: The pool that it belongs to.
        address: The client's address or network; see `network_of`.
        transport: The connection; it is aborted if another one needs the slot.
        quota_use: Counts it against the connections of its user.
        caller: The last caller that was identified on it; None before the first.
    """

    pool: ConnectionSlots
    address: str
    transport: Any
    quota_use: QuotaUse
    caller: Caller | None = None

    def take(self, caller: Caller) -> None:
        """Count the connection as its user's from now on.

        Raises:
            Exhausted: The user has too many connections, or the slot is reserved for root.
        """
        self.check_move(caller)
        self.move(caller)

    def check_move(self, caller: Caller) -> None:
        """Check that a user may have the connection; before a login there is nothing to check.

        Raises:
            Exhausted: The user has too many connections, or the slot is reserved for root.
        """
        if caller.actor:
            self.check_reserved(caller)
        self.quota_use.check_move(caller)

    def move(self, caller: Caller) -> None:
        """Count the connection as its user's, after `check_move` has allowed it."""
        if caller.actor:
            self.pool.awaiting_root.pop(self, None)
        self.caller = caller
        self.quota_use.move(caller)
        self.pool.update_address(self)

    def check_reserved(self, caller: Caller) -> None:
        """Refuse everybody but root, if the slot is reserved for root.

        Raises:
            Exhausted: The slot is reserved, and the caller is not root.
        """
        if self in self.pool.awaiting_root and not self.pool.quotas.is_privileged(caller):
            most = self.pool.limits.connections
            raise Exhausted(
                f"connections: the limit of {most} for all clients is reached, and the remaining "
                "connections are reserved for root; raise it with --max-connections",
                limit="connections",
            )

    @property
    def is_standby(self) -> bool:
        """Whether the connection has given up its slot to be a standby."""
        return self in self.pool.standbys

    def stand_by(self, caller: Caller) -> None:
        """Give up the slot, and count the connection as a standby, unless it is one already.

        Raises:
            Exhausted: The member or the user has too many standbys, or the member is full.
        """
        if self.is_standby:
            return
        pool = self.pool
        if pool.connections + len(pool.standbys) > pool.limits.connections:
            raise Exhausted(
                "standby connections: this member has reached its connection limit",
                limit="standbys",
            )
        use = QuotaUse(pool.quotas, pool.quotas.standbys, caller)
        use.check(caller)
        self.leave()
        self.quota_use = use
        use.hold(1)
        pool.standbys[self] = None

    def leave(self) -> None:
        """Free the slot once the connection is closed; a second call has no effect."""
        self.quota_use.hold(0)
        self.pool.leave(self)


class ConnectionSlots:
    """The connection slots of a member: admits connections up to the limits.

    Args:
        limits: The connection limits.
        quotas: How many connections and streams each user has.

    Attributes:
        refused: How many connections were refused, or replaced by another one.
    """

    def __init__(self, limits: Limits, quotas: Quotas) -> None:
        self.limits = limits
        self.quotas = quotas
        self.refused = 0
        self._lingering = 0
        """Refused connections that stay open until the client has read the error."""
        self._by_address: dict[str, set[ConnectionSlot]] = {}
        self._slots: set[ConnectionSlot] = set()
        self.awaiting_root: dict[ConnectionSlot, None] = {}
        """Reserved slots on which root has not logged in yet, the oldest first."""
        self.standbys: dict[ConnectionSlot, None] = {}
        """The standbys, the oldest first."""

    @property
    def connections(self) -> int:
        """How many connections are open."""
        return len(self._slots)

    def admit(self, address: str, transport: Any) -> ConnectionSlot | None:
        """Assign a slot to a new connection; None if there is none left."""
        limits = self.limits
        is_local, address = is_this_machine(address), network_of(address)
        count, of_address = len(self._slots), len(self._by_address.get(address, ()))
        if is_local:
            is_free = count < limits.connections + limits.connections_reserve
        else:
            is_free = count < limits.connections and of_address < limits.connections_per_address
        if not is_free and not self._make_room(address):
            self.refused += 1
            return None
        if self.standbys and count + len(self.standbys) >= limits.connections:
            oldest = next(iter(self.standbys))
            oldest.leave()
            oldest.transport.abort()
        quota_use = QuotaUse(self.quotas, self.quotas.connections, Caller(origin=f"{address}:0"))
        quota_use.hold(1)
        slot = ConnectionSlot(self, address, transport, quota_use)
        self._slots.add(slot)
        self.update_address(slot)
        if not is_free:
            self.awaiting_root[slot] = None
        return slot

    def may_linger(self) -> bool:
        """Return whether a refused connection may stay open until the client has read the error.

        If so, `lingering_closed` has to be called once it is closed.
        """
        if self._lingering >= self.limits.refusals:
            return False
        self._lingering += 1
        return True

    def lingering_closed(self) -> None:
        """Record that a connection kept open by `may_linger` has closed."""
        self._lingering -= 1

    def _make_room(self, address: str) -> bool:
        """Find or free a slot among those reserved for root; False if there is none."""
        limits = self.limits
        if not self.quotas.is_auth_enabled:
            return False
        most = limits.connections + limits.connections_reserve + limits.connections_for_root
        waiting = self.awaiting_root
        if len(self._slots) < most and len(waiting) < limits.connections_for_root:
            return True
        # Evict a connection of the same address first, so that a flood only displaces itself.
        same_address = next((slot for slot in waiting if slot.address == address), None)
        replaced = same_address or next(iter(waiting), None)
        if replaced is None:
            return False
        self.refused += 1
        replaced.leave()
        replaced.transport.abort()
        return True

    def leave(self, slot: ConnectionSlot) -> None:
        """Free the slot of a closed connection; a second call has no effect."""
        self.standbys.pop(slot, None)
        self._slots.discard(slot)
        self.awaiting_root.pop(slot, None)
        self.update_address(slot)

    def update_address(self, slot: ConnectionSlot) -> None:
        """Count a slot against its address while it is open and not a visitor's."""
        counted = self._by_address.setdefault(slot.address, set())
        if slot in self._slots and not slot.quota_use.is_visitor:
            counted.add(slot)
        else:
            counted.discard(slot)
        if not counted:
            del self._by_address[slot.address]
