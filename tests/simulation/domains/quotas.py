"""Quotas that change while a team writes: it stays within them, and its usage is counted right."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM, USER
from coordinator.state.quotas import records
from coordinator.state.quotas.ledger import Ledger
from coordinator.state.quotas.usage import UsageTable
from coordinator_sdk.protocol.kv import Delete, Put, Txn
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove
from tests.simulation.client import Client, Refused
from tests.simulation.domains import SimulatedDomain
from tests.support.usage import counters, recount

if TYPE_CHECKING:
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

NAMESPACE: Final = "team"
PREFIXES: Final = ("team/", "team/a")
KEYS: Final = [b"team/%b%d" % (folder, number) for folder in (b"a", b"b") for number in range(4)]


async def use_quotas(work: Workload, client: Client) -> None:
    """Set and remove quotas, write under them, and compare some member's usage with a recount."""
    rng = client.rng
    while not work.is_ending:
        prefix = rng.choice(PREFIXES)
        puts = [Put(key, work.fresh_value() * rng.choice((1, 20))) for key in rng.sample(KEYS, 2)]
        limits = rng.choice((None, 0, 400)), rng.choice((None, 0, 2))
        body = rng.choice(
            (
                *(*puts, *puts, Txn(success=[*puts]), Delete(rng.choice(KEYS))),
                QuotaPut(rng.choice(("", NAMESPACE)), prefix, *limits),
                QuotaPut(NAMESPACE, "", *limits),
                QuotaRemove(prefix=prefix)
                if rng.random() < 0.5
                else Delete(*records.range_of(prefix)),
            )
        )
        try:
            await client.change(body)
        except Refused:
            work.counts["refusals"] += 1
        if rng.random() < 0.2:
            machine = await client.read(lambda node: node.machine)
            if not client.record.altered and counters(machine) != recount(machine):
                client.record.violate(f"the usage at entry {machine.index} differs from a recount")
        await work.pause()


def check_quotas(record: Record) -> list[str]:
    """No revision adds to a limit of a prefix that was reached before it."""
    violations: list[str] = []
    sizes: dict[bytes, int] = {}
    quotas = dict.fromkeys(PREFIXES, records.QuotaRecord())
    prefix_of = {records.key(records.PREFIX, prefix): prefix for prefix in PREFIXES}

    def used(prefix: str) -> tuple[int, int]:
        under = [size for key, size in sizes.items() if key.startswith(prefix.encode())]
        return sum(under), len(under)

    for revision in record.revisions:
        before = {prefix: used(prefix) for prefix in PREFIXES}
        for space, event in revision.events:
            key, value, exists = event.kv.key, event.kv.value, event.kv.version
            if space == SYSTEM and key in prefix_of:
                quotas[prefix_of[key]] = records.decode(value) if exists else records.QuotaRecord()
            elif space == USER and key in KEYS and exists:
                sizes[key] = len(key) + len(value) + OVERHEAD_BYTES
            elif space == USER:
                sizes.pop(key, None)
        for prefix, quota in quotas.items():
            limits = quota.max_bytes, quota.max_objects
            amounts = zip(used(prefix), before[prefix], limits, strict=True)
            if any(now > former >= limit > 0 for now, former, limit in amounts):
                violations.append(f"revision {revision.number}: {prefix!r} grows beyond its quota")
    return violations


def check_nothing(check: Any) -> Any:
    """Every entry passes."""
    return lambda table, ledger, has_room_beside_messages, publisher: None


def count_nothing(count_steps: Any) -> Any:
    """A state that was loaded starts without usage."""
    return lambda table: iter(())


def keep_former_owners(merge: Any) -> Any:
    """Keys that exist do not move when the quota of their prefix changes."""
    return lambda ledger, other: None


DOMAIN = SimulatedDomain(
    use_quotas,
    check_quotas,
    mistakes={
        "ignore quotas": (UsageTable, "_check", check_nothing),
        "lose usage at restart": (UsageTable, "count_steps", count_nothing),
        "new quota counts no old keys": (Ledger, "merge", keep_former_owners),
    },
    share=0.1,
)
