"""The API's views of groups and their members. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.recipes.groups import model
from coordinator.recipes.groups.membership import MEMBERS
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.grants.grant_views import WAITERS_SHOWN_MAX, GrantView, client_struct
from coordinator.wire import systemkey
from coordinator_sdk.protocol.groups import GroupInfo, GroupPlace

if TYPE_CHECKING:
    from coordinator.recipes.groups.model import GroupRecord
    from coordinator.state.domain import Records
    from coordinator_sdk.protocol.kv import KeyValue


class GroupView(GrantView[GroupInfo, GroupPlace]):
    """Builds the `GroupInfo` that clients get."""

    listed = "group"

    def __init__(self) -> None:
        self.queue = MEMBERS

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        kinds = ("group", "count", "holder", "standby", "ticket", "rank", "reserve")
        return [systemkey.children(namespace, model.DOMAIN, kind, name) for kind in kinds]

    def show(self, records: Records, namespace: str, name: str) -> GroupInfo:
        """Return a group with its members; it is empty if nobody has joined."""
        info = self._summary(records, namespace, name)
        record = records.get(model.group_key(namespace, name))
        if record is None:
            return info
        group = model.decode_group(record.value)
        reserve = systemkey.children(namespace, model.DOMAIN, "reserve", name)
        info.reserve = records.count(*reserve)
        for part in (systemkey.children(namespace, model.DOMAIN, "rank", name), reserve):
            for ranked in records.scan(*part, limit=WAITERS_SHOWN_MAX):
                member = _member(records, group, namespace, name, ranked.value.decode())
                if member is not None:
                    info.places.append(member)
        return info

    def summary(self, records: Records, namespace: str, held: KeyValue) -> GroupInfo:
        """Return a group without its members."""
        return self._summary(records, namespace, str(systemkey.unpack(held.key)[3]))

    def _summary(self, records: Records, namespace: str, name: str) -> GroupInfo:
        info = GroupInfo(namespace, name)
        record = records.get(model.group_key(namespace, name))
        count_record = records.get(model.count_key(namespace, name))
        if record is not None and count_record is not None:
            group, count = model.decode_group(record.value), model.decode_count(count_record.value)
            info.size, info.parts, info.generation = group.size, group.parts, group.generation
            info.members, info.barrier, info.arrived = count.members, count.barrier, count.arrived
        return info


def _member(
    records: Records, group: GroupRecord, namespace: str, name: str, ticket: str
) -> GroupPlace | None:
    """Return the view of a member; None if its session has just ended."""
    ticket_record = records.get(model.ticket_key(namespace, name, ticket))
    assert ticket_record is not None, "a rank is that of a ticket"
    place = model.decode_place(ticket_record.value)
    held = records.get(model.member_key(namespace, name, place))
    if held is None:
        return None
    holder, token = decode_holder(held.value), model.member_token(place, held)
    has_arrived = bool(group.generation) and place.has_arrived(group.generation, group.next_barrier)
    member: GroupPlace = client_struct(
        GroupPlace, held, holder, rank=place.rank, token=token, has_arrived=has_arrived
    )
    return member


VIEW = GroupView()
