"""The records and keys of groups. Pure.

===========================================  ================================================
``(ns, groups, group, name)``                 the generation; all members watch this record
``(ns, groups, count, name)``                 the numbers of members and of barrier arrivals
``(ns, groups, holder, name, s, owner)``      a member: an owner in session ``s``; its create
                                              revision is the fencing token of the member's rank
``(ns, groups, standby, name, s, owner)``     the same for a member in reserve, which has no token
``(ns, groups, ticket, name, ticket)``        the rank of a member; for a while, why it was removed
``(ns, groups, rank, name, rank)``            the ticket of the member with that rank
``(ns, groups, reserve, name, order)``        the ticket of a member in reserve, by arrival
===========================================  ================================================

Only ``holder`` and ``standby`` are attached to the session, so that ranks have no gaps when it
ends: the lease-end hook removes the member, possibly some entries later.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from coordinator.state.domain import Records
from coordinator.state.grants.grant_records import TicketRecord
from coordinator.wire import systemkey
from coordinator_sdk.protocol.groups import RESERVE, GroupState

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

DOMAIN = "groups"


class GroupRecord(Struct, array_like=True):
    """The state of a group that all members watch.

    Attributes:
        size: The required number of members; 0 for any number.
        generation: The revision at which the present members became complete; 0 if some are
            missing.
        members: How many members have a rank in that generation.
        passed_generation: The generation in which the last barrier passed. No member waits at a
            barrier of an older one, as that last barrier had to wait for all of them.
        passed: How many barriers have passed in that generation.
        parts: Into how many parts the members divide their work; 0 if they do not.
    """

    size: int
    generation: int = 0
    members: int = 0
    passed_generation: int = 0
    passed: int = 0
    parts: int = 0

    def has_passed(self, generation: int, number: int) -> bool:
        """Return whether a barrier of a generation has passed."""
        return self.passed_generation == generation and self.passed >= number

    @property
    def next_barrier(self) -> int:
        """The number of the barrier that comes next in this generation."""
        return self.passed + 1 if self.passed_generation == self.generation else 1


class GroupCount(Struct, array_like=True):
    """The counters of a group, kept apart so that their changes do not wake the members.

    Attributes:
        members: How many members have a rank, even while the group is incomplete.
        arrived: How many wait at the barrier.
        barrier: The name of that barrier.
    """

    members: int = 0
    arrived: int = 0
    barrier: str = ""


class MemberTicket(TicketRecord):
    """A member's place in its group, stored by ticket; ``order`` is the revision of its join.

    Attributes:
        arrived_generation: The generation of the last barrier at which the member arrived.
        arrived: The number of that barrier.
        barrier: The name of that barrier.
    """

    session: int = 0
    owner: str = ""
    rank: int = RESERVE
    arrived_generation: int = 0
    arrived: int = 0
    barrier: str = ""

    def has_arrived(self, generation: int, number: int) -> bool:
        """Return whether the member has arrived at a barrier of a generation."""
        return self.arrived_generation == generation and self.arrived >= number


decode_group = msgspec.msgpack.Decoder(GroupRecord).decode
decode_count = msgspec.msgpack.Decoder(GroupCount).decode
decode_place = msgspec.msgpack.Decoder(MemberTicket).decode


def group_key(namespace: str, name: str) -> bytes:
    """Return the key of a group's `GroupRecord`."""
    return systemkey.pack(namespace, DOMAIN, "group", name)


def count_key(namespace: str, name: str) -> bytes:
    """Return the key of a group's `GroupCount`."""
    return systemkey.pack(namespace, DOMAIN, "count", name)


def member_key(namespace: str, name: str, place: MemberTicket) -> bytes:
    """Return the key of the record that lives as long as a member's session."""
    kind = "standby" if place.rank == RESERVE else "holder"
    return systemkey.pack(namespace, DOMAIN, kind, name, place.session, place.owner)


def member_token(place: MemberTicket, held: KeyValue) -> int:
    """Return the fencing token of a member's rank; 0 in reserve."""
    return 0 if place.rank == RESERVE else held.create_revision


def ticket_key(namespace: str, name: str, ticket: str) -> bytes:
    """Return the key of a member's `MemberTicket`."""
    return systemkey.pack(namespace, DOMAIN, "ticket", name, ticket)


def state(records: Records, namespace: str, name: str, ticket: str) -> GroupState | None:
    """Return a member's view of its group; None if the ticket is not a member's."""
    record = records.get(group_key(namespace, name))
    ticket_record = records.get(ticket_key(namespace, name, ticket))
    if record is None or ticket_record is None:
        return None
    group, place = decode_group(record.value), decode_place(ticket_record.value)
    held = records.get(member_key(namespace, name, place))
    if held is None:
        return None
    return GroupState(
        record.mod_revision,
        group.generation,
        group.members,
        place.rank,
        member_token(place, held),
        group.passed_generation,
        group.passed,
    )
