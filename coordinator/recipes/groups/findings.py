"""Find the parts of shares and shards that have had no owner for longer than a TTL."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.domain_events import EXPIRY, DomainEvents, resolved
from coordinator.api.monitoring.formatting import coordctl, in_namespace, span, who
from coordinator.api.monitoring.vanishing_scan import VanishingScan
from coordinator.recipes.groups import model
from coordinator.recipes.groups.membership import PARTS
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.protocol.groups import _WITHDRAWN
from coordinator_sdk.protocol.tickets import _TICKET_WITH_PARTS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.api.monitoring.object_scan import Name
    from coordinator.node.node import Node
    from coordinator.state.keyspace.ranges import Steps
    from coordinator_sdk.protocol.monitoring import ClusterFinding, VanishedObject

UNOWNED: Final = "parts_unowned"
VANISHED: Final = "owners_vanished"
NAMED_MAX: Final = 10
PARTS_PER_UNIT: Final = 10


class PartScan(VanishingScan):
    """Checks that each part of each group has an owner."""

    domain = model.DOMAIN
    records = model.DOMAIN, "holder"
    noun = "group"
    operations = frozenset((EXPIRY, "groups.join"))
    vanished_kind = VANISHED

    def __init__(self, node: Node) -> None:
        self._unowned: dict[Name, dict[int, int]] = {}
        """Since when each part without an owner has been seen so, by group."""
        super().__init__(node)

    def describe_last(self, value: bytes) -> str | None:
        """Name a participant, if its group had parts."""
        holder = decode_holder(value)
        return who(holder) if holder.ticket.startswith(_TICKET_WITH_PARTS) else None

    def vanished(self, may_read: Callable[[str, str, str], bool]) -> Iterator[VanishedObject]:
        """Yield nothing, because only the lists of services and elections show what is gone."""
        return iter(())

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return the problems of a group."""
        group = namespace, name
        record = self.view.get(model.group_key(*group))
        if record is None:
            return self._without_participants(group)
        parts, shards = model.decode_group(record.value).parts, name.removesuffix(_WITHDRAWN)
        if shards != name and self.view.get(model.group_key(namespace, shards)) is not None:
            parts = 0  # The scan of that group checks them.
        before, unowned = self._unowned.get(group, {}), {}
        for number in range(parts):
            if self.view.get(PARTS.holder_key(namespace, f"{shards}/{number}")) is None:
                unowned[number] = before.get(number, self.now_ms)
            if number % PARTS_PER_UNIT == PARTS_PER_UNIT - 1:
                yield
        if not unowned:
            self._unowned.pop(group, None)
            return []
        self._unowned[group] = unowned
        self.watch(*group)
        ttl_ms = self._ttl_ms(group)
        late = [n for n, since in unowned.items() if self.has_lasted(UNOWNED, group, since, ttl_ms)]
        if not late:
            return []
        since_ms = min(unowned.values())
        named = ", ".join(map(str, late[:NAMED_MAX])) + (", ..." if late[NAMED_MAX:] else "")
        found = (
            f"In group {shards!r}{in_namespace(namespace)}, {len(late):,} of {parts:,} parts have "
            f"had no owner for up to {span(self.now_ms - since_ms)}: {named}"
        )
        advice = "Look in the participants' logs for a function that fails or a loop that hangs"
        if shards != name:
            advice = "Return an instance to service; all are draining, in maintenance or critical"
        return [self._finding(UNOWNED, group, since_ms, found, advice)]

    def _ttl_ms(self, group: Name) -> int:
        """Return the TTL of a participant; 0 if the last one has just left."""
        holders = systemkey.children(group[0], *self.records, group[1])
        first = self.view.scan(*holders, limit=1)
        session = self.view.get(sessions.key(first[0].lease)) if first else None
        return 0 if session is None else sessions.decode(session.value).ttl_ms

    def _without_participants(self, group: Name) -> list[ClusterFinding]:
        """Report a group that had parts until its last participant crashed."""
        self._unowned.pop(group, None)
        if (vanishing := self.reportable_vanishing(group)) is None:
            return []
        found = (
            f"No part of group {group[1]!r}{in_namespace(group[0])} has an owner. The session of "
            f"its last participant, {vanishing.last}, expired"
        )
        advice = "Restart the participants, which have crashed or cannot reach the cluster"
        return [self._finding(VANISHED, group, vanishing.since_ms, found, advice)]

    def _finding(
        self, kind: str, group: Name, since_ms: int, found: str, advice: str
    ) -> ClusterFinding:
        command = coordctl("group show", *group)
        return self.finding(kind, group, since_ms, found, f"{advice}. List them", command)


EVENTS = DomainEvents(
    scan=PartScan,
    resolutions=dict.fromkeys(
        (UNOWNED, VANISHED), resolved("parts of group {name} had no owner for {duration}")
    ),
)
