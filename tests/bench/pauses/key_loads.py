"""Loads at the limits of requests, keys, transactions, leases and sessions."""

from __future__ import annotations

import contextlib

from coordinator.state.keyspace.scan_limit import PASSES_MAX, SCANNED_KEYS_MAX
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.sessions import SessionList, SessionOpen
from tests.bench.growth.calls import TTL_MS
from tests.bench.pauses.driver import IN_FLIGHT, Driver, Loads

VALUE_BYTES = 1_570_000
"""The request size limit, less the other fields of a request."""
TXN_OPS = 128
ALL_KEYS = b"k/", b"k0"


def _key(number: int) -> bytes:
    return b"k/%07d" % number


def _puts(first: int, count: int, value: bytes = b"v", lease: int = 0) -> kv.Txn:
    return kv.Txn(success=[kv.Put(_key(first + each), value, lease) for each in range(count)])


async def _fill(driver: Driver, count: int, lease: int = 0) -> None:
    firsts = range(0, count, TXN_OPS)
    txns = (_puts(first, min(TXN_OPS, count - first), lease=lease) for first in firsts)
    await driver.ask_all(txns, in_flight=8)


async def requests(driver: Driver) -> Loads:
    """Requests of the largest size, and the most requests and streams of a connection."""
    ask = driver.ask
    value = bytes(driver.scaled(VALUE_BYTES))
    yield "Put a value of 1.5 MiB", ask(kv.Put(b"large", value))
    yield "Read 63 MiB in one transaction", ask(kv.Txn(success=[kv.Range(b"large")] * 42))
    yield "Put 128 keys and 1.5 MiB in one transaction", ask(_puts(0, TXN_OPS, bytes(12_000)))
    nested = kv.Txn(success=[_puts(64 * number, 64) for number in range(64)])
    yield "Put 64 keys in each of 64 nested transactions", ask(nested)
    count = driver.scaled(32)
    rows = ([_puts(1024 * row + 32 * each, 32) for each in range(32)] for row in range(count))
    nested = kv.Txn(success=[kv.Txn(success=list(row)) for row in rows])
    yield f"Put {1024 * count:,} keys in three levels of nested transactions", ask(nested)
    yield "Send 1,024 reads at once", driver.ask_all([kv.Range(_key(0))] * 1024, in_flight=1024)
    txns = [_puts(TXN_OPS * number, TXN_OPS) for number in range(driver.scaled(IN_FLIGHT))]
    yield f"Send {len(txns)} transactions of 128 puts at once", driver.ask_all(txns)
    count = driver.scaled(10_000)
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(count):
            await stack.enter_async_context(driver.client.kv.watch("watched"))
        yield f"Put a key that has {count:,} watches", ask(kv.Put(b"watched", b"v"))


async def keys(driver: Driver) -> Loads:
    """Transactions that cover as many keys as they may."""
    ask = driver.ask
    count = driver.scaled(SCANNED_KEYS_MAX)
    await _fill(driver, count)
    write = kv.Put(b"written", b"v")
    exists = kv.Compare(
        kv.CompareTarget.VERSION, kv.CompareResult.GREATER, ALL_KEYS[0], range_end=ALL_KEYS[1]
    )
    yield (
        f"Compare {count:,} keys {PASSES_MAX} times in a transaction that writes",
        ask(kv.Txn([exists] * PASSES_MAX, [write])),
    )
    step = count // 125
    reads = [kv.Range(_key(first), _key(first + step)) for first in range(0, count, step)]
    title = f"Read {count:,} keys in {len(reads)} ranges"
    yield f"{title} of a read-only transaction", ask(kv.Txn(success=[*reads]))
    yield f"{title} of a transaction that writes", ask(kv.Txn(success=[*reads, write]))
    yield f"Delete {count:,} keys in one request", ask(kv.Delete(*ALL_KEYS))
    revision = (await ask(write)).revision
    yield f"Compact {count:,} deleted keys", ask(kv.Compact(revision, physical=True))


async def leases(driver: Driver) -> Loads:
    """A lease with many keys, the largest session, and the most leases."""
    ask = driver.ask
    count = driver.scaled(100_000)
    lease = (await ask(kv.LeaseGrant(TTL_MS))).lease
    await _fill(driver, count, lease)
    yield f"Revoke a lease that has {count:,} keys", ask(kv.LeaseRevoke(lease))
    metadata = {f"m{number}": "v" * 1000 for number in range(32)}
    yield "Open a session with 32 KiB of metadata", ask(SessionOpen(TTL_MS, metadata=metadata))
    count = driver.scaled(1_000_000)
    grants = (kv.LeaseGrant(TTL_MS, number) for number in range(1, count + 1))
    yield f"Grant {count:,} leases, {IN_FLIGHT} at a time", driver.ask_all(grants)
    renewed = list(range(1, driver.scaled(10_000) + 1))
    yield f"Renew {len(renewed):,} leases in one request", ask(kv.LeaseKeepAlive(renewed))
    yield f"List the first 1,000 of {count:,} leases", ask(kv.LeaseList(1000))
    yield f"List the sessions among {count:,} leases", ask(SessionList(1000))
    yield f"Stay idle with {count:,} leases", driver.idle()
