"""Plays recorded scenarios on a group, and compares the final leader and the committed entries.

The recordings come from a core with other options. The player bridges three differences:

- Where the recording has no pre-vote, the poll is carried out at once, as part of the command.
- Where it has no quorum check, followers stop protecting their leader when someone campaigns.
  If it has no pre-vote either, any campaign would depose a leader, so the leader resigns.
- A membership change waits until the leader accepts it, as it does in the engine.
"""

from __future__ import annotations

from coordinator.wire.raft import MessageType
from tests.raft.checker.adapter import Start
from tests.raft.checker.group import Group
from tests.raft.checker.member import Event
from tests.raft.checker.model import ADD_LEARNER, ADD_VOTER, REMOVE, Change, Record
from tests.raft.checker.recordings import Command, Outcome, Recording

_KINDS = {"v": ADD_VOTER, "l": ADD_LEARNER, "r": REMOVE}
_LETTERS = {kind: letter for letter, kind in _KINDS.items()}
_WITHOUT_EFFECT = ("log-level", "raft-log", "raft-state", "status")


def exclusion(recording: Recording) -> str:
    """Return why a recording does not apply to this product; empty if it does."""
    if all(each.name != "add-nodes" for each in recording.commands):
        return "it is a table for one function, and has no group"
    for command in recording.commands:
        if command.name == "propose-conf-change" and (
            len(command.words) != 1 or command.options.get("transition", "auto") != "auto"
        ):
            return "it uses a joint configuration"
        if command.name not in _WITHOUT_EFFECT and not hasattr(_Player, _method(command)):
            return f"it uses the command {command.name}"
    if any("StateLeader (Non-Voter)" in line for line in recording.output):
        return "its removed leader keeps leading, while ours steps down"
    return ""


def differences(recording: Recording, start: Start) -> list[str]:
    """Play a recording with all checks on, and describe how its end differs."""
    player = _Player(start)
    for command in recording.commands:
        if command.name not in _WITHOUT_EFFECT:
            getattr(player, _method(command))(command)
    expected, actual = recording.outcome(), player.outcome()
    pairs = {
        "the leader": (expected.leader, actual.leader),
        "the commit index": (expected.commit or actual.commit, actual.commit),
        **{f"entry {n}": (text, actual.entries.get(n)) for n, text in expected.entries.items()},
    }
    return [
        f"{name} is {got!r}, not {want!r}" for name, (want, got) in pairs.items() if got != want
    ]


def _method(command: Command) -> str:
    return "play_" + command.name.replace("-", "_")


def _describe(record: Record) -> str:
    if not record.is_change:
        return record.data.decode()
    change = Change.decode(record.data)
    return f"{_LETTERS[change.kind]}{change.member}"


def _is_poll(event: Event) -> bool:
    kinds = (MessageType.MSG_PRE_VOTE, MessageType.MSG_PRE_VOTE_RESP)
    return event.message is not None and event.message.type in kinds


class _Player:
    _group: Group

    def __init__(self, start: Start) -> None:
        self._start = start
        self._options: dict[str, str] = {}
        self._changes: list[tuple[int, Change]] = []
        self._ticks_left: dict[int, int] = {}

    def outcome(self) -> Outcome:
        history = self._group.history
        entries = {index: _describe(record) for index, (record, _) in history.chosen.items()}
        return Outcome(self._group.leader(), history.commit, entries)

    def play_add_nodes(self, command: Command) -> None:
        (count,) = command.numbers
        if self._options:
            for _ in range(count):
                self._group.add(len(self._group.members) + 1, self._start)
            return
        self._options = command.options
        starts = dict.fromkeys(range(1, count + 1), self._start)
        founders = (command.ids("voters"), command.ids("learners"))
        self._group = Group(starts, *founders, base=int(command.options["index"]))

    def play_campaign(self, command: Command) -> None:
        self._campaign(*command.numbers)

    def _campaign(self, candidate: int) -> None:
        group = self._group
        group.settle(candidate)
        has_polls = self._options.get("prevote") == "true"
        if self._options.get("checkquorum") != "true":
            for each in group.members:
                group.do(each, "suspect_leader")
                if not has_polls and each != candidate:
                    group.do(each, "resign")
        group.do(candidate, "campaign")
        while not has_polls and (polls := group.take(_is_poll)):
            group.deliver(polls)

    def play_propose(self, command: Command) -> None:
        self._group.do(command.numbers[0], "propose", (command.words[0].encode(),))

    def play_propose_conf_change(self, command: Command) -> None:
        (word,) = command.words
        self._changes.append((command.numbers[0], Change(_KINDS[word[0]], int(word[1:]))))
        self._propose_changes()

    def _propose_changes(self) -> None:
        for member, change in self._changes[:1]:
            last = self._group.members[member].log.last
            self._group.do(member, "change", change)
            if self._group.members[member].log.last > last:
                del self._changes[0]

    def play_process_ready(self, command: Command) -> None:
        if self._options.get("async-storage-writes") != "true":
            for each in command.numbers:
                self._group.settle(each)

    def play_process_append_thread(self, command: Command) -> None:
        for each in command.numbers:
            if self._group.members[each].writes:
                self._group.do(each, "sync")

    def play_process_apply_thread(self, command: Command) -> None:
        for each in command.numbers:
            if self._group.members[each].batches:
                self._group.do(each, "apply")

    def play_deliver_msgs(self, command: Command) -> None:
        group = self._group
        group.take(lambda each: each.member in command.ids("drop"))
        group.deliver(group.take(lambda each: each.member in command.numbers))

    def play_stabilize(self, command: Command) -> None:
        group = self._group
        members = command.numbers or tuple(group.members)
        while True:
            for each in members:
                group.settle(each)
            self._propose_changes()
            group.deliver(arrived := group.take(lambda each: each.member in members))
            if not arrived and not any(group.members[each].writes for each in members):
                return

    def play_tick_heartbeat(self, command: Command) -> None:
        (member,) = command.numbers
        self._group.do(member, "tick")
        if member in self._ticks_left:
            self._ticks_left[member] -= 1
            if not self._ticks_left[member]:
                self._campaign(member)

    def play_tick_election(self, command: Command) -> None:
        for _ in range(self._group.limits.election_ticks):
            self.play_tick_heartbeat(command)

    def play_set_randomized_election_timeout(self, command: Command) -> None:
        self._ticks_left[command.numbers[0]] = int(command.options["timeout"])

    def play_forget_leader(self, command: Command) -> None:
        self._group.do(command.numbers[0], "suspect_leader")

    def play_report_unreachable(self, command: Command) -> None:
        self._group.do(command.numbers[0], "unreachable", command.numbers[1])

    def play_transfer_leadership(self, command: Command) -> None:
        self._group.do(int(command.options["from"]), "transfer", int(command.options["to"]))

    def play_compact(self, command: Command) -> None:
        member, index = command.numbers
        self._group.do(member, "trim", self._group.members[member].state.applied - index)
