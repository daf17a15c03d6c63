"""What is measured: each workload is one client process against one fresh server."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from itertools import count
from statistics import median
from typing import Any

from coordinator_sdk import Client, Question, ReceivedMessage
from coordinator_sdk.schedules import ScheduledRun
from tests.bench.load import CALLERS, SECONDS, VALUE, key
from tests.bench.measure import (
    WARM_SECONDS,
    Figures,
    closed_loop,
    latencies,
    percentile,
    separate_locks,
    taking_turns,
)
from tests.bench.meter import METER

Workload = Callable[[str], Awaitable[Figures]]


async def put_c1(url: str) -> Figures:
    """One caller writes."""
    async with Client(url) as client:
        rate, taken = await closed_loop(
            lambda number: client.kv.put(key(number), VALUE), callers=1, seconds=SECONDS
        )
    return {"puts_per_s": rate, **latencies(taken)}


async def put_c64(url: str) -> Figures:
    """64 callers write."""
    async with Client(url) as client:
        rate, taken = await closed_loop(
            lambda number: client.kv.put(key(number), VALUE), callers=CALLERS, seconds=SECONDS
        )
    return {"puts_per_s": rate, **latencies(taken)}


async def get_c1(url: str) -> Figures:
    """One caller reads, linearizably."""
    async with Client(url) as client:
        await client.kv.put(key(0), VALUE)
        rate, taken = await closed_loop(
            lambda number: client.kv.get(key(0)), callers=1, seconds=SECONDS
        )
    return {"gets_per_s": rate, **latencies(taken)}


async def get_c64(url: str) -> Figures:
    """64 callers read, linearizably."""
    async with Client(url) as client:
        await asyncio.gather(*(client.kv.put(key(number), VALUE) for number in range(1000)))
        rate, taken = await closed_loop(
            lambda number: client.kv.get(key(number % 1000)), callers=CALLERS, seconds=SECONDS
        )
    return {"gets_per_s": rate, **latencies(taken)}


async def lock_uncontended(url: str, *, waits: bool = True) -> Figures:
    """One caller takes and gives back a lock that nobody else wants."""
    async with Client(url) as client:

        async def pair(number: int) -> None:
            lock = client.locks.lock("bench")
            await lock.acquire()
            await lock.release(wait=waits)

        rate, taken = await closed_loop(pair, callers=1, seconds=SECONDS)
    return {"pairs_per_s": rate, **latencies(taken)}


async def lock_unawaited(url: str) -> Figures:
    """The same, but the caller does not wait until the lock is given back."""
    return await lock_uncontended(url, waits=False)


async def locks_c64(url: str) -> Figures:
    """64 callers acquire and release 64 locks."""
    async with Client(url) as client:
        return await separate_locks(client.locks.lock, CALLERS, SECONDS)


async def lock_handover(url: str, waiters: int = 10, rounds: int = 20) -> Figures:
    """A standing queue of waiters: from one's call of release to the next one's return."""
    gaps: list[float] = []
    released_at = 0.0
    order: list[int] = []
    expected: list[int] = []

    async def waiter(client: Client, number: int, ready: asyncio.Event) -> None:
        nonlocal released_at
        lock = client.locks.lock("bench")
        for _ in range(rounds):
            expected.append(number)
            if len(expected) == waiters:
                ready.set()
            await lock.acquire()
            if released_at:
                gaps.append(time.perf_counter() - released_at)
            order.append(number)
            await ready.wait()
            # The others stand in line already: nothing but the hand-over is measured.
            await asyncio.sleep(0.002)
            released_at = time.perf_counter()
            await lock.release()

    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(url)) for _ in range(waiters)]
        ready = asyncio.Event()
        METER.start()
        await asyncio.gather(
            *(waiter(client, number, ready) for number, client in enumerate(clients))
        )
        METER.stop(waiters * rounds)
    gaps = gaps[waiters:]
    return {"handovers": float(len(gaps)), **latencies(gaps)}


async def lock_closed(url: str, clients: int = 10) -> Figures:
    """Clients loop on one lock; only grants to another client than before count."""
    counts = [0] * clients
    handovers = 0
    last = -1
    measuring = False
    end = time.perf_counter() + WARM_SECONDS + SECONDS

    async def loop(client: Client, number: int) -> None:
        nonlocal handovers, last
        lock = client.locks.lock("bench")
        while time.perf_counter() < end:
            await lock.acquire()
            if measuring:
                counts[number] += 1
                handovers += number != last
            last = number
            await lock.release()

    async with AsyncExitStack() as stack:
        opened = [await stack.enter_async_context(Client(url)) for _ in range(clients)]
        tasks = [asyncio.ensure_future(loop(client, n)) for n, client in enumerate(opened)]
        await asyncio.sleep(WARM_SECONDS)
        measuring = True
        METER.start()
        began = time.perf_counter()
        await asyncio.gather(*tasks)
        elapsed = time.perf_counter() - began
        METER.stop(handovers)
    return {
        "handovers_per_s": handovers / elapsed,
        "acquisitions_per_s": sum(counts) / elapsed,
        "max_to_min": max(counts) / max(1, min(counts)),
    }


async def semaphore_closed(url: str, clients: int = 20, limit: int = 4) -> Figures:
    """Clients loop on one semaphore."""
    async with AsyncExitStack() as stack:
        opened = [await stack.enter_async_context(Client(url)) for _ in range(clients)]
        semaphores = [client.locks.semaphore("bench", limit=limit) for client in opened]
        return await taking_turns(semaphores, SECONDS)


async def shared_closed(url: str, readers: int = 9) -> Figures:
    """Readers and a writer loop on one lock; the times are the writer's."""
    async with AsyncExitStack() as stack:
        opened = [await stack.enter_async_context(Client(url)) for _ in range(readers + 1)]
        reading = [client.locks.lock("bench", shared=True) for client in opened[1:]]
        writer, others = await asyncio.gather(
            taking_turns([opened[0].locks.lock("bench")], SECONDS), taking_turns(reading, SECONDS)
        )
    return {"reads_per_s": others["grants_per_s"], **writer}


async def schedules_due(url: str, number: int = 100, ahead: float = 2) -> Figures:
    """Schedules come due in the same second; the times are from then to the begin of each run."""
    client = Client(url)
    late: list[float] = []
    have_all_run = asyncio.Event()

    async def run(planned: ScheduledRun) -> None:
        late.append(time.time() - planned.planned.timestamp())
        if len(late) == number:
            have_all_run.set()

    every = coming_at(int(time.time() + ahead))
    for name in range(number):
        client.schedules.every(every, f"bench-{name}")(run)
    async with client:
        await client.schedules.ready()
        assert not late, "the machine is too slow: they came due before all were defined"
        METER.start()
        await have_all_run.wait()
        METER.stop(number)
    return {"runs_per_s": number / max(late), **latencies(late)}


def coming_at(at: int) -> str:
    """Give an interval that comes next at some time or soon after, and then not for months."""
    for soon in count(at):
        for times in range(60, 120):
            if soon % times == 0:
                return f"{soon // times}s"
    raise AssertionError


async def pubsub(url: str) -> Figures:
    """64 callers publish to one topic, one subscriber gets every message."""
    async with Client(url) as publisher, Client(url) as reader:
        await publisher.topics.create("bench")
        async with reader.topics.subscribe("bench", start="earliest") as subscription:
            return await _sent_to_one(partial(publisher.topics.publish, "bench"), subscription)


async def publish_many(url: str, together: int = 100) -> Figures:
    """One caller publishes 100 messages at a time; the times are those of the calls."""
    messages = [("bench", VALUE)] * together
    async with Client(url) as client:
        calls_per_s, taken = await closed_loop(
            lambda number: client.topics.publish_many(messages), callers=1, seconds=SECONDS
        )
    return {"messages_per_s": calls_per_s * together, **latencies(taken)}


async def signals(url: str) -> Figures:
    """64 callers send signals, one listener gets every one."""
    async with Client(url) as sender, Client(url) as reader:
        async with reader.topics.listen("bench", credit=1 << 20) as listener:
            figures = await _sent_to_one(partial(sender.topics.signal, "bench"), listener)
            assert not listener.lost, listener.lost
            return figures


async def _sent_to_one(
    send: Callable[[bytes], Awaitable[Any]], messages: AsyncIterator[Any], callers: int = CALLERS
) -> Figures:
    """Measure how much arrives, and how long each takes, while some callers send."""
    delays: list[float] = []
    received = sent = 0
    clock, done = time.perf_counter, asyncio.Event()
    end = clock() + WARM_SECONDS + SECONDS

    async def call() -> None:
        nonlocal sent
        while clock() < end:
            await send(repr(clock()).encode().ljust(64))
            sent += 1

    async def read() -> None:
        nonlocal received
        async for message in messages:
            received += 1
            delays.append(clock() - float(message.payload))
            if done.is_set() and received == sent:
                return

    reading = asyncio.ensure_future(read())
    METER.start()
    began = clock()
    await asyncio.gather(*(call() for _ in range(callers)))
    done.set()
    if received < sent:
        await asyncio.wait_for(reading, 30)
    elapsed = clock() - began
    METER.stop(received)
    reading.cancel()
    await asyncio.wait([reading])
    return {"messages_per_s": received / elapsed, **latencies(delays)}


async def requests(url: str) -> Figures:
    """64 callers have requests answered by one server."""

    async def answer(question: Question) -> bytes:
        return question.payload

    async with Client(url) as caller, Client(url) as server:
        async with server.topics.serve("bench") as questions:
            serving = asyncio.ensure_future(questions.handle(answer, workers=CALLERS))
            rate, taken = await closed_loop(
                lambda number: caller.topics.request("bench", VALUE),
                callers=CALLERS,
                seconds=SECONDS,
            )
            serving.cancel()
            await asyncio.wait([serving])
    return {"requests_per_s": rate, **latencies(taken)}


def sharing(workers: int) -> Workload:
    """64 callers publish; so many workers of a group handle and acknowledge every message."""

    async def measured(url: str) -> Figures:
        delays: list[float] = []
        clock = time.perf_counter
        published = 0
        is_published = False
        are_handled = asyncio.Event()

        async def handle(message: ReceivedMessage) -> None:
            delays.append(clock() - float(message.payload))
            if is_published and len(delays) == published:
                are_handled.set()

        async def publish() -> None:
            nonlocal published
            while clock() < end:
                await publisher.topics.publish("bench", repr(clock()).encode().ljust(64))
                published += 1

        async with Client(url) as publisher, Client(url) as member:
            await publisher.topics.create("bench")
            consumer = member.topics.consume("bench", group="bench")
            async with consumer:  # whose end waits for what is being acknowledged
                handling = asyncio.ensure_future(consumer.handle(handle, workers=workers))
                METER.start()
                began = clock()
                end = began + WARM_SECONDS + SECONDS
                await asyncio.gather(*(publish() for _ in range(CALLERS)))
                is_published = True
                if len(delays) < published:
                    await asyncio.wait_for(are_handled.wait(), 30)
                handling.cancel()
            elapsed = clock() - began
            METER.stop(published)
            group = await member.consumers.get("bench")
            assert group.under_way + group.waiting == 0, group
        return {"messages_per_s": published / elapsed, **latencies(delays)}

    return measured


async def fanout(url: str, connections: int = 10, watches: int = 100, writes: int = 50) -> Figures:
    """1,000 watchers over 10 connections see every write to one key."""
    total = connections * watches
    delays: list[float] = []
    finished = asyncio.Event()
    seen = 0

    async def follow(client: Client, ready: asyncio.Semaphore) -> None:
        nonlocal seen
        async with client.kv.watch(b"bench/fan") as watch:
            ready.release()
            count = 0
            async for event in watch:
                delays.append(time.perf_counter() - float(event.kv.value))
                seen += 1
                count += 1
                if seen == total * writes:
                    finished.set()
                if count == writes:
                    return

    async with AsyncExitStack() as stack:
        writer = await stack.enter_async_context(Client(url))
        clients = [await stack.enter_async_context(Client(url)) for _ in range(connections)]
        ready = asyncio.Semaphore(0)
        tasks = [
            asyncio.ensure_future(follow(client, ready))
            for client in clients
            for _ in range(watches)
        ]
        for _ in range(total):
            await ready.acquire()
        METER.start()
        began = time.perf_counter()
        for _ in range(writes):
            await writer.kv.put(b"bench/fan", repr(time.perf_counter()).encode())
        await asyncio.wait_for(finished.wait(), 60)
        elapsed = time.perf_counter() - began
        METER.stop(seen)
        await asyncio.gather(*tasks)
    return {"deliveries_per_s": seen / elapsed, **latencies(delays)}


async def list_1000(url: str, instances: int = 1000) -> Figures:
    """One caller lists a service of 1,000 instances."""
    async with Client(url) as client, AsyncExitStack() as stack:
        registering = [
            stack.enter_async_context(
                client.services.register("bench", address=f"10.0.{n // 250}.{n % 250}", port=8080)
            )
            for n in range(instances)
        ]
        began = time.perf_counter()
        await asyncio.gather(*registering)
        registered = time.perf_counter() - began
        found = await client.services.discover("bench")
        assert len(found) == instances, len(found)
        rate, taken = await closed_loop(
            lambda number: client.services.discover("bench"), callers=1, seconds=SECONDS
        )
    return {
        "lists_per_s": rate,
        "registrations_per_s": instances / registered,
        **latencies(taken),
    }


async def watch_latency(url: str, writes: int = 1500) -> Figures:
    """One writer, one watcher: from the call of put to the event."""
    delays: list[float] = []
    async with Client(url) as writer, Client(url) as reader:
        async with reader.kv.watch(b"bench/watch") as watch:
            for _ in range(writes):
                began = time.perf_counter()
                put = asyncio.ensure_future(writer.kv.put(b"bench/watch", VALUE))
                await anext(watch)
                delays.append(time.perf_counter() - began)
                await put
    return {
        "events_per_s": 1 / median(delays),
        "p50_ms": 1000 * median(delays),
        "p99_ms": 1000 * percentile(delays, 0.99),
    }


WORKLOADS: dict[str, Workload] = {
    "put_c1": put_c1,
    "put_c64": put_c64,
    "get_c1": get_c1,
    "get_c64": get_c64,
    "lock_uncontended": lock_uncontended,
    "lock_unawaited": lock_unawaited,
    "locks_c64": locks_c64,
    "lock_handover": lock_handover,
    "lock_closed": lock_closed,
    "watch_latency": watch_latency,
    "semaphore_closed": semaphore_closed,
    "shared_closed": shared_closed,
    "schedules_due": schedules_due,
    "pubsub": pubsub,
    "publish_many": publish_many,
    "signals": signals,
    "requests": requests,
    "workers_1": sharing(1),
    "workers_10": sharing(10),
    "workers_100": sharing(100),
    "fanout": fanout,
    "list_1000": list_1000,
}
