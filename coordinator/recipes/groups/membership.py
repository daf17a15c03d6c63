"""Membership, ranks and barriers of groups. Pure.

Ranks run from 0 without a gap. When a member leaves, the first member in reserve takes its rank, or
else the member with the highest rank: so every change writes only a few records, however large the
group is.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.recipes.groups import model
from coordinator.recipes.groups.model import GroupCount, GroupRecord, MemberTicket, decode_place
from coordinator.state.domain import DomainTxn, session_record, store_record
from coordinator.state.grants.grant_records import Holder, decode_holder, encode, permit_key
from coordinator.state.grants.lock_queue import LockQueue
from coordinator.state.grants.queue import GrantQueue
from coordinator.wire import systemkey
from coordinator_sdk.errors import (
    Conflict,
    GenerationChanged,
    LimitDiffers,
    NotHeld,
    WouldDeadlock,
)
from coordinator_sdk.protocol.groups import (
    RESERVE,
    GroupArrive,
    GroupResult,
    GroupState,
    part_owner,
)
from coordinator_sdk.protocol.tickets import GRANTED, RELEASED, NamedTicket, TicketState

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.state.domain import Records
    from coordinator.state.grants.requests import Claim, OwnerRequest, TicketRequest
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.groups import GroupJoin, GroupRemove
    from coordinator_sdk.protocol.kv import KeyValue


class GroupQueue(GrantQueue):
    """The members of all groups, behind the interface of `GrantQueue`."""

    def grant_key(self, claim: OwnerRequest) -> bytes:
        """Return the key of the record of the member that a request names."""
        return permit_key(self.domain, claim)

    def followed_key(self, records: Records, request: TicketRequest) -> bytes:
        """Return the key of a ticket, which changes when its member leaves."""
        return self.ticket_key(request.namespace, request.name, request.ticket)

    def ticket(self, records: Records, namespace: str, name: str, ticket: str) -> TicketState:
        """Return the state of a ticket: granted for as long as its owner is a member."""
        record = records.get(self.ticket_key(namespace, name, ticket))
        if record is None:
            return TicketState(ticket, RELEASED)
        place = decode_place(record.value)
        if place.state != GRANTED:
            return TicketState(ticket, place.state, reason=place.reason)
        held = records.get(model.member_key(namespace, name, place))
        if held is None:
            return TicketState(ticket, RELEASED)
        return TicketState(ticket, GRANTED, token=model.member_token(place, held))

    def sessions(
        self, records: Records | Requester, request: OwnerRequest | NamedTicket
    ) -> list[int]:
        """Return the session of a request: the one that it names, or that of its ticket."""
        if not isinstance(request, NamedTicket):
            return [request.session]
        record = records.get(self.ticket_key(request.namespace, request.name, request.ticket))
        return [] if record is None else [_session_of(record)]

    # ------------------------------------------------------------- commands

    def acquire(self, txn: DomainTxn, request: GroupJoin) -> TicketState:
        """Add a member; if the ticket exists already, return its state.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner is a member already.
            LimitDiffers: The group has another size, or another number of parts.
        """
        namespace, name, session = request.namespace, request.name, request.session
        client = session_record(txn, session)
        earlier = txn.get(self.ticket_key(namespace, name, request.ticket))
        if earlier is not None:
            return self._existing_ticket(txn, request, _session_of(earlier))
        if _member_of(txn, request) is not None:
            raise WouldDeadlock(
                f"owner {request.owner!r} is a member of {name!r} already", name=name
            )
        roster = _Roster(txn, namespace, name, GroupRecord(request.size, parts=request.parts))
        _check_same_shape(roster.group, request)
        holder = Holder(
            owner=request.owner,
            ticket=request.ticket,
            since_ms=txn.meta.clock_ms,
            reason=request.reason,
            application=client.application,
            host=client.host,
            pid=client.pid,
            value=b"",
        )
        place = MemberTicket(GRANTED, txn.revision, "", session, request.owner)
        roster.add(request.ticket, place)
        txn.put(model.member_key(namespace, name, place), encode(holder), session)
        return self.ticket(txn, namespace, name, request.ticket)

    def release(self, txn: DomainTxn, request: Claim) -> Struct:
        """Let a member leave.

        Raises:
            NotHeld: The owner is no member, or has joined again since it got this token.
        """
        held = txn.get(self.grant_key(request))
        ticket = "" if held is None else decode_holder(held.value).ticket
        record = txn.get(self.ticket_key(request.namespace, request.name, ticket))
        if record is None or request.token < decode_place(record.value).order:
            raise NotHeld(
                f"owner {request.owner!r} of this session is no member of {request.name!r} "
                f"with token {request.token}",
                name=request.name,
                token=request.token,
            )
        _Roster(txn, request.namespace, request.name).remove(ticket)
        return GroupResult(txn.revision)

    def remove(self, txn: DomainTxn, request: GroupRemove) -> Struct:
        """Cancel a member's ticket, for the reason that the request gives."""
        return self.cancel(txn, request, request.reason)

    def cancel(self, txn: DomainTxn, request: TicketRequest, reason: str = "") -> Struct:
        """Remove a member; if there is a reason, free its parts and keep the reason for a while."""
        namespace, name, ticket = request.namespace, request.name, request.ticket
        if self.ticket(txn, namespace, name, ticket).state != GRANTED:
            return GroupResult(txn.revision - 1, changed=False)
        if reason:
            _release_parts(txn, namespace, name, ticket, reason)
        session = _Roster(txn, namespace, name).remove(ticket)
        if reason:
            self._end_ticket(txn, namespace, name, ticket, RELEASED, reason, session)
        return GroupResult(txn.revision)

    def arrive(self, txn: DomainTxn, request: GroupArrive) -> GroupState:
        """Record a member's arrival at a barrier, which passes when the last one arrives.

        Raises:
            NotHeld: The owner is no member.
            GenerationChanged: The members have changed since the generation that it names.
            Conflict: The others wait at another barrier, or this member has arrived at another one.
        """
        namespace, name = request.namespace, request.name
        held = _member_of(txn, request)
        if held is None:
            raise NotHeld(f"owner {request.owner!r} is no member of {name!r}", name=name)
        ticket = decode_holder(held.value).ticket
        roster = _Roster(txn, namespace, name)
        group, count, place = roster.group, roster.count, roster.place(ticket)
        has_arrived = place.has_arrived(request.generation, request.number)
        if has_arrived and place.arrived == request.number and place.barrier != request.barrier:
            raise Conflict(
                f"barrier number {request.number} of group {name!r}, at which this member has "
                f"arrived, is {place.barrier!r}, not {request.barrier!r}",
                name=name,
                barrier=place.barrier,
            )
        if not has_arrived or not group.has_passed(request.generation, request.number):
            if group.generation != request.generation:
                raise GenerationChanged(f"the members of group {name!r} have changed", name=name)
            self._check_barrier(request, group, count, place)
            if not has_arrived:
                place.arrived_generation, place.arrived = request.generation, request.number
                place.barrier = request.barrier
                txn.put(self.ticket_key(namespace, name, ticket), encode(place))
                count.barrier = request.barrier
                count.arrived += 1
                if count.arrived == count.members:
                    group.passed_generation, group.passed = request.generation, request.number
                    count.barrier, count.arrived = "", 0
                roster.save()
        state = model.state(txn, namespace, name, ticket)
        assert state is not None, "a member has a place"
        return state

    def _check_barrier(
        self, request: GroupArrive, group: GroupRecord, count: GroupCount, place: MemberTicket
    ) -> None:
        if place.rank == RESERVE:
            raise Conflict(
                f"a member in reserve waits at no barrier of group {request.name!r}",
                name=request.name,
            )
        if request.number != group.next_barrier:
            raise Conflict(
                f"the next barrier of group {request.name!r} is number {group.next_barrier}, not "
                f"{request.number}",
                name=request.name,
                number=group.next_barrier,
            )
        if count.arrived and count.barrier != request.barrier:
            raise Conflict(
                f"{count.arrived} of {count.members} members of group {request.name!r} wait at "
                f"barrier {count.barrier!r}, not at {request.barrier!r}: all have to come to the "
                "same barriers in the same order",
                name=request.name,
                barrier=count.barrier,
            )

    # ------------------------------------------------------------- sessions

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Remove a member whose session has ended."""
        namespace, _, kind, name, *_ = map(str, systemkey.unpack(record.key))
        if kind == "ticket":
            txn.cancel_timer(record.key)
        elif kind in ("holder", "standby"):  # Not the records of what the member was waiting for.
            ticket = decode_holder(record.value).ticket
            if txn.get(self.ticket_key(namespace, name, ticket)) is not None:
                _Roster(txn, namespace, name).remove(ticket)


def _release_parts(txn: DomainTxn, namespace: str, name: str, ticket: str, reason: str) -> None:
    """Release the part locks that a member holds or waits for, with a reason that it can read."""
    roster = _Roster(txn, namespace, name)
    place = roster.place(ticket)
    owners = part_owner(place.owner)
    for number in range(roster.group.parts):
        PARTS.evict_owners(txn, namespace, f"{name}/{number}", place.session, owners, reason)


def _check_same_shape(group: GroupRecord, request: GroupJoin) -> None:
    """Refuse a member that expects another size or another number of parts."""
    name = request.name
    if group.size != request.size:
        raise LimitDiffers(
            f"group {name!r} is for {group.size or 'any number of'} members, not for "
            f"{request.size or 'any number'}: name the same size everywhere",
            name=name,
            limit=group.size,
        )
    if group.parts != request.parts:
        raise LimitDiffers(
            f"group {name!r} has {group.parts or 'no'} parts, not {request.parts or 'none'}: "
            "name the same number everywhere",
            name=name,
            limit=group.parts,
        )


def _member_of(txn: DomainTxn, request: OwnerRequest) -> KeyValue | None:
    """Return the record of the member that a request names, with a rank or in reserve."""
    standby = MemberTicket(GRANTED, 0, "", request.session, request.owner)
    return txn.get(permit_key(model.DOMAIN, request)) or txn.get(
        model.member_key(request.namespace, request.name, standby)
    )


def _session_of(ticket: KeyValue) -> int:
    """Return the session of a ticket; only an ended ticket has it as its lease."""
    return ticket.lease or decode_place(ticket.value).session


class _Roster:
    """The members of one group, while an entry changes them.

    Args:
        txn: The entry.
        namespace: The group's namespace.
        name: The group's name.
        new: The record to start from if the group does not exist yet.

    Attributes:
        group: The record that all members watch.
        count: The numbers of members and arrivals.
    """

    def __init__(
        self, txn: DomainTxn, namespace: str, name: str, new: GroupRecord | None = None
    ) -> None:
        self._txn, self._group_name = txn, (namespace, name)
        group, count = txn.get(self._key("group")), txn.get(self._key("count"))
        self.group = (new or GroupRecord(0)) if group is None else model.decode_group(group.value)
        self.count = GroupCount() if count is None else model.decode_count(count.value)

    def _key(self, kind: str, *parts: str | int) -> bytes:
        namespace, name = self._group_name
        return systemkey.pack(namespace, model.DOMAIN, kind, name, *parts)

    def place(self, ticket: str) -> MemberTicket:
        """Read a member's ticket record, which has its rank and its last barrier."""
        record = self._txn.get(self._key("ticket", ticket))
        assert record is not None, "a member has a place"
        return decode_place(record.value)

    def add(self, ticket: str, place: MemberTicket) -> None:
        """Assign the next rank to a new member, or put it in reserve."""
        if self.group.size and self.count.members == self.group.size:
            self._txn.put(self._key("reserve", place.order), ticket.encode())
            self._txn.put(self._key("ticket", ticket), encode(place))
            return
        self._assign_rank(ticket, place, self.count.members)
        self.count.members += 1
        self._begin_generation()

    def remove(self, ticket: str) -> int:
        """Remove a member and reassign its rank; return its session."""
        txn, place = self._txn, self.place(ticket)
        txn.delete(model.member_key(*self._group_name, place))
        txn.delete(self._key("ticket", ticket))
        if place.rank == RESERVE:
            txn.delete(self._key("reserve", place.order))
            return place.session
        namespace, name = self._group_name
        reserve = txn.scan(*systemkey.children(namespace, model.DOMAIN, "reserve", name), limit=1)
        if reserve:
            txn.delete(reserve[0].key)
            self._move(reserve[0].value.decode(), place.rank)
        else:
            self.count.members -= 1
            last = txn.delete(self._key("rank", self.count.members))
            assert last is not None, "ranks have no gaps"
            if place.rank != self.count.members:
                self._move(last.value.decode(), place.rank)
        self._begin_generation()
        return place.session

    def _move(self, ticket: str, rank: int) -> None:
        """Move a member to another rank, with a new token: its guards were for the old rank."""
        place = self.place(ticket)
        held = self._txn.delete(model.member_key(*self._group_name, place))
        self._assign_rank(ticket, place, rank)
        if held is not None:  # Else its session has ended, and `on_lease_end` is still to run.
            self._txn.put(model.member_key(*self._group_name, place), held.value, held.lease)

    def _assign_rank(self, ticket: str, place: MemberTicket, rank: int) -> None:
        place.rank = rank
        self._txn.put(self._key("rank", rank), ticket.encode())
        self._txn.put(self._key("ticket", ticket), encode(place))

    def _begin_generation(self) -> None:
        """Start a new generation if the group is complete, and reset the barrier."""
        group, count = self.group, self.count
        is_complete = group.size in (0, count.members)
        group.generation = self._txn.revision if is_complete else 0
        group.members = count.members if is_complete else 0
        count.arrived, count.barrier = 0, ""
        self.save()

    def save(self) -> None:
        """Write the records that have changed; delete those of a group without members."""
        for kind, record in (("group", self.group), ("count", self.count)):
            store_record(self._txn, self._key(kind), encode(record) if self.count.members else None)


MEMBERS = GroupQueue(model.DOMAIN, GroupResult)
PARTS = LockQueue("locks", GroupResult)
"""Each part of a group's work is a lock, named ``<group>/<number>``."""
