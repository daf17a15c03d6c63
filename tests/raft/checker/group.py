"""A group of members and the network between them, driven one event at a time."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from tests.raft.checker.adapter import Limits, Start
from tests.raft.checker.history import History
from tests.raft.checker.member import Event, Member
from tests.raft.checker.model import Disk, Violation

SETTLE_EVENTS_MAX = 20_000


class Disks(Mapping[int, Disk]):
    """The current disks of some members."""

    def __init__(self, members: Mapping[int, Member]) -> None:
        self._members = members

    def __getitem__(self, member: int) -> Disk:
        return self._members[member].disk

    def __iter__(self) -> Iterator[int]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)


class Group:
    """Runs events on members, and checks every step.

    Args:
        starts: The core of each member. Those that are neither voters nor learners wait to join.
        base: The index of the founders' snapshot.

    Attributes:
        network: The events in flight between members, oldest first.
        trace: All events so far.
    """

    def __init__(
        self,
        starts: Mapping[int, Start],
        voters: tuple[int, ...],
        learners: tuple[int, ...] = (),
        *,
        limits: Limits = Limits(),  # noqa: B008
        draw: random.Random | None = None,
        base: int = 1,
    ) -> None:
        self._draw = draw = draw or random.Random(0)
        founded = Disk.of_founder(voters, learners, base)
        self.members = {
            each: Member(
                each, start, founded if each in voters + learners else Disk(), limits, draw
            )
            for each, start in starts.items()
        }
        self.limits = limits
        self.history = History(base)
        self.network: list[Event] = []
        self.trace: list[Event] = []
        self._disks = Disks(self.members)

    def add(self, member: int, start: Start) -> None:
        """Start a member that waits to join."""
        self.members[member] = Member(member, start, Disk(), self.limits, self._draw)

    def run(self, event: Event, *, turn: bool = True) -> None:
        self.trace.append(event)
        sent, facts = self.members[event.member].handle(event, turn=turn)
        self.network += [each for each in sent if each.member in self.members]
        self.history.record(facts, self._disks)

    def do(self, member: int, action: str, *arguments: Any) -> None:
        self.run(Event(member, action, arguments))

    def propose(self, member: int, count: int = 1) -> None:
        """Propose commands that differ from all others."""
        self.do(member, "propose", tuple(b"%d.%d" % (len(self.trace), n) for n in range(count)))

    def read(self, member: int) -> bytes:
        """Begin a read, and return its identifier."""
        identifier = b"%d:%d" % (member, len(self.history.reads))
        self.do(member, "read", identifier)
        return identifier

    def take(self, chosen: Callable[[Event], bool]) -> list[Event]:
        """Remove some events from the network, and return them."""
        taken = [each for each in self.network if chosen(each)]
        self.network = [each for each in self.network if not chosen(each)]
        return taken

    def hold(self, sender: int, receiver: int) -> list[Event]:
        """Remove everything that is in flight on one link, and return it."""
        return self.take(lambda each: (each.sender, each.member) == (sender, receiver))

    def deliver(self, events: list[Event]) -> None:
        for event in events:
            self.run(event)

    def pass_on(self, *route: int) -> None:
        """Deliver what is in flight on each link of a route. Each sender first syncs its writes."""
        for sender, receiver in itertools.pairwise(route):
            self.settle(sender, applies=False)
            self.deliver(self.hold(sender, receiver))

    def lose(self, event: Event) -> None:
        """Lose an event that was taken from the network. A snapshot's sender learns of that."""
        if event.action == "receive_snapshot":
            self.do(event.sender, "snapshot_sent", event.member, False)
        elif event.action == "snapshot_sent":
            self.do(event.member, "snapshot_sent", event.sender, False)

    def settle(self, *members: int, applies: bool = True, until: Callable[[], bool] = bool) -> None:
        """Run some members, by default all, until they are idle. Other messages stay in flight.

        Args:
            applies: Whether the members apply what is committed.
            until: Stops the run as soon as it returns true.
        """
        for _ in range(SETTLE_EVENTS_MAX):
            if until() or (event := self._next(members or tuple(self.members), applies)) is None:
                return
            self.run(event)
        raise Violation("progress", "the members exchange messages without end")

    def _next(self, members: tuple[int, ...], applies: bool) -> Event | None:
        for each in members:
            if self.members[each].writes:
                return Event(each, "sync")
            if applies and self.members[each].batches:
                return Event(each, "apply")
        for position, event in enumerate(self.network):
            if event.member in members and event.sender in members:
                return self.network.pop(position)
        return None

    def elect(self, candidate: int, *others: int, applies: bool = True) -> None:
        """Let a member campaign among others, and stop as soon as it has won."""
        member = self.members[candidate]
        for _ in range(2):  # The first attempt may only teach the candidate the current term.
            for each in others:
                self.do(each, "resign")
                self.do(each, "suspect_leader")
            self.do(candidate, "campaign")
            self.settle(candidate, *others, applies=applies, until=lambda: member.status.is_leader)
            if member.status.is_leader:
                return

    def leader(self) -> int:
        """Return the member that leads in the highest term; 0 if none leads."""
        leading = [(m.status.term, m.id) for m in self.members.values() if m.status.is_leader]
        return max(leading, default=(0, 0))[1]
