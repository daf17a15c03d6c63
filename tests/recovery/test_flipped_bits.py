"""Whichever bit of the history is flipped, every answer is either right or an error."""

import asyncio
import random
import shutil
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import DOMAINS, apis
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.snapshots.loading import load_machine
from coordinator.node.snapshots.restore import restore_directory
from coordinator.node.snapshots.salvage import salvage_backup
from coordinator.storage import schema
from coordinator.storage.errors import HistoryGone, StateDamaged
from coordinator.storage.state import StateStore
from coordinator_sdk import Client
from coordinator_sdk.errors import Compacted, Internal
from coordinator_sdk.protocol.kv import Delete, LeaseGrant, Put
from tests.node import running as nodes
from tests.support.member import running

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.provokes_failures]

KEYS = [b"k%d" % number for number in range(4)]
"""One flipped bit can turn each of these into another."""
LAST = b"k-last"
FLIPS = 3


async def write_history(path: Path, draw: random.Random) -> list[int]:
    """Write and delete keys, then replace them all; return the revisions before that."""
    async with nodes.running(path) as node:
        await node.execute(LeaseGrant(3_600_000, 7))
        revisions = set()
        for step in range(12):
            key = draw.choice(KEYS)
            await node.execute(Put(key, b"%d" % step, lease=draw.choice((0, 7))))
            revisions.add(node.revision)
            if step % 3 == 2:
                await node.execute(draw.choice((Delete(key), Delete(b"k", b"l"))))
                revisions.add(node.revision)
        for key in (*KEYS, LAST):
            await node.execute(Put(key, b"new"))
    return sorted(revisions)


def flip(path: Path, column: str, revisions: list[int], draw: random.Random) -> None:
    """Flip a bit of an old version; half of the time a low one, which gives a plausible row."""
    with closing(sqlite3.connect(path / "state.db")) as database, database:
        query = f"SELECT {column}, mod_revision, sub FROM versions WHERE mod_revision IN "
        rows = [row for row in database.execute(f"{query}{tuple(revisions)}") if row[0] != b""]
        while True:
            old, *place = draw.choice(rows)
            is_blob = isinstance(old, bytes)
            bit = 1 << draw.randrange(draw.choice((2, 8 * len(old) if is_blob else 63)))
            new = (int.from_bytes(old) ^ bit).to_bytes(len(old)) if is_blob else old ^ bit
            with suppress(sqlite3.IntegrityError):  # SQL cannot give two rows the same place.
                change = f"UPDATE versions SET {column} = ? WHERE mod_revision = ? AND sub = ?"
                database.execute(change, (new, *place))
                return


async def served(path: Path, revisions: list[int]) -> dict[Any, Any]:
    """Return the answers to reads and watches of the past; those that fail are left out."""
    answers: dict[Any, Any] = {}
    try:
        async with nodes.running(path):
            pass
    except StateDamaged:
        return answers
    async with running(path, domains=apis()) as member, Client(member.url) as client:
        for revision in revisions:
            for option in (False, True):
                with suppress(Internal):
                    found = await client.kv.range(prefix="k", revision=revision, keys_only=option)
                    answers["read", revision, option] = found.kvs
                with suppress(Compacted):
                    watch = client.kv.watch(prefix="k", start_revision=revision, prev_kv=option)
                    async with watch as events:
                        count = 0
                        while (event := await anext(events)).kv.key != LAST:
                            answers["watch", revision, option, count] = event
                            count += 1
                        answers["watch", revision, option] = count
    return answers


async def restored_keys(backup: Path, target: Path, revision: int) -> dict[bytes, Any]:
    await restore_directory(str(backup), str(target), DOMAINS, Origin(1, 2), revision)
    store = await StateStore.open(target / "state.db")
    try:
        return (await load_machine(DOMAINS, store)).keyspace.stores[0].live
    finally:
        await store.close()


async def restorable(path: Path, revisions: list[int]) -> dict[Any, Any]:
    """Return the keys of restores to some revisions; those that fail are left out."""
    answers, backup = {}, path.with_suffix(".db")
    with suppress(StateDamaged):
        await salvage_backup(path, backup, DOMAINS)
        for revision in (0, *revisions[::5]):
            with suppress(HistoryGone):
                target = path.with_suffix(f".{revision}")
                answers[revision] = await restored_keys(backup, target, revision)
                await asyncio.to_thread(shutil.rmtree, target)
    return answers


@pytest.mark.timeout(120)
@pytest.mark.parametrize("column", schema.stored_versions.columns.keys())
async def test_no_flipped_bit_gives_a_wrong_answer(tmp_path, column):
    draw, intact = random.Random(column), tmp_path / "intact"
    revisions = await write_history(intact, draw)
    right = await restorable(intact, revisions) | await served(intact, revisions)
    assert {revisions[0], ("read", revisions[0], False), ("watch", revisions[0], True)} <= {*right}
    for number in range(FLIPS):
        path = tmp_path / f"flip{number}"
        await asyncio.to_thread(shutil.copytree, intact, path)
        flip(path, column, revisions, draw)
        answers = await restorable(path, revisions) | await served(path, revisions)
        assert answers == {question: right.get(question) for question in answers}
        await asyncio.to_thread(shutil.rmtree, path)
