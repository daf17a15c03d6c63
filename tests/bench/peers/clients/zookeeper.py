"""ZooKeeper through kazoo, which is made for threads: one per waiter, none for a call under way.

Writes go to 1,000 nodes that exist already. A read is a member's own; with three members `sync`
goes before it on the same connection, or it would not be linearizable.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from statistics import median
from typing import Any

from kazoo.client import KazooClient

from tests.bench.load import CALLERS, VALUE
from tests.bench.measure import WARM_SECONDS, Figures, latencies
from tests.bench.meter import METER
from tests.bench.peers.clients.running import Measured, run

NODES = 1000
PATHS = [f"/bench/{number:08d}" for number in range(NODES)]

clock = time.perf_counter


@contextlib.contextmanager
def connected(port: int) -> Iterator[KazooClient]:
    """Open a session."""
    client = KazooClient(hosts=f"127.0.0.1:{port}")
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


def nodes(client: KazooClient) -> None:
    """Make the nodes that are written, unless an earlier measurement has."""
    if client.exists(PATHS[-1]):
        return
    client.ensure_path("/bench")
    for answer in [client.create_async(path, VALUE) for path in PATHS]:
        answer.get()


def repeated(call: Callable[[int], Any], callers: int, seconds: float) -> tuple[float, list[float]]:
    """As `closed_loop`: each caller makes its next call in the callback of the one before."""
    taken: list[float] = []
    ended = threading.Semaphore(0)
    warm_until = clock() + WARM_SECONDS
    end = warm_until + seconds
    counter = 0

    def begin() -> None:
        nonlocal counter
        counter += 1
        began = clock()

        def answered(answer: Any) -> None:
            answer.get_nowait()
            now = clock()
            if began >= warm_until:
                taken.append(now - began)
            if now < end:
                begin()
            else:
                ended.release()

        call(counter).rawlink(answered)

    METER.start()
    for _ in range(callers):
        begin()
    for _ in range(callers):
        assert ended.acquire(timeout=30), "a call got no answer"
    METER.stop(counter)
    return len(taken) / (clock() - warm_until), taken


def put(callers: int) -> Callable[[int, float], Figures]:
    """Callers write."""

    def measured(port: int, seconds: float) -> Figures:
        with connected(port) as client:
            nodes(client)
            if callers == 1:
                rate, taken = one_by_one(lambda n: client.set(PATHS[n % NODES], VALUE), seconds)
            else:
                rate, taken = repeated(
                    lambda n: client.set_async(PATHS[n * 7919 % NODES], VALUE), callers, seconds
                )
        return {"puts_per_s": rate, **latencies(taken)}

    return measured


def one_by_one(call: Callable[[int], Any], seconds: float) -> tuple[float, list[float]]:
    """Call and wait, in the thread that calls."""
    taken: list[float] = []
    warm_until = clock() + WARM_SECONDS
    now, number = clock(), 0
    METER.start()
    while now < warm_until + seconds:
        number += 1
        call(number)
        done = clock()
        if now >= warm_until:
            taken.append(done - now)
        now = done
    METER.stop(number)
    return len(taken) / (clock() - warm_until), taken


def get(callers: int, synced: bool) -> Callable[[int, float], Figures]:
    """Callers read."""

    def measured(port: int, seconds: float) -> Figures:
        with connected(port) as client:
            nodes(client)

            def ask(number: int) -> Any:
                path = PATHS[number * 7919 % NODES]
                if synced:
                    client.sync_async(path)
                return client.get_async(path)

            rate, taken = repeated(ask, callers, seconds)
        return {"gets_per_s": rate, **latencies(taken)}

    return measured


def lock_uncontended(port: int, seconds: float) -> Figures:
    """One caller takes and gives back a lock that nobody else wants."""
    with connected(port) as client:
        lock = client.Lock("/bench/lock", "one")

        def pair(number: int) -> None:
            lock.acquire()
            lock.release()

        rate, taken = one_by_one(pair, seconds)
    return {"pairs_per_s": rate, **latencies(taken)}


def together(work: Callable[[KazooClient, int], None], port: int, count: int) -> None:
    """Run a thread with a session of its own for each of them."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connected(port)) for _ in range(count)]
        threads = [
            threading.Thread(target=work, args=(client, number))
            for number, client in enumerate(clients)
        ]
        METER.start()
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        METER.stop(0)


def lock_handover(port: int, seconds: float, waiters: int = 10, rounds: int = 20) -> Figures:
    """A standing queue of waiters: from one's call of release to the next one's return."""
    gaps: list[float] = []
    standing: list[int] = []
    released_at = 0.0
    ready = threading.Event()

    def waiter(client: KazooClient, number: int) -> None:
        nonlocal released_at
        lock = client.Lock("/bench/lock", str(number))
        for _ in range(rounds):
            standing.append(number)
            if len(standing) == waiters:
                ready.set()
            lock.acquire()
            if released_at:
                gaps.append(clock() - released_at)
            ready.wait()
            time.sleep(0.002)
            released_at = clock()
            lock.release()

    together(waiter, port, waiters)
    METER.add(waiters * rounds)
    return {"handovers": float(len(gaps[waiters:])), **latencies(gaps[waiters:])}


def lock_closed(port: int, seconds: float, clients: int = 10) -> Figures:
    """Clients loop on one lock; only grants to another client than before count."""
    grants: list[tuple[float, int]] = []
    all_there = threading.Barrier(clients)

    def loop(client: KazooClient, number: int) -> None:
        lock = client.Lock("/bench/lock", str(number))
        all_there.wait()
        end = clock() + WARM_SECONDS + seconds
        while clock() < end:
            lock.acquire()
            grants.append((clock(), number))
            lock.release()

    together(loop, port, clients)
    METER.add(len(grants))
    warm_until = grants[0][0] + WARM_SECONDS
    counted = [(at, number) for at, number in grants if at >= warm_until]
    elapsed = counted[-1][0] - warm_until
    changes = sum(
        before[1] != after[1] for before, after in zip(counted, counted[1:], strict=False)
    )
    counts = [sum(number == one for _, number in counted) for one in range(clients)]
    return {
        "handovers_per_s": changes / elapsed,
        "acquisitions_per_s": len(counted) / elapsed,
        "max_to_min": max(counts) / max(1, min(counts)),
    }


def taking_turns(
    make_locks: Sequence[Callable[[KazooClient], Any]], port: int, seconds: float
) -> list[Figures]:
    """Let owners take and give back what they share; gives rate and waits of each of them."""
    figures: list[Figures] = [{} for _ in make_locks]
    all_there = threading.Barrier(len(make_locks))

    def loop(client: KazooClient, number: int) -> None:
        lock = make_locks[number](client)
        waited: list[float] = []

        def turn(_: int) -> None:
            began = clock()
            lock.acquire()
            waited.append(clock() - began)
            lock.release()

        all_there.wait()
        rate, _ = one_by_one(turn, seconds)
        figures[number] = {"grants_per_s": rate, **latencies(waited)}

    together(loop, port, len(make_locks))
    return figures


def summed(figures: list[Figures]) -> Figures:
    """Give the rate of all of them, and what a middling one of them waited."""
    middle = {key: median(one[key] for one in figures) for key in figures[0]}
    return {**middle, "grants_per_s": sum(one["grants_per_s"] for one in figures)}


def semaphore_closed(port: int, seconds: float, clients: int = 20) -> Figures:
    """Clients loop on one semaphore of 4."""
    with connected(port) as client:
        client.Semaphore("/bench/permits", max_leases=4).acquire()  # Makes the node.

    def make(client: KazooClient) -> Any:
        return client.Semaphore("/bench/permits", max_leases=4)

    return summed(taking_turns([make] * clients, port, seconds))


def shared_closed(port: int, seconds: float, readers: int = 9) -> Figures:
    """Readers and a writer loop on one lock."""

    def read(client: KazooClient) -> Any:
        return client.ReadLock("/bench/shared")

    def write(client: KazooClient) -> Any:
        return client.WriteLock("/bench/shared")

    writer, *others = taking_turns([write] + [read] * readers, port, seconds)
    return {"reads_per_s": summed(others)["grants_per_s"], **writer}


def threaded(measured: Callable[[int, float], Figures]) -> Measured:
    """Run in a thread, beside a loop that has nothing to do."""

    async def running(port: int, seconds: float) -> Figures:
        return await asyncio.to_thread(measured, port, seconds)

    return running


MEASURED = {
    "put_c1": threaded(put(1)),
    "put_c64": threaded(put(CALLERS)),
    "get_c64": threaded(get(CALLERS, synced=False)),
    "get_c64/synced": threaded(get(CALLERS, synced=True)),
    "lock_uncontended": threaded(lock_uncontended),
    "lock_handover": threaded(lock_handover),
    "lock_closed": threaded(lock_closed),
    "semaphore_closed": threaded(semaphore_closed),
    "shared_closed": threaded(shared_closed),
}

if __name__ == "__main__":
    run(MEASURED, sys.argv[1:])
