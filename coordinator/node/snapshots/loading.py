"""Loads the state machine from a state database, optionally in slices.

At startup nothing else runs, so loading does not pause. A member that received a snapshot keeps
serving: it yields after every slice, and no slice takes more than a few milliseconds.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from coordinator.state.keyspace.ages import RevisionAges
from coordinator.state.keyspace.load import Loader
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import KeyspaceMeta
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.members import Member
from coordinator.storage.bulk import LOAD_ROWS
from coordinator.storage.errors import REMEDY, StateDamaged
from coordinator_sdk.errors import Internal

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from coordinator.state.domain import Domain
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.storage.state import StateStore

SLICE_ROWS: Final = 1000
SLICE_CLIENTS: Final = 50
"""A client's row may hold a few hundred outcomes."""

Pause = Callable[[], Awaitable[None]]
"""Yields to other tasks between two slices."""

Result = TypeVar("Result")


async def load_machine(
    domains: Sequence[Domain],
    store: StateStore,
    pause: Pause | None = None,
    *,
    verify: bool = True,
) -> Machine:
    """Load the state machine from a state database.

    Args:
        domains: The domains of the machine.
        store: The database, which must not be written meanwhile.
        pause: Awaited between slices; None to load without pausing.
        verify: Whether to verify rows and records against the stored digests.

    Raises:
        StateDamaged: Rows or records do not match the stored digest.
    """
    if verify:
        await store.verify()
    meta = await store.load_meta()
    if not meta.get("applied_index"):
        return Machine(domains)
    count = SLICE_ROWS if pause else LOAD_ROWS
    try:
        machine = Machine(domains, await _load_keyspace(store, meta, count, pause, verify))
    except (Internal, IndexError) as error:  # A damaged row may name a space that does not exist.
        raise StateDamaged(f"the state database is damaged: {error}; {REMEDY}") from error
    machine.load_meta(meta)
    await _run(machine.usage.count_steps(), pause)
    async for records in store.load_records("timers", count):
        for key, data in records:
            machine.timers.load(key, data)
        if pause:
            await pause()
    rows: list[tuple[int, bytes]] = []
    async for records in store.load_records("requests", count):
        rows += records
    await _run(machine.requests.load_steps(rows, SLICE_CLIENTS), pause)
    for member, data in (await store.load_table("members")).items():
        machine.members[member] = msgspec.msgpack.decode(data, type=Member)
    tables = {name: await store.load_table(name) for name in ("users", "roles", "api_keys")}
    machine.auth.load(meta.get("auth"), tables)
    first_revisions: list[int] = []
    async for records in store.load_records("audit", count):
        first_revisions += [revision for revision, _ in records]
        if pause:
            await pause()
    machine.audit_log.load(meta.get("trail"), first_revisions)
    return machine


async def _load_keyspace(
    store: StateStore, meta: dict[str, Any], count: int, pause: Pause | None, verify: bool
) -> Keyspace:
    loader = Loader()
    async for records in store.load_records("leases", count):
        for _, data in records:
            loader.lease(data)
        if pause:
            await pause()
    async for rows in store.load_versions(count, verify=verify):
        loader.rows(rows)
        if pause:
            await pause()
    counters = msgspec.msgpack.decode(meta["keyspace"], type=KeyspaceMeta)
    for clock_ms, revision in meta.get("times", ()):
        loader.time(clock_ms, revision)
    keyspace = await _run(loader.finish_steps(counters, verify, pause is not None), pause)
    keyspace.times.forget_below(keyspace.compact_revision)
    keyspace.ages = RevisionAges(meta.get("ages", ()))
    return keyspace


async def _run(steps: Generator[None, None, Result], pause: Pause | None) -> Result:
    if pause is None:
        return drain(steps)
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            result: Result = stop.value
            return result
        await pause()
