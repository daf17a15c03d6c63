"""Rebuilding: another member's state replaces a diverged state, and the log is kept."""

from __future__ import annotations

import sqlite3
from pathlib import Path
from typing import Any

import msgspec
import pytest

from coordinator.engines.raft import installation
from coordinator.node.environment import SystemEnvironment
from coordinator.replica.replica import REBUILD
from coordinator.storage.errors import MetadataDamaged
from coordinator.storage.stream import read_snapshot
from coordinator.wire.raft import ConfState, Message, MessageType, decode_message, encode_message
from coordinator_sdk.errors import Unavailable
from coordinator_sdk.protocol.kv import Put
from tests.node.installing import LEADER, MemoryEnvironment, Target
from tests.node.running import copied
from tests.replica.cores import core_of, log_of
from tests.support.stepped import SteppedMember, state_of

pytestmark = pytest.mark.medium

KINDS = ["disk", "memory"]


class Crash(Exception):
    """The process ends here."""


def crash(*_: object, **__: object) -> Any:
    raise Crash


async def follower_of(path: Path, kind: str) -> tuple[Target, SteppedMember]:
    """Give a member that has the state of its leader, and the leader."""
    target = Target(path, SystemEnvironment() if kind == "disk" else MemoryEnvironment())
    await target.start()
    leader = SteppedMember()
    own = target.booted.identity.member_id
    leader.machine.conf_state = ConfState(voters=(LEADER, own))
    for number in range(30):
        leader.execute(Put(b"key%d" % (number % 10), b"%d" % number))
    finishing = await target.receive(await state(leader))
    await target.turn()
    await finishing
    assert state_of(target.machine) == state_of(leader.machine)
    return target, leader


async def state(leader: SteppedMember) -> list[bytes]:
    """Give what a member streams of its state."""
    leader.save()
    return [chunk async for chunk in read_snapshot(leader.store, chunk_bytes=2000)]


async def rebuild(target: Target, leader: SteppedMember) -> None:
    """Bring a state that was asked for to a member."""
    target.replica.freeze(Unavailable("rebuilt"))
    message = msgspec.structs.replace(decode_message(target.head()), context=REBUILD)
    sink = target.receiver.open(LEADER, encode_message(message))
    for chunk in await state(leader):
        await sink.write(chunk)
    await sink.finish()


def alter_a_row(target: Target) -> None:
    """Change a value in the state database, behind the back of a stopped member."""
    if isinstance(target.environment, MemoryEnvironment):
        kept = target.environment.database
        kept.corrupt(max(kept.rows.versions))
        return
    with sqlite3.connect(target.path / "state.db") as database:
        changed = database.execute(
            "UPDATE versions SET value = 'x' WHERE mod_revision = "
            "(SELECT max(mod_revision) FROM versions)"
        )
        assert changed.rowcount == 1
    database.close()


@pytest.mark.parametrize("kind", KINDS)
async def test_an_altered_row_is_found_and_replaced(tmp_path: Path, kind: str):
    """A cluster member that starts on a database with an altered row knows that it has diverged,
    reports no chain that others could mistake for theirs, and has the right state once it receives
    it."""
    target, leader = await follower_of(tmp_path / "target", kind)
    await target.stop()
    alter_a_row(target)
    await target.start()
    assert target.machine.differs_from == leader.machine.index
    assert target.machine.chain != leader.machine.chain
    await rebuild(target, leader)
    assert state_of(target.machine) == state_of(leader.machine)
    assert not target.machine.differs_from
    await target.stop()
    await target.start()
    assert state_of(target.machine) == state_of(leader.machine)
    await target.stop()


@pytest.mark.parametrize("fact", ["applied_index", "conf_state", "quota_bytes", "auth"])
async def test_altered_metadata_keeps_a_member_out_of_the_cluster(tmp_path: Path, fact: str):
    """A cluster member with altered metadata does not take part at all: with a wrong applied index
    it would discard its log, and with other voters it could elect a second leader."""
    target, _ = await follower_of(tmp_path / "target", "disk")
    await target.stop()
    with sqlite3.connect(target.path / "state.db") as database:
        altered = "CAST(substr(value, 1, length(value) - 1) || x'01' AS BLOB)"
        database.execute(f"UPDATE meta SET value = {altered} WHERE name = '{fact}'")
    database.close()
    with pytest.raises(MetadataDamaged, match="metadata"):
        await target.start()


@pytest.mark.parametrize("step", ["release", "finish_install", "open_state", "resume"])
@pytest.mark.parametrize("kind", KINDS)
async def test_a_rebuild_survives_a_crash_at_any_step(
    tmp_path: Path, kind: str, step: str, monkeypatch: pytest.MonkeyPatch
):
    """After a crash at any step, the member starts with the new state, or with the old one and
    knows that it has diverged."""
    target, leader = await follower_of(tmp_path / "first", kind)
    target.machine.mark_damaged()
    target.persistence.save_metadata()
    await target.persistence.flush()
    owner = target.booted.directory if step in ("finish_install", "open_state") else None
    with monkeypatch.context() as patch:
        patch.setattr(owner or target.persistence, step, crash)
        with pytest.raises(Crash):
            await rebuild(target, leader)
    second = Target(tmp_path / "second", target.environment)
    if kind == "disk":
        copied(tmp_path / "first", tmp_path / "second")
    await target.stop(flush=False)
    await second.start()
    assert second.machine.differs_from or state_of(second.machine) == state_of(leader.machine)
    await second.stop()


async def test_pending_reads_are_refused_once_the_state_diverges(tmp_path: Path):
    """Reads requested before the divergence was detected are not answered from the diverged
    state."""
    target, _ = await follower_of(tmp_path, "memory")
    answers: list[object] = []
    target.replica.read(answers.append)
    target.replica.turn()
    target.replica.read(answers.append)
    refusal = Unavailable("wrong")
    target.replica.freeze(refusal)
    assert answers == [refusal, refusal]
    await target.stop()


async def test_a_rebuild_never_gets_ahead_of_the_stored_log(tmp_path: Path, monkeypatch):
    """After a crash, the entries on disk up to the state's index would count as committed."""
    monkeypatch.setattr(installation, "COMMIT_SECONDS", 0)
    target, leader = await follower_of(tmp_path, "memory")
    core, index, term = core_of(target.replica), target.machine.index, target.machine.term
    leader.execute(Put(b"later", b"1"))
    entries = log_of(leader.replica).entries_after(index)
    core.receive(
        Message(MessageType.MSG_APP, core.id, LEADER, core.term, term, index, entries, index + 1)
    )
    await rebuild(target, leader)
    assert (core.committed, target.machine.index) == (index + 1, index)
    await target.turn()
    await rebuild(target, leader)
    assert state_of(target.machine) == state_of(leader.machine)
    await target.stop()
