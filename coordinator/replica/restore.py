"""Turns the state of one cluster into the first state of a restored one. Pure.

`begin_anew` is done where nobody else is, before the new group's first start: every member that
begins from the same state must come out of it the same. In the terms of the log it is one entry,
the last one before the new group's first.

So it can't know when it is, nor how often the same state has begun a group before. `begin_life`
does: it comes with the first command in the new group's log, which carries the time. Revisions,
and whatever is counted by them, go on at the microseconds since 1970. No group makes a million
revisions a second, so each life of a cluster stands above all that were lived before, whichever
backup it comes from.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from coordinator.keyspace.leases import SESSION
from coordinator.keyspace.records import SYSTEM
from coordinator.replica.domain import Meta
from coordinator.replica.entry import EntryTxn
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT
from coordinator.wire.raft import ConfState, Entry

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.replica.machine import Machine
    from coordinator.replica.members import Member

REVISIONS_SKIPPED: Final = 1 << 40
"""More than the lost rest of a group can have made. A new life is at least so much further on,
should the clock be of no use."""
ERROR_MAX: Final = 1 << 42
"""A clock that is wrong by more than 50 days is simply wrong."""
LIVES_BEGIN: Final = 1 << 50
"""Above all revisions that are merely counted, below all that a clock gives: September 2005."""
LIVES_END: Final = 1 << 52
"""A clock that gives more, the year 2112, is wrong. Up to twice as much, readers of JSON can tell
one number from the next."""


def begin_anew(
    machine: Machine,
    voters: Sequence[int],
    members: Sequence[Member],
    term: int = 0,
    changed: Sequence[bytes] = (),
) -> int:
    """Turn the state of one group into the first state of another.

    Every session ends, and with it every lock, candidacy, place in a queue and registration; every
    client and its request ids are forgotten, and so is every login. Keys, topics and plain leases
    stay, the leases with their full TTL from the first leader on, and so do users, roles and API
    keys. What happened before is compacted.

    Args:
        machine: The state, complete: no entry is half applied.
        voters: Ids of the members of the new group.
        members: What is known of them.
        term: The new group's first term is above this one.
        changed: Keys of records that were taken back to an earlier revision.

    Returns:
        How many sessions ended.
    """
    keyspace = machine.keyspace
    machine.requests.clear()
    machine.alarms.clear()
    machine.differs_from = 0
    machine.removed.clear()
    for member in [*machine.members]:
        del machine.members[member]
        machine.note_member(member)
    for founder in members:
        machine.members[founder.member] = founder
        machine.note_member(founder.member)
    machine.conf_state = ConfState(voters=tuple(sorted(voters)))
    keyspace.skip_revisions(REVISIONS_SKIPPED if keyspace.revision < LIVES_BEGIN else 0)
    machine.is_reborn = True
    machine.format = FORMAT  # Whoever begins with this state has been made by this release.
    entry = Entry(max(term, machine.term), machine.index + 1)
    txn = EntryTxn(machine, Meta(entry.index, entry.term, 0, 0, "", "", machine.clock_ms))
    sessions = [lease.id for lease in keyspace.leases.list(SESSION)]
    for session in sessions:
        txn.keys.revoke_lease(session)
    _tell_domains(machine, txn)
    _start_timers(machine, txn, changed)
    machine._finish(entry, None, None, txn.commit())
    # Who did it is known of what is left of the past no more, and no old token counts: not even
    # one that is signed with a key of the settings.
    machine.audit_log.clear()
    machine.auth.end_logins(keyspace.revision)
    return len(sessions)


def _tell_domains(machine: Machine, txn: EntryTxn) -> None:
    """Let the domains clear up behind what went with the sessions.

    Only now that all is gone: nobody is left whom a lock could be granted to.
    """
    records = [event.prev_kv for space, event in txn.keys.events if space == SYSTEM]
    for record in (*machine.hooks, *(record for record in records if record is not None)):
        domain = machine.domains.get(str(systemkey.unpack(record.key)[1]))
        if domain is not None and domain.on_lease_end is not None:
            domain.on_lease_end(txn, record)
    machine.hooks.clear()


def _start_timers(machine: Machine, txn: EntryTxn, changed: Sequence[bytes]) -> None:
    """Let the domains time anew what has come back from an earlier revision."""
    for key in changed:
        domain = machine.domains.get(str(systemkey.unpack(key)[1]))
        if domain is None or domain.on_return is None:
            continue
        record = txn.get(key)
        if record is not None:
            domain.on_return(txn, record)


def begin_life(machine: Machine, told_ms: int, entry: bytes) -> None:
    """Put everything that is counted above all that other lives of the cluster have counted.

    To be called while the first command of a new group is applied, before it does anything.

    Args:
        machine: The state; its clock has heard of the command.
        told_ms: What time it is, as the command says.
        entry: The command as it lies in the log; no two lives begin with the same.
    """
    keyspace = machine.keyspace
    begin = told_ms * 1000
    if told_ms != machine.clock_ms or not keyspace.revision < begin < LIVES_END:
        begin = _drawn(machine, begin, entry)
    keyspace.skip_revisions(begin - keyspace.revision)
    machine.life = begin
    machine.is_reborn = False
    machine.auth.end_logins(begin)
    machine.chain_auth()
    if machine.on_life is not None:
        machine.on_life()


def _drawn(machine: Machine, promised: int, entry: bytes) -> int:
    """Draw where a life begins whose clock is wrong, the further on the more it is."""
    clock = machine.clock_ms * 1000
    highest = max(machine.keyspace.revision, clock if clock < LIVES_END else 0)
    error = min(abs(highest - promised), ERROR_MAX)
    if error > REVISIONS_SKIPPED:
        highest += REVISIONS_SKIPPED
    drawn = int.from_bytes(blake2b(entry, digest_size=8).digest(), "big")
    return highest + 1 + drawn % (error + 1000)
